//! Behaviour of release 08086de that a transcript does not show.

use std::io::{ErrorKind, Read, Write};
use std::net::{TcpListener, TcpStream};

use testkit::cli::{playdead, stdout_of, words};

testkit::shell_tests!();

#[test]
fn keep_resets_an_open_connection_only_when_the_client_sends() {
    let listener = TcpListener::bind("127.0.0.9:0").unwrap();
    let address = listener.local_addr().unwrap();
    let mut client = TcpStream::connect(address).unwrap();
    let _server = listener.accept().unwrap();
    let run = |line: &str| stdout_of(&playdead().args(words(line)).output().unwrap());

    run(&format!("dead-process {address} --open-connections keep"));
    client.set_nonblocking(true).unwrap();
    let idle = client.read(&mut [0]).map_err(|error| error.kind());
    let new = TcpStream::connect(address).map(drop).map_err(|error| error.kind());
    client.set_nonblocking(false).unwrap();
    client.set_read_timeout(Some(testkit::DEADLINE)).unwrap();
    client.write_all(b"x").unwrap();
    let after_sending = client.read(&mut [0]).map_err(|error| error.kind());
    run("heal --no-require-hits");

    assert_eq!(idle, Err(ErrorKind::WouldBlock));
    assert_eq!(new, Err(ErrorKind::ConnectionRefused));
    assert_eq!(after_sending, Err(ErrorKind::ConnectionReset));
}
