//! `playdead session`, as a test suite in any language uses it.

use std::io::{BufRead, Write};

use serde_json::{Value, json};
use testkit::cli::playdead;
use testkit::counters::matched_by_fault;
use testkit::eventually;
use testkit::net::{At, Segment, targets};
use testkit::session::Session;

fn session_in(segment: &Segment) -> Session {
    // With an empty PATH nothing could be started.
    Session::start(
        playdead()
            .args(["session", "--netns", &segment.name(At::Client)])
            .envs([("PATH", ""), ("PLAYDEAD_TRUST_CLIENT", "1")]),
    )
}

#[test]
fn faults_are_made_counted_renewed_looked_at_and_healed() {
    let segment = Segment::new();
    let _server = segment.serve();
    let mut session = session_in(&segment);
    let inject = json!({ "id": 7, "do": "inject", "kind": "dead-host", "peers": ["10.99.0.2"], "name": "gone" });
    let answer = session.ask(&inject.to_string());
    assert_eq!((&answer["id"], &answer["ok"]["name"]), (&json!(7), &json!("gone")), "{answer}");
    let probe = json!({ "do": "probe", "peers": ["10.99.0.2:2379"], "timeout": "300ms", "expect": "dead-host" });
    assert_eq!(session.done(&probe)["code"], 0);
    let counters = session.done(&json!({ "do": "counters", "name": "gone" }));
    assert!(counters["to_peer"]["packets"].as_u64() > Some(0), "{counters}");
    let status = session.done(&json!({ "do": "status" }));
    assert_eq!(status["document"]["faults"][0]["name"], "gone", "{status}");
    let replaced =
        json!({ "do": "inject", "kind": "lossy:2.5%", "peers": ["10.99.0.2"], "for": "10m", "replace": true });
    let name = session.done(&replaced)["name"].clone();
    assert_eq!(segment.status(At::Client)[0]["detail"], "2.50%");
    session.done(&json!({ "do": "renew", "name": name, "for": "1h" }));
    assert!(segment.status(At::Client)[0]["left_ms"].as_u64() > Some(3_000_000));
    let healed = session.done(&json!({ "do": "heal", "require-hits": false, "names": ["10.99.0.2"] }));
    assert_eq!((&healed["document"]["healed"][0]["name"], &healed["notes"]), (&name, &json!([])), "{healed}");
    assert_eq!(segment.listed(At::Client), "");
}

#[test]
fn a_partition_is_made_and_the_end_of_the_session_heals() {
    let segment = Segment::new();
    let mut session = session_in(&segment);
    let groups = [[segment.name(At::Client)], [segment.name(At::Peer)]];
    session.done(&json!({ "do": "partition", "groups": groups }));
    let [client, peer] = [At::Client, At::Peer].map(|at| segment.listed(at));
    assert!(client.contains("playdead") && peer.contains("playdead"));
    session.stdin = None;
    for at in [At::Client, At::Peer] {
        segment.wait_until_healed(at);
    }
    assert_eq!(session.child.wait().unwrap().code(), Some(3), "the partition had no hits");
    let mut session = session_in(&segment);
    let inject = |peer: &str| json!({ "do": "inject", "kind": "dead-host", "peers": [peer] });
    session.done(&inject("10.99.0.2"));
    session.child.kill().unwrap();
    segment.wait_until_healed(At::Client);
}

#[test]
fn a_name_is_unique_in_its_namespace_only_and_a_partition_is_found_from_everywhere() {
    let segment = Segment::new();
    let mut session = session_in(&segment);
    let [client, peer, switch] = [At::Client, At::Peer, At::Switch].map(|at| segment.name(at));
    let inject = |netns: &str| {
        let (peers, with) = (["10.99.0.9"], ["10.99.0.1"]);
        json!({ "do": "inject", "kind": "dead-host", "peers": peers, "with": with, "netns": netns })
    };
    let name = session.done(&inject(&client))["name"].clone();
    assert_eq!(session.done(&inject(&peer))["name"], name);
    assert_ne!(segment.listed(At::Client).len(), 0);
    session.done(&json!({ "do": "heal", "require-hits": false, "names": [name], "netns": peer }));
    assert_eq!(session.ask(&json!({ "do": "counters", "name": name, "netns": peer }).to_string())["code"], 1);
    session.done(&json!({ "do": "counters", "name": name }));
    session.done(&json!({ "do": "heal", "require-hits": false }));
    session.done(&inject(&peer));
    assert_eq!(session.ask(&json!({ "do": "count", "name": name, "heal": true }).to_string())["code"], 1);
    session.done(&json!({ "do": "count", "name": name, "heal": true, "netns": peer }));
    let partition = json!({ "do": "partition", "groups": [[client], [peer]], "for": "10m" });
    let name = session.done(&partition)["name"].clone();
    session.done(&json!({ "do": "renew", "name": name, "for": "1h", "netns": switch }));
    for at in [At::Client, At::Peer] {
        assert!(segment.status(at)[0]["left_ms"].as_u64() > Some(3_000_000));
    }
    let healed = session.done(&json!({ "do": "heal", "require-hits": false, "names": [name], "netns": switch }));
    assert_eq!(healed["document"]["healed"].as_array().unwrap().len(), 2, "{healed}");
    assert_eq!([At::Client, At::Peer].map(|at| segment.listed(at)), ["", ""]);
}

/// A killed client closes both ends.
#[test]
fn a_session_ends_at_once_with_its_client_also_during_a_probe() {
    let segment = Segment::new();
    let mut session = session_in(&segment);
    session.done(&json!({ "do": "inject", "kind": "dead-host", "peers": ["10.99.0.2"] }));
    let probe = json!({ "do": "probe", "peers": ["10.99.0.2:2379"], "timeout": "1h" });
    matched_by_fault(&segment.client(), || writeln!(session.stdin.as_mut().unwrap(), "{probe}").unwrap());
    assert!(segment.listed(At::Client).contains("10.99.0.2"));
    (session.stdin, session.answers) = (None, None);
    segment.wait_until_healed(At::Client);
    assert!(session.child.wait().unwrap().success());
}

/// As `echo REQUEST | playdead session` does.
#[test]
fn the_last_request_is_answered_after_the_end_of_the_input() {
    let segment = Segment::new();
    let mut session = session_in(&segment);
    let probe = json!({ "do": "probe", "peers": ["10.99.0.2:2379"], "timeout": "300ms" });
    writeln!(session.stdin.as_mut().unwrap(), "{probe}").unwrap();
    session.stdin = None;
    let mut answer = String::new();
    session.answers.as_mut().unwrap().read_line(&mut answer).unwrap();
    assert!(answer.contains("\"ok\""), "{answer}");
}

#[test]
fn errors_are_lines_and_the_session_goes_on() {
    let segment = Segment::new();
    let mut session = session_in(&segment);
    for (line, code, says) in [
        ("nonsense", 2, "invalid request"),
        ("[]", 2, "invalid request"),
        (r#"{"do":"dance"}"#, 2, "dance"),
        (r#"{"do":"inject","kind":"sleepy","peers":["10.0.0.1"]}"#, 2, "invalid fault kind"),
        (r#"{"do":"inject","kind":"dead-process","peers":["10.0.0.1"]}"#, 2, "10.0.0.1:PORT"),
        (r#"{"do":"inject","kind":"dead-host","peers":["10.0.0.1"],"then":"reboot"}"#, 2, "then"),
        (r#"{"do":"status","netns":"../../etc"}"#, 1, "invalid network namespace name"),
        (r#"{"do":"partition","groups":[["a"],["b"]],"one_way":true}"#, 2, "unknown field"),
        (r#"{"do":"partition","groups":[]}"#, 2, "at least two different groups"),
        (r#"{"do":"heal","names":[]}"#, 2, "omit it to heal all"),
        (r#"{"do":"counters","name":"x"}"#, 1, "no fault named x"),
        (r#"{"do":"renew","name":"x","for":"9s"}"#, 1, "no fault named x"),
    ] {
        let answer = session.ask(line);
        assert_eq!(answer["code"], code, "{line}: {answer}");
        assert!(answer["error"].as_str().unwrap().contains(says), "{line}: {answer}");
    }
    let long = format!(r#"{{"do":"{}"}}"#, "x".repeat(1 << 20));
    let answer = session.ask(&long);
    assert!(answer["code"] == 2 && answer["error"].as_str().unwrap().len() < 3000, "{answer}");
    assert_eq!(session.done(&json!({ "do": "status" }))["text"], "nothing is active\n");
    assert_eq!(segment.listed(At::Client), "");
}

#[test]
fn a_session_replaces_its_own_partition() {
    let segment = Segment::routed();
    let mut session = session_in(&segment);
    let [client, peer, router] = [At::Client, At::Peer, At::Router].map(|at| segment.name(at));
    let first = json!({ "do": "partition", "groups": [[client], [peer, router]] });
    assert_eq!(session.done(&first)["name"], session.done(&first)["name"]);
    assert_eq!(segment.status(At::Router)[0]["active"], true);

    session.done(&json!({ "do": "partition", "groups": [[client], [peer]], "name": "second", "replace": true }));
    let names = |at| segment.status(at).iter().map(|fault| fault["name"].clone()).collect::<Value>();
    assert_eq!([At::Client, At::Peer, At::Router].map(names), [json!(["second"]), json!(["second"]), json!([])]);
}

#[test]
fn malformed_targets_flaps_and_quorum_requests_are_usage_errors() {
    let segment = Segment::new();
    let mut session = session_in(&segment);
    let flap = |flap: Value| json!({ "do": "inject", "kind": "dead-host", "peers": "10.99.0.2", "flap": flap });
    for (request, text) in [
        (json!({ "do": "status", "container": "a", "pid": 1 }), "only one of"),
        (json!({ "do": "status", "container": "" }), "container must be"),
        (json!({ "do": "status", "pid": "1" }), "pid must be"),
        (json!({ "do": "status", "pod": "a/b/c" }), "NAMESPACE/NAME"),
        (json!({ "do": "partition", "groups": [[{}], [{ "pid": 1 }]] }), "exactly one field"),
        (json!({ "do": "partition", "groups": [[{ "pid": 1, "port": 2 }], ["a"]] }), "exactly one field"),
        (flap(json!({ "up": "1s" })), "missing field `down`"),
        (flap(json!({ "up": "0s", "down": "1s" })), "too short"),
        (flap(json!({ "up": "1s", "down": "1s", "jitter": 91 })), "0 to 90"),
        (flap(json!({ "up": "1s", "down": "1s", "count": 0 })), "at least one cycle"),
        (flap(json!({ "up": "1s", "down": "1s", "seed": 1 })), "without jitter"),
        (json!({ "do": "quorum" }), "exactly one of"),
        (json!({ "do": "quorum", "members": [] }), "empty"),
        (json!({ "do": "quorum", "kube": [] }), "empty"),
        (json!({ "do": "quorum", "members": ["a"], "kube-context": "b" }), "need kube"),
        (json!({ "do": "quorum", "members": ["a"], "check": "no-such" }), "no-such"),
        (json!({ "do": "quorum", "nodes": "/no/such.toml" }), "cannot read"),
    ] {
        session.refuses(&request, 2, text);
    }
    assert_eq!(segment.listed(At::Client), "");
}

#[test]
fn a_flapping_fault_is_counted_and_healed_in_either_phase() {
    let segment = Segment::new();
    let _server = segment.serve();
    let mut session = session_in(&segment);
    let inject = |flap: Value| json!({ "do": "inject", "kind": "dead-host", "peers": "10.99.0.2", "flap": flap });
    let name = session.done(&inject(json!({ "up": "1ms", "down": "1h" })))["name"].clone();
    segment.assert_connect_is_silent(At::Client, targets()[0]);
    let counters = json!({ "do": "counters", "name": name });
    assert!(session.done(&counters)["to_peer"]["packets"].as_u64() > Some(0));
    session.refuses(&json!({ "do": "renew", "name": name, "for": "1m" }), 2, "cannot be renewed");
    for replace in [false, true] {
        let again =
            json!({ "do": "inject", "kind": "unreachable", "peers": "10.99.0.2", "name": name, "replace": replace });
        session.refuses(&again, 1, name.as_str().unwrap());
    }
    let twin = session.done(&inject(json!({ "up": "1h", "down": "1h" })))["name"].clone();
    assert_eq!(twin, format!("{}-2", name.as_str().unwrap()));
    session.done(&json!({ "do": "count", "name": twin, "heal": true }));
    assert!(session.done(&json!({ "do": "count", "name": name, "heal": true }))[0].as_u64() > Some(0));
    assert_eq!(segment.listed(At::Client), "");

    let mostly_up = json!({ "up": "1h", "down": "200ms" });
    let partition = json!({ "do": "partition", "groups": [[segment.name(At::Client)], [segment.name(At::Peer)]], "flap": mostly_up });
    for (request, heal) in [
        (inject(mostly_up.clone()), json!({ "do": "heal", "require-hits": false, "names": "10.99.0.2" })),
        (partition, json!({ "do": "heal", "require-hits": false })),
    ] {
        let name = session.done(&request)["name"].clone();
        eventually("the up phase has begun", || segment.status(At::Client)[0]["active"] == false);
        assert_eq!(session.done(&heal)["document"]["healed"][0]["name"], name);
        assert_eq!([At::Client, At::Peer].map(|at| segment.listed(at)), ["", ""]);
    }

    session.done(&inject(json!({ "up": "10ms", "down": "10ms", "count": 2, "jitter": 10 })));
    segment.wait_until_healed(At::Client);
    assert!(session.done(&counters)["to_peer"]["packets"].is_u64());
}
