//! What a client observes on an open TCP connection.

use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;

use playdead::linux::netns::NetNs;

use crate::net::run_in;
use crate::net::view::BRIEF;
use crate::{DEADLINE, eventually};

/// Waits for data, EOF or an error. Returns the number of bytes, which is 0 at EOF.
pub fn read(stream: &mut TcpStream) -> Result<usize, ErrorKind> {
    stream.set_read_timeout(Some(DEADLINE)).unwrap();
    stream.read(&mut [0; 256]).map_err(|error| error.kind())
}

/// Reads all that has arrived, without waiting. Returns the number of bytes and what follows them: `Ok` for EOF,
/// `WouldBlock` if the connection is still open, or another error.
pub fn drain(stream: &mut TcpStream) -> (usize, Result<(), ErrorKind>) {
    let mut data = Vec::new();
    stream.set_nonblocking(true).unwrap();
    let end = stream.read_to_end(&mut data).map(drop).map_err(|error| error.kind());
    stream.set_nonblocking(false).unwrap();
    (data.len(), end)
}

/// Asserts that the connection stays open and that no data arrives for [`BRIEF`].
#[track_caller]
pub fn assert_no_reply(stream: &mut TcpStream) {
    stream.set_read_timeout(Some(BRIEF)).unwrap();
    assert_eq!(stream.read(&mut [0; 256]).map_err(|error| error.kind()), Err(ErrorKind::WouldBlock), "{stream:?}");
}

/// After the FIN of a dead process, one write succeeds and triggers an RST. Returns the error of the next write.
#[track_caller]
pub fn write_after_eof(stream: &mut TcpStream) -> ErrorKind {
    stream.write_all(b"one").unwrap();
    eventually("the connection is reset", || stream.peer_addr().is_err());
    stream.write_all(b"two").unwrap_err().kind()
}

/// Waits until all data sent on the connections of a namespace has been acknowledged.
#[track_caller]
pub fn wait_until_acknowledged(netns: &NetNs) {
    eventually("all data is acknowledged", || {
        !run_in(netns, &["ss", "-tinH", "state", "established"]).contains("unacked:")
    });
}
