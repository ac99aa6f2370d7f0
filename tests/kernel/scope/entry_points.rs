//! The ways to ask for a scope, and those that cannot honour one. The Python and Go clients have their own tests.

use std::net::{SocketAddr, TcpListener, TcpStream};
use std::process::Command;
use std::time::Duration;

use playdead::{ErrorKind, Fault, Netns, Proto, Scope};

testkit::shell_tests!();

#[test]
fn the_library_scopes_the_calling_process() {
    let (netns, listener) = (Netns::current().unwrap(), TcpListener::bind("127.0.0.9:0").unwrap());
    let peer: SocketAddr = listener.local_addr().unwrap();
    let cgroup = || std::fs::read_to_string("/proc/self/cgroup").unwrap();
    let before = cgroup();
    let mut other = Command::new("sleep").arg("60").spawn().unwrap();

    let fault = Fault::dead_host(peer).scope(Scope::pid(other.id())).require_hits(false).inject(&netns).unwrap();
    TcpStream::connect(peer).unwrap();
    let outcome = fault.finish().unwrap();
    assert_eq!((outcome.hits(), outcome.contacted()), (Some(0), Some(vec![])));
    other.kill().unwrap();
    other.wait().unwrap();

    let fault = Fault::dead_host(peer).scope(Scope::process()).require_hits(false).inject(&netns).unwrap();
    let error = TcpStream::connect_timeout(&peer, Duration::from_millis(200)).unwrap_err();
    assert_eq!(error.kind(), std::io::ErrorKind::TimedOut);
    let outcome = fault.finish().unwrap();
    outcome.require_hits().unwrap();
    assert_eq!(outcome.contacted(), Some(vec![(peer, Proto::Tcp)]));
    assert_eq!(cgroup(), before);

    let error = Fault::dead_host(peer).scope(Scope::unit("a/b")).inject(&netns).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Usage);
}
