//! Faults on one port of every host, and `--except`. `helpers.sh` describes the network.

use playdead::{ErrorKind, Fault, Netns};
use testkit::net::{At, Segment};

testkit::shell_tests!();

#[test]
fn the_library_accepts_exceptions() {
    let segment = Segment::new();
    let fault = Fault::dead_host("10.99.0.0/24");
    let active = segment.inject(At::Client, &fault.clone().except("10.99.0.2"));
    segment.ping_until_answered(&["-n"], ([10, 99, 0, 2], 0).into());
    active.heal().unwrap();
    assert_eq!(
        fault.except("10.99.0.2:0").inject(&Netns::named(&segment.name(At::Client)).unwrap()).unwrap_err().kind(),
        ErrorKind::Usage
    );
}
