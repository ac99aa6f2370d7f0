//! What a client observes on an open TCP connection.

use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;

use playdead::linux::netlink::sockets::Socket;
use playdead::linux::netns::NetNs;
use playdead::linux::snapshot::Snapshot;

use crate::net::run_in;
use crate::net::view::BRIEF;
use crate::{DEADLINE, eventually, receive};

/// Waits for data, EOF or an error. Returns the number of bytes, which is 0 at EOF.
pub fn read(stream: &mut TcpStream) -> Result<usize, ErrorKind> {
    receive(stream, DEADLINE)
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
    assert_eq!(receive(stream, BRIEF), Err(ErrorKind::WouldBlock), "{stream:?}");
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

/// Waits until the servers in a namespace have accepted all their connections.
#[track_caller]
pub fn wait_until_accepted(netns: &NetNs) {
    eventually("every connection is accepted", || connections(netns).iter().all(Socket::is_held));
}

/// The open TCP connections of the namespace right now.
pub fn connections(netns: &NetNs) -> Vec<Socket> {
    Snapshot::of(netns).connections().unwrap().copied().collect()
}
