//! `--require-hits` counts only the traffic of clients.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::fd::OwnedFd;
use std::time::Duration;

use playdead::{Fault, Netns};
use testkit::cli::playdead;
use testkit::net::places::at_all;
use testkit::net::targets;

testkit::shell_tests!();

#[testkit::slow_test]
fn rebooted_counts_a_forgotten_connection_only_if_its_client_sends() {
    at_all(|segment, at| {
        let _server = segment.serve();
        for target in targets() {
            for (script, code) in [("true", 3), ("echo >&0; ! cat", 0)] {
                let connection = OwnedFd::from(segment.connect(target));
                segment.wait_until_accepted();
                let mut command = playdead();
                command.args(["rebooted", &target.ip().to_string(), "--netns", &segment.name(at), "--require-hits"]);
                let output = command.args(["--", "sh", "-c", script]).stdin(connection).output().unwrap();
                assert!(
                    String::from_utf8_lossy(&output.stderr).contains("1 open connection closed"),
                    "{at:?}: {output:?}"
                );
                assert_eq!(output.status.code(), Some(code), "{at:?} {target} {script}: {output:?}");
            }
        }
    });
}

#[test]
fn the_library_counts_its_own_closed_connection_but_no_delayed_ack() {
    let netns = Netns::current().unwrap();
    let listener = TcpListener::bind("127.0.0.9:0").unwrap();
    let peer = listener.local_addr().unwrap();
    let mut client = TcpStream::connect(peer).unwrap();
    let (mut server, _) = listener.accept().unwrap();
    for _ in 0..2 {
        client.write_all(b"?").unwrap();
        server.read_exact(&mut [0]).unwrap();
        server.write_all(b"!").unwrap();
        client.read_exact(&mut [0]).unwrap();
    }

    let fault = Fault::dead_host(peer).require_hits(false).inject(&netns).unwrap();
    std::thread::sleep(Duration::from_millis(500));
    let outcome = fault.finish().unwrap();
    assert_eq!((outcome.hits(), outcome.hit_by()), (Some(0), vec![]));

    let fault = Fault::dead_process(peer).inject(&netns).unwrap();
    assert_eq!(client.read(&mut [0]).unwrap(), 0);
    let outcome = fault.finish().unwrap();
    assert!(outcome.hit_by()[0].ends_with(&format!("(pid {})", std::process::id())), "{outcome:?}");
}
