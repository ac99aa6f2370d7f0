//! Identical faults at the same time: each gets its own name, counts its hits and outlasts the others.

use playdead::{Fault, Netns};
use serde_json::json;
use testkit::cli::playdead;
use testkit::net::{At, Segment, targets};
use testkit::session::Session;

testkit::shell_tests!();

#[test]
fn a_session_restarts_its_own_fault_unless_it_is_separate() {
    let segment = Segment::new();
    let mut sessions = [(); 2].map(|()| Session::start(playdead().arg("session")));
    let mut inject = |session: usize, separate: bool, lease: Option<&str>| {
        let (netns, peers) = (segment.name(At::Client), [if lease.is_some() { "10.99.0.8" } else { "10.99.0.9" }]);
        let request = json!({ "do": "inject", "kind": "dead-host", "peers": peers, "netns": netns, "separate": separate, "for": lease });
        sessions[session].done(&request)["name"].as_str().unwrap().to_owned()
    };
    let name = inject(0, false, None);
    assert_eq!(inject(0, false, None), name);
    assert_eq!([inject(1, false, None), inject(1, false, None)], [2, 2].map(|number| format!("{name}-{number}")));
    assert_eq!([inject(0, true, None), inject(1, true, None)], [3, 4].map(|number| format!("{name}-{number}")));
    let leased = inject(0, true, Some("1m"));
    assert_eq!(inject(1, false, Some("1m")), leased);
    assert_eq!(inject(1, true, Some("1m")), format!("{leased}-2"));
    drop(sessions);
    segment.heal(At::Client);
}

#[test]
fn the_library_injects_identical_faults() {
    let segment = Segment::new();
    let (_server, client) = (segment.serve(), Netns::named(&segment.name(At::Client)).unwrap());
    let [first, second] =
        [(); 2].map(|()| Fault::dead_process(targets()[0].to_string()).require_hits(false).inject(&client).unwrap());
    assert_eq!(second.name(), format!("{}-2", first.name()));
    for fault in [first, second] {
        segment.assert_connect_is_refused(targets()[0]);
        assert!(fault.counters().unwrap().to_peer.packets > 0);
        fault.heal().unwrap();
    }
    segment.assert_alive();
}
