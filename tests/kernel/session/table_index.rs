//! A session remembers the tables of a namespace, and must still notice what other processes do to them.

use nix::sys::signal::Signal;
use serde_json::{Value, json};
use testkit::cli::playdead;
use testkit::counters::matched_by_fault;
use testkit::eventually;
use testkit::net::{At, Segment, run_in, targets};
use testkit::session::Session;

/// A session that has already listed the client's tables, and has an unrelated fault that keeps its socket open.
fn warm_session(segment: &Segment) -> Session {
    let mut session = Session::start(playdead().args(["session", "--netns", &segment.name(At::Client)]));
    inject(&mut session, "unrelated", "10.99.0.99");
    session
}

fn inject(session: &mut Session, name: &str, peer: &str) -> Value {
    session.done(&json!({ "do": "inject", "kind": "dead-host", "peers": [peer], "name": name }))
}

fn heal(session: &mut Session, text: &str) -> Vec<String> {
    let reply = session.done(&json!({ "do": "heal", "require-hits": false, "names": [text] }));
    names(reply["document"]["healed"].as_array().unwrap())
}

fn names(faults: &[Value]) -> Vec<String> {
    faults.iter().map(|fault| fault["name"].as_str().unwrap().to_owned()).collect()
}

/// The faults that the notes of a brief fault on the peer report as overlapping.
fn overlaps(session: &mut Session) -> Vec<String> {
    let reply = inject(session, "brief", "10.99.0.2");
    assert_eq!(heal(session, "brief"), ["brief"]);
    let notes = reply["notes"].as_array().unwrap().iter();
    notes.filter_map(|note| Some(note.as_str()?.split_once(" is also active")?.0.to_owned())).collect()
}

#[test]
fn overlaps_follow_the_faults_of_the_session_and_of_other_processes() {
    let segment = Segment::new();
    let mut session = warm_session(&segment);
    assert_eq!(overlaps(&mut session), [""; 0]);

    inject(&mut session, "own", "10.99.0.2");
    assert_eq!(overlaps(&mut session), ["own (dead-host 10.99.0.2)"]);
    heal(&mut session, "own");
    assert_eq!(overlaps(&mut session), [""; 0]);

    // Both processes change the ruleset before the next injection.
    session.done(&json!({ "do": "inject", "kind": "dead-host", "peers": ["10.99.0.8"], "name": "a", "for": "1h" }));
    let held = segment.hold(At::Client, "dead-host 10.99.0.2 --name foreign --hold");
    session.done(&json!({ "do": "renew", "name": "a", "for": "2h" }));
    assert_eq!(overlaps(&mut session), ["foreign (dead-host 10.99.0.2)"]);

    // The kernel deletes the tables of a killed holder without a new ruleset generation.
    held.send(Signal::SIGKILL);
    eventually("the killed holder's tables are gone", || !segment.listed(At::Client).contains("foreign"));
    assert_eq!(overlaps(&mut session), [""; 0]);
}

#[test]
fn an_injection_deletes_the_expired_faults_of_the_session_and_of_other_processes() {
    let segment = Segment::new();
    let mut session = warm_session(&segment);
    let has_expired =
        |name: &str| segment.status(At::Client).iter().any(|one| one["name"] == name && one["left_ms"] == 0);
    session.done(&json!({ "do": "inject", "kind": "dead-host", "peers": ["10.99.0.8"], "name": "own", "for": "1s" }));
    eventually("the session's fault expires", || has_expired("own"));
    inject(&mut session, "first", "10.99.0.3");
    assert!(!segment.listed(At::Client).contains("playdead-own"));

    segment.playdead(At::Client, "dead-host 10.99.0.9 --name foreign --for 1s");
    eventually("the other process's fault expires", || has_expired("foreign"));
    inject(&mut session, "second", "10.99.0.4");
    assert!(!segment.listed(At::Client).contains("playdead-foreign"));
}

#[test]
fn each_of_many_faults_has_its_own_hits() {
    let segment = Segment::new();
    let mut session = warm_session(&segment);
    // One name is a prefix of the other.
    inject(&mut session, "db", "10.99.0.8");
    inject(&mut session, "db2", "10.99.0.2");
    matched_by_fault(&segment.client(), || drop(segment.datagrams(targets()[0]).send(b"x")));
    for (name, verdict) in [("db", "untested"), ("db2", "tested")] {
        let outcome = session.done(&json!({ "do": "outcome", "name": name, "heal": true }));
        assert_eq!(outcome["verdict"], verdict, "{outcome}");
    }
    assert_eq!(names(&segment.status(At::Client)), ["unrelated"]);
}

#[test]
fn a_name_that_is_also_a_peer_heals_both_faults() {
    let segment = Segment::new();
    let mut session = warm_session(&segment);
    for text in ["10.99.0.2", "localhost"] {
        inject(&mut session, text, "10.99.0.8");
        inject(&mut session, "on-peer", text);
        assert_eq!(heal(&mut session, text), [text, "on-peer"]);
    }
    assert_eq!(names(&segment.status(At::Client)), ["unrelated"]);
}

#[test]
fn a_fault_that_another_process_has_removed_is_not_reported_as_healed() {
    let segment = Segment::new();
    let mut session = warm_session(&segment);
    session.done(&json!({ "do": "inject", "kind": "dead-host", "peers": ["10.99.0.2"], "name": "db", "for": "1h" }));
    segment.playdead(At::Client, "heal --no-require-hits db");
    assert_eq!(heal(&mut session, "db"), [""; 0]);
    assert_eq!(session.done(&json!({ "do": "outcome", "name": "db" }))["verdict"], "ended-early");
}

#[test]
fn a_fault_that_another_process_has_replaced_keeps_its_outcome_after_a_heal() {
    let segment = Segment::new();
    let mut session = warm_session(&segment);
    inject(&mut session, "db", "10.99.0.2");
    segment.playdead(At::Client, "unreachable 10.99.0.2 --name successor --replace");
    assert_eq!(heal(&mut session, "db"), [""; 0]);
    assert_eq!(session.done(&json!({ "do": "outcome", "name": "db" }))["verdict"], "ended-early");
    segment.playdead(At::Client, "heal --no-require-hits successor");
}

#[test]
fn the_device_of_a_slow_fault_is_gone_when_the_heal_returns() {
    let segment = Segment::new();
    let mut session = warm_session(&segment);
    // Unlike `ip link`, this is quick enough to see a device that is removed a moment later.
    let devices = || segment.client().run(|| std::fs::read_to_string("/proc/thread-self/net/dev")).unwrap().unwrap();
    for _ in 0..10 {
        session.done(&json!({ "do": "inject", "kind": "slow:delay=5ms", "peers": ["10.99.0.2"], "name": "slow" }));
        assert!(devices().contains("pdslow0"));
        assert_eq!(heal(&mut session, "slow"), ["slow"]);
        assert!(!devices().contains("pdslow"));
    }
}

#[test]
fn an_idle_session_closes_its_socket_in_a_namespace_without_faults() {
    let segment = Segment::new();
    let mut session = warm_session(&segment);
    let has_netfilter_socket = || {
        let sockets = run_in(&segment.client(), &["cat", "/proc/self/net/netlink"]);
        // The columns are the address, the protocol and the port, which is 0 for the kernel's own socket.
        sockets
            .lines()
            .map(|line| line.split_whitespace().collect::<Vec<_>>())
            .any(|row| row[1] == "12" && row[2] != "0")
    };
    assert!(has_netfilter_socket());
    heal(&mut session, "unrelated");
    eventually("the socket is closed", || !has_netfilter_socket());
}
