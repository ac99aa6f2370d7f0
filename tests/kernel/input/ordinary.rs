//! Peers, durations and options as people write them, through every entry point.

use std::io::Write;
use std::process::{Output, Stdio};

use playdead::{Fault, Netns};
use serde_json::{Value, json};
use testkit::cli::{playdead, stdout_of, with_options};
use testkit::net::{At, Segment};

const PASSWORD: &str = "s3cret";

/// Each input with the peers that it means for a process fault.
const INPUTS: [(&str, &[&str]); 13] = [
    ("redis://10.99.0.2:6380/0", &["10.99.0.2:6380"]),
    ("postgres://app:s3cret@,:%2Fs3cret@10.99.0.2/app", &["10.99.0.2:5432"]),
    ("https://10.99.0.2/health?fields=a%2Cb", &["10.99.0.2:443"]),
    ("jdbc:postgresql://10.99.0.2/app?password=s3cret", &["10.99.0.2:5432"]),
    ("mongodb://app:s3cret@10.99.0.2:1,10.99.0.3/db", &["10.99.0.2:1", "10.99.0.3:27017"]),
    ("a=http://10.99.0.2:2380,b=http://10.99.0.3:2380", &["10.99.0.2:2380", "10.99.0.3:2380"]),
    ("10.99.0.2:2379, 10.99.0.3:2379", &["10.99.0.2:2379", "10.99.0.3:2379"]),
    ("10.99.0.2:2181,10.99.0.3:2181/kafka", &["10.99.0.2:2181", "10.99.0.3:2181"]),
    ("mongodb://app:s3cret@10.99.0.2/db?compressors=snappy,zlib", &["10.99.0.2:27017"]),
    ("host=10.99.0.2,10.99.0.3 port=1,2 password='x s3cret'", &["10.99.0.2:1", "10.99.0.3:2"]),
    ("password = s3cret host=db.invalid hostaddr=10.99.0.2", &["10.99.0.2:5432"]),
    ("app:s3cret@tcp(10.99.0.2:3307)/db", &["10.99.0.2:3307"]),
    ("app:s3cret@tcp4(10.99.0.2)/db?charset=utf8mb4,utf8", &["10.99.0.2:3306"]),
];

/// Runs playdead in the client's namespace, and checks that it does not print the password.
#[track_caller]
fn run(segment: &Segment, args: &[&str], stdin: &[u8]) -> Output {
    let mut command = playdead();
    command.args(with_options(&["--netns", &segment.name(At::Client)], args));
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    child.stdin.take().unwrap().write_all(stdin).unwrap();
    let output = child.wait_with_output().unwrap();
    assert!(!format!("{output:?}").contains(PASSWORD), "{output:?}");
    output
}

#[track_caller]
fn session(segment: &Segment, input: &str) -> Vec<Value> {
    let replies = stdout_of(&run(segment, &["session"], input.as_bytes()));
    replies.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

#[track_caller]
fn request(segment: &Segment, request: &Value) -> Value {
    let [reply] = session(segment, &request.to_string()).try_into().unwrap();
    reply
}

#[track_caller]
fn assert_active(segment: &Segment, peers: &[&str]) {
    let status = stdout_of(&run(segment, &["status"], b""));
    let unwrapped = status.split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(unwrapped.contains(&format!(" {} ", peers.join(", "))), "{peers:?}: {status}");
    assert!(!segment.listed(At::Client).contains(PASSWORD));
}

#[track_caller]
fn assert_probed(brief: &str, peers: &[&str]) {
    assert_eq!(brief.lines().map(|line| line.split('\t').next().unwrap()).collect::<Vec<_>>(), peers, "{brief}");
}

#[testkit::slow_test]
fn the_command_line_injects_probes_and_heals_each_input() {
    let segment = Segment::new();
    for (input, peers) in INPUTS {
        stdout_of(&run(&segment, &["-v", "--json", "dead-process", input, "--proto", "TCP"], b""));
        assert_active(&segment, peers);
        assert_probed(&stdout_of(&run(&segment, &["probe", input, "--only", "CONNECT", "--brief"], b"")), peers);
        stdout_of(&run(&segment, &["heal", "--no-require-hits", input], b""));
        assert_eq!(segment.listed(At::Client), "", "{input}");
    }
}

#[testkit::slow_test]
fn a_peers_file_takes_each_input() {
    let segment = Segment::new();
    for (input, peers) in INPUTS {
        stdout_of(&run(&segment, &["dead-process", "--peers-from", "-"], format!("{input} # db\n").as_bytes()));
        assert_active(&segment, peers);
        segment.playdead(At::Client, "heal --no-require-hits");
    }
}

#[testkit::slow_test]
fn a_session_injects_probes_and_heals_each_input() {
    let segment = Segment::new();
    for (input, peers) in INPUTS {
        let inject = json!({ "do": "inject", "kind": "dead-process", "peers": [input], "proto": "TCP", "for": "1h" });
        assert_eq!(request(&segment, &inject)["error"], Value::Null);
        assert_active(&segment, peers);
        let probe = request(&segment, &json!({ "do": "probe", "peers": input, "only": "Connect", "brief": true }));
        assert_probed(probe["ok"]["text"].as_str().unwrap(), peers);
        assert_eq!(
            request(&segment, &json!({ "do": "heal", "require-hits": false, "names": [input] }))["ok"]["code"],
            0
        );
        assert_eq!(segment.listed(At::Client), "", "{input}");
    }
}

#[testkit::slow_test]
fn the_library_injects_each_input() {
    let segment = Segment::new();
    let netns = Netns::named(&segment.name(At::Client)).unwrap();
    for (input, peers) in INPUTS {
        let fault = Fault::dead_process(input);
        let injected = fault.clone().require_hits(false).inject(&netns).unwrap();
        assert!(!format!("{fault:?} {injected:?}").contains(PASSWORD));
        assert_active(&segment, peers);
    }
}

#[test]
fn a_scenario_step_takes_urls_and_lists() {
    let segment = Segment::new();
    let netns = segment.name(At::Client);
    let peers = "redis://:a,b@10.99.0.2/0, https://10.99.0.3/health";
    let steps = format!(
        "[[steps]]\nfault = \"dead-process {peers} --proto TCP --netns {netns}\"\n\
         [[steps]]\nrun.command = \"{} status --netns {netns} | grep -F '10.99.0.2:6379, 10.99.0.3:443'\"\n",
        testkit::cli::program()
    );
    let file = std::env::temp_dir().join(format!("{netns}.toml"));
    std::fs::write(&file, format!("[nodes.client]\nnetns = \"{netns}\"\n{steps}")).unwrap();
    let output = playdead().args(["run", "--privileged", "--no-require-hits"]).arg(&file).output().unwrap();
    std::fs::remove_file(file).unwrap();
    assert!(output.status.success(), "{output:?}");
}

#[test]
fn healing_a_url_leaves_the_other_services_of_its_host_broken() {
    let segment = Segment::new();
    segment.playdead(At::Client, "dead-host redis://10.99.0.2");
    segment.playdead(At::Client, "dead-host postgres://10.99.0.2");
    segment.playdead(At::Client, "heal --no-require-hits redis://10.99.0.2");
    assert_eq!(segment.status(At::Client).len(), 1);
    assert_active(&segment, &["10.99.0.2:5432"]);
}

#[test]
fn options_ignore_case_and_spaces_after_commas() {
    let segment = Segment::new();
    let rules = |line: &str| testkit::cli::timeless(&segment.playdead(At::Client, &format!("{line} --dry-run")));
    for line in [
        "dead-process 10.99.0.2:1, 10.99.0.3:1 --open-connections RESET --connects-to 2, 3 --direction TO",
        "unreachable 10.99.0.2 --code NET --connections New --with 10.99.0.1, 10.99.0.7",
    ] {
        assert_eq!(rules(line), rules(&line.to_lowercase().replace(", ", ",")));
    }
}

#[test]
fn a_usage_error_gives_the_reason_and_no_password() {
    let segment = Segment::new();
    for (line, reason) in [
        ("dead-host gopher://app:s3cret@db1", "no default port"),
        ("dead-host app:s3cret,x@db1", "may contain a password"),
        ("dead-host 10.99.0.2 --with redis://:s3cret@db1", "db1:6379: --with takes"),
        ("hush 10.99.0.2:1 --connects-to redis://:s3cret,x@db1", "not a URL"),
        ("heal postgres://app:s3cret/x@db1", "percent-encode"),
        ("probe redis://:s3cret@db1:0", "invalid port"),
        ("dead-host host=db1 port=6432 password=s3cret", "quote it as one argument"),
        ("dead-host app:s3cret@unix(/run/mysqld.sock)/db", "Unix socket"),
        ("dead-host 10.99.0.2 --with pid:1", "--with takes"),
        ("dead-host 10.99.0.2 --node a,", "extra comma"),
        ("dead-host 10.99.0.2 --container a,,b", "extra comma"),
        ("probe fd00::1", "[fd00::1]:PORT"),
        ("probe pid:1", "cannot probe pid:1"),
        ("quorum redis://:s3cret@db1", "not an etcd URL"),
        ("quorum etcd://root:s3cret@db1:2379,db2", "db2 is not an etcd endpoint"),
        ("dead-host 10.99.0.2,", "ends with a comma"),
        ("dead-host 10.99.0.2 --with 10.99.0.1,", "ends with a comma"),
        ("hush 10.99.0.2:1 --connects-to 2,", "ends with a comma"),
        ("probe 10.99.0.2:1 --only ping,", "ends with a comma"),
        ("quorum etcd://10.99.0.2:1,", "ends with a comma"),
        ("heal a,", "ends with a comma"),
        ("heal , a", "empty"),
        ("dead-host 10.99.0.2 --with=", "empty"),
        ("dead-host 10.99.0.2 --for 30", "the unit is missing"),
        ("dead-host 10.99.0.2 --for 1,500ms", "the comma is ambiguous"),
        ("slow 10.99.0.2 --delay 1,500ms", "the comma is ambiguous"),
        ("slow 10.99.0.2 --rate 1,500kbit", "invalid rate"),
        ("dead-host 10.99.0.2 --duration 30s", "did you mean --for?"),
        ("renew a --timeout=30s", "did you mean --for?"),
        ("status --duration 30s", "found (see"),
    ] {
        let output = run(&segment, &line.split(' ').collect::<Vec<_>>(), b"");
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.code() == Some(2) && error.contains(reason), "{line}: {output:?}");
    }
    assert_eq!(segment.listed(At::Client), "");
}

#[test]
fn a_session_error_gives_the_reason_and_no_password() {
    let segment = Segment::new();
    let inject = |field: &str, value: Value| {
        let mut request = json!({ "do": "inject", "require-hits": false, "kind": "dead-host", "peers": ["10.99.0.2"] });
        request[field] = value;
        request
    };
    for (invalid, reason) in [
        (inject("peers", json!("gopher://app:s3cret@db1")), "no default port"),
        (inject("with", json!([""])), "empty"),
        (inject("with", json!("")), "empty"),
        (inject("for", json!(30)), "the unit is missing"),
        (inject("for", json!("1,500ms")), "the comma is ambiguous"),
        (inject("for", json!("")), "invalid duration"),
        (json!("redis://:s3cret@db1"), "expected a JSON object"),
        (json!({ "do": "heal", "require-hits": false, "names": "" }), "empty"),
        (json!({ "do": "heal", "require-hits": false, "names": ["redis://:s3cret@db1:0"] }), "invalid port"),
        (json!({ "do": "probe", "peers": [], "expect": "dead-host" }), "expect needs peers"),
        (json!({ "do": "probe", "peers": ["10.99.0.2:1"], "timeout": "0ms" }), "too short"),
    ] {
        let reply = request(&segment, &invalid);
        assert!(reply["code"] == 2 && reply["error"].as_str().unwrap().contains(reason), "{invalid}: {reply}");
    }
    // The empty list means no filter.
    assert_eq!(request(&segment, &inject("with", json!([])))["error"], Value::Null);
}

#[testkit::slow_test]
fn a_line_over_16_mib_gets_one_error_and_the_session_continues() {
    let segment = Segment::new();
    let status = |id: u8, length: usize| {
        let request = json!({ "do": "status", "id": id }).to_string();
        " ".repeat(length - request.len()) + &request
    };
    let limit = 16 << 20;
    let lines =
        [status(1, limit), status(2, limit + 1), status(3, 2 * limit + 99), status(4, 99), status(5, limit + 1)];
    let replies = session(&segment, &lines.join("\n"));
    let error = json!({ "code": 2, "error": "invalid request: the line is longer than the limit of 16 MiB" });
    let ids_or_errors: Vec<_> = replies.iter().map(|reply| reply.get("id").unwrap_or(reply)).collect();
    assert_eq!(ids_or_errors, [&json!(1), &error, &error, &json!(4), &error]);
}
