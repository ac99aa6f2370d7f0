//! `playdead session`, as a test suite in any language uses it.

use std::io::{BufRead, BufReader, Write};
use std::process::{Child, ChildStdin, ChildStdout, Stdio};

use serde_json::{Value, json};
use testkit::cli::playdead;
use testkit::counters::matched_by_fault;
use testkit::net::{At, Segment};

struct Session {
    child: Child,
    stdin: Option<ChildStdin>,
    answers: Option<BufReader<ChildStdout>>,
}

impl Session {
    fn in_place(segment: &Segment) -> Self {
        let mut command = playdead();
        // With an empty PATH nothing could be started.
        command.args(["--netns", &segment.name(At::Client), "session"]).env("PATH", "");
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let (stdin, answers) = (child.stdin.take(), child.stdout.take().map(BufReader::new));
        Self { child, stdin, answers }
    }

    fn ask(&mut self, line: &str) -> Value {
        writeln!(self.stdin.as_mut().unwrap(), "{line}").unwrap();
        let mut answer = String::new();
        self.answers.as_mut().unwrap().read_line(&mut answer).unwrap();
        serde_json::from_str(&answer).unwrap_or_else(|error| panic!("{line}: {error}: {answer}"))
    }

    #[track_caller]
    fn done(&mut self, request: &Value) -> Value {
        let answer = self.ask(&request.to_string());
        assert!(!answer["ok"].is_null(), "{request}: {answer}");
        answer["ok"].clone()
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

#[test]
fn faults_are_made_counted_renewed_looked_at_and_healed() {
    let segment = Segment::new();
    let _server = segment.serve();
    let mut session = Session::in_place(&segment);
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
    let healed = session.done(&json!({ "do": "heal", "names": ["10.99.0.2"] }));
    assert_eq!((&healed["document"]["healed"][0]["name"], &healed["notes"]), (&name, &json!([])), "{healed}");
    assert_eq!(segment.listed(At::Client), "");
}

#[test]
fn a_partition_is_made_and_the_end_of_the_session_heals() {
    let segment = Segment::new();
    let mut session = Session::in_place(&segment);
    let groups = [[segment.name(At::Client)], [segment.name(At::Peer)]];
    session.done(&json!({ "do": "partition", "groups": groups }));
    let [client, peer] = [At::Client, At::Peer].map(|at| segment.listed(at));
    assert!(client.contains("playdead") && peer.contains("playdead"));
    session.stdin = None;
    for at in [At::Client, At::Peer] {
        segment.wait_until_healed(at);
    }
    assert!(session.child.wait().unwrap().success());
    let mut session = Session::in_place(&segment);
    let inject = |peer: &str| json!({ "do": "inject", "kind": "dead-host", "peers": [peer] });
    session.done(&inject("10.99.0.2"));
    session.child.kill().unwrap();
    segment.wait_until_healed(At::Client);
}

#[test]
fn a_name_is_unique_in_its_namespace_only_and_a_partition_is_found_from_everywhere() {
    let segment = Segment::new();
    let mut session = Session::in_place(&segment);
    let [client, peer, switch] = [At::Client, At::Peer, At::Switch].map(|at| segment.name(at));
    let inject = |netns: &str| {
        let (peers, with) = (["10.99.0.9"], ["10.99.0.1"]);
        json!({ "do": "inject", "kind": "dead-host", "peers": peers, "with": with, "netns": netns })
    };
    let name = session.done(&inject(&client))["name"].clone();
    assert_eq!(session.done(&inject(&peer))["name"], name);
    assert!(!segment.listed(At::Client).is_empty());
    session.done(&json!({ "do": "heal", "names": [name], "netns": peer }));
    assert_eq!(session.ask(&json!({ "do": "counters", "name": name, "netns": peer }).to_string())["code"], 1);
    session.done(&json!({ "do": "counters", "name": name }));
    session.done(&json!({ "do": "heal" }));
    session.done(&inject(&peer));
    assert_eq!(session.ask(&json!({ "do": "count", "name": name, "heal": true }).to_string())["code"], 1);
    session.done(&json!({ "do": "count", "name": name, "heal": true, "netns": peer }));
    let partition = json!({ "do": "partition", "groups": [[client], [peer]], "for": "10m" });
    let name = session.done(&partition)["name"].clone();
    session.done(&json!({ "do": "renew", "name": name, "for": "1h", "netns": switch }));
    for at in [At::Client, At::Peer] {
        assert!(segment.status(at)[0]["left_ms"].as_u64() > Some(3_000_000));
    }
    let healed = session.done(&json!({ "do": "heal", "names": [name], "netns": switch }));
    assert_eq!(healed["document"]["healed"].as_array().unwrap().len(), 2, "{healed}");
    assert_eq!([At::Client, At::Peer].map(|at| segment.listed(at)), ["", ""]);
}

/// A killed client closes both ends.
#[test]
fn a_session_ends_at_once_with_its_client_also_during_a_probe() {
    let segment = Segment::new();
    let mut session = Session::in_place(&segment);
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
    let mut session = Session::in_place(&segment);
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
    let mut session = Session::in_place(&segment);
    for (line, code, says) in [
        ("nonsense", 2, "invalid request"),
        ("[]", 2, "invalid request"),
        (r#"{"do":"dance"}"#, 2, "dance"),
        (r#"{"do":"inject","kind":"sleepy","peers":["10.0.0.1"]}"#, 2, "invalid fault kind"),
        (r#"{"do":"inject","kind":"dead-process","peers":["10.0.0.1"]}"#, 2, "10.0.0.1:PORT"),
        (r#"{"do":"inject","kind":"dead-host","peers":["10.0.0.1"],"then":"reboot"}"#, 2, "then"),
        (r#"{"do":"inject","kind":"dead-host","peers":[]}"#, 2, "at least one peer"),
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
    let mut session = Session::in_place(&segment);
    let [client, peer, router] = [At::Client, At::Peer, At::Router].map(|at| segment.name(at));
    let first = json!({ "do": "partition", "groups": [[client], [peer, router]] });
    assert_eq!(session.done(&first)["name"], session.done(&first)["name"]);
    assert_eq!(segment.status(At::Router)[0]["active"], true);

    session.done(&json!({ "do": "partition", "groups": [[client], [peer]], "name": "second", "replace": true }));
    let names = |at| segment.status(at).iter().map(|fault| fault["name"].clone()).collect::<Value>();
    assert_eq!([At::Client, At::Peer, At::Router].map(names), [json!(["second"]), json!(["second"]), json!([])]);
}
