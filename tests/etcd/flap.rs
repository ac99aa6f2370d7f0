//! `playdead flap`: a machine or a process that comes and goes, as its client sees it, and at which times.

use std::collections::HashSet;
use std::io::{ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::process::{Child, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use playdead::linux::netns::NetNs;
use playdead::linux::timer;
use serde_json::Value;
use testkit::cli::{line_with, playdead};
use testkit::labs::Lab;
use testkit::{DEADLINE, eventually, tcp};

const CONNECT_TIMEOUT: Duration = Duration::from_millis(100);

fn etcd1() -> SocketAddr {
    SocketAddr::new([10, 77, 0, 11].into(), 2379)
}

fn agent(lab: &Lab) -> NetNs {
    NetNs::named(&format!("{}-agent", lab.name)).unwrap()
}

fn start(lab: &Lab, line: &str) -> Child {
    let line = line_with(&format!("--json --node {}/agent", lab.name), &format!("flap {line} --no-require-hits"));
    playdead().args(line.split(' ')).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap()
}

fn send(child: &Child, signal: Signal) {
    kill(Pid::from_raw(child.id().cast_signed()), signal).unwrap();
}

fn wait_until_down(lab: &Lab) {
    eventually("the fault is active", || lab.json("status --node LAB/agent")["faults"][0]["active"] == true);
}

#[track_caller]
fn document(child: Child) -> Value {
    let output = child.wait_with_output().unwrap();
    assert!(output.status.success(), "{output:?}");
    serde_json::from_slice(&output.stdout).unwrap()
}

/// The edges, which are so many as `planned` but for those that a busy machine has missed.
#[track_caller]
fn edges(document: &Value, planned: usize) -> &[Value] {
    let edges = document["edges"].as_array().unwrap();
    let missed = usize::try_from(document["missed"].as_u64().unwrap()).unwrap();
    assert_eq!(edges.len() + 2 * missed, planned, "{document}");
    edges
}

/// Milliseconds of `CLOCK_MONOTONIC`.
fn now() -> f64 {
    timer::now().unwrap().as_secs_f64() * 1e3
}

struct Sample {
    from: f64,
    to: f64,
    outcome: Result<(), ErrorKind>,
}

/// Connects from the agent repeatedly, until it has sampled four down phases and three up phases.
fn sample(lab: &Lab) -> Vec<Sample> {
    let start = Instant::now();
    agent(lab)
        .run(|| {
            let mut samples = Vec::new();
            while sampled_phases(&samples, false) < 4 || sampled_phases(&samples, true) < 3 {
                assert!(start.elapsed() < DEADLINE, "the fault does not flap");
                let from = now();
                let outcome =
                    TcpStream::connect_timeout(&etcd1(), CONNECT_TIMEOUT).map(drop).map_err(|error| error.kind());
                samples.push(Sample { from, to: now(), outcome });
                sleep(Duration::from_millis(5));
            }
            samples
        })
        .unwrap()
}

/// Counts the up or down phases with at least four samples, of which the first and the last may overlap a transition.
fn sampled_phases(samples: &[Sample], is_up: bool) -> usize {
    let phases = samples.chunk_by(|one, next| one.outcome.is_ok() == next.outcome.is_ok());
    phases.filter(|phase| phase.len() >= 4 && phase[0].outcome.is_ok() == is_up).count()
}

/// The outcomes of the samples that fall wholly between two edges; those while it was down come first.
fn between_edges(document: &Value, samples: &[Sample]) -> [Vec<Result<(), ErrorKind>>; 2] {
    let start = document["start_monotonic_ms"].as_f64().unwrap();
    let edges = document["edges"].as_array().unwrap();
    let time = |edge: &Value, when: &str| start + edge[when].as_f64().unwrap();
    let mut outcomes = [Vec::new(), Vec::new()];
    for pair in edges.windows(2) {
        let within =
            |sample: &&Sample| sample.from > time(&pair[0], "done_ms") && sample.to < time(&pair[1], "planned_ms");
        let down = pair[0]["edge"] == "down";
        outcomes[usize::from(!down)].extend(samples.iter().filter(within).map(|sample| sample.outcome));
    }
    outcomes
}

#[testkit::slow_test]
fn a_machine_and_a_process_come_and_go_and_a_client_sees_each_state_as_that_failure() {
    let lab = Lab::up(1);
    for (what, failure) in
        [("dead-host etcd1", ErrorKind::TimedOut), ("dead-process etcd1:2379", ErrorKind::ConnectionRefused)]
    {
        let child = start(&lab, &format!("{what} --down 800ms --up 400ms"));
        wait_until_down(&lab);
        let samples = sample(&lab);
        send(&child, Signal::SIGINT);
        let document = document(child);
        let [down, up] = between_edges(&document, &samples);
        assert!(down.len() >= 4 && down.iter().all(|outcome| *outcome == Err(failure)), "{what}: {down:?}");
        assert!(up.len() >= 4 && up.iter().all(Result::is_ok), "{what}: {up:?}");
        assert!(document["places"][0]["hits"]["to"]["packets"].as_u64() > Some(3), "{document}");
        assert_eq!(lab.listed("agent"), "");
    }
}

#[test]
fn each_death_of_the_process_ends_the_connections_that_are_open_then() {
    let lab = Lab::up(1);
    let connect = || {
        let mut stream = agent(&lab).run(|| TcpStream::connect(etcd1())).unwrap()?;
        // A response shows that etcd has accepted the connection and read everything.
        stream.write_all(b"HEAD /version HTTP/1.1\r\nHost: etcd1\r\n\r\n")?;
        let length = stream.read(&mut [0; 4096])?;
        if length > 0 { Ok(stream) } else { Err(std::io::Error::from(ErrorKind::UnexpectedEof)) }
    };
    let mut first = connect().unwrap();
    let child = start(&lab, "dead-process etcd1:2379 --down 1s --up 1s");
    assert_eq!(tcp::read(&mut first), Ok(0));
    let mut second = eventually("the process is back", connect);
    assert_eq!(tcp::read(&mut second), Ok(0));
    send(&child, Signal::SIGINT);
    let document = document(child);
    assert!(document["connections_ended"].as_u64() >= Some(2), "{document}");
}

/// A thread that has ended and is not joined keeps its stack, and a process has room for 32,000 of them.
#[testkit::slow_test]
fn a_process_that_dies_again_and_again_takes_no_more_room() {
    let lab = Lab::up(1);
    let child = start(&lab, "dead-process etcd1:9 --down 2ms --up 2ms");
    let now = || std::fs::read_to_string(format!("/proc/{}/maps", child.id())).unwrap().lines().count();
    // Threads that still run are no loss, and there are more of them where the machine is busy.
    let few = |_| {
        sleep(Duration::from_millis(10));
        now()
    };
    let mappings = || (0..100).map(few).min().unwrap();
    wait_until_down(&lab);
    let before = mappings();
    sleep(Duration::from_secs(2));
    eventually("the ended threads have released their stacks", || now() < before + 100);
    send(&child, Signal::SIGINT);
    document(child);
}

#[test]
fn transitions_are_planned_at_even_intervals_and_never_early() {
    let lab = Lab::up(1);
    let document = document(start(&lab, "dead-host etcd1 --down 100ms --up 100ms --for 3s"));
    let edges = edges(&document, 30);
    assert!(!edges.is_empty(), "{document}");
    for edge in edges {
        let number = edge["planned_ms"].as_f64().unwrap() / 100.0;
        assert!((number - number.round()).abs() < 1e-6, "{edge}");
        assert_eq!(edge["edge"], if number.round() % 2.0 == 0.0 { "down" } else { "up" });
        assert!(edge["done_ms"].as_f64() >= edge["planned_ms"].as_f64(), "{edge}");
    }
}

#[test]
fn the_seed_repeats_the_jitter() {
    let lab = Lab::up(1);
    let line = "dead-host etcd1 --down 100ms --up 20ms --jitter 50 --cycles 10 --seed";
    let times = |edges: &[Value]| edges.iter().map(|edge| edge["planned_ms"].to_string()).collect::<HashSet<_>>();
    let planned =
        |seed: u32| times(document(start(&lab, &format!("{line} {seed} --dry-run")))["edges"].as_array().unwrap());
    let done = times(edges(&document(start(&lab, &format!("{line} 1"))), 20));
    assert!(!done.is_empty() && done.is_subset(&planned(1)), "{done:?}");
    assert_eq!(planned(1).intersection(&planned(2)).count(), 1, "only the start is the same");
}

#[test]
fn it_ends_with_its_process_with_heal_and_with_its_command() {
    let lab = Lab::up(1);
    let long = "dead-host etcd1 --down 1h --up 1h";
    let active = || eventually("the fault is active", || lab.is_cut("agent", "etcd1"));
    let gone = || {
        eventually("the tables are gone", || lab.listed("agent").is_empty());
        assert!(lab.pings("agent", "etcd1"));
    };
    let mut killed = start(&lab, long);
    active();
    killed.kill().unwrap();
    killed.wait().unwrap();
    gone();

    let healed = start(&lab, long);
    active();
    assert!(lab.done("heal --node LAB/agent --no-require-hits").starts_with("healed flap-dead-host-etcd1-"));
    gone();
    assert_eq!(document(healed)["edges"].as_array().unwrap().len(), 1);

    let output = lab.run("flap dead-host --node LAB/agent etcd1 --down 1h --up 1h -- false");
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    gone();
}

#[testkit::slow_test]
fn the_kernel_ends_what_a_stopped_process_does_not() {
    let lab = Lab::up(1);
    let mut child = start(&lab, "dead-host etcd1 --down 3s --up 1ms");
    wait_until_down(&lab);
    send(&child, Signal::SIGSTOP);
    lab.wait_until_reachable("agent", "etcd1");
    assert_ne!(lab.listed("agent"), "", "the stopped process still owns its tables");
    child.kill().unwrap();
    child.wait().unwrap();
}

#[testkit::slow_test]
fn what_was_missed_is_not_made_up_for() {
    let lab = Lab::up(1);
    let child = start(&lab, "dead-host etcd1 --down 199ms --up 1ms");
    wait_until_down(&lab);
    send(&child, Signal::SIGSTOP);
    sleep(Duration::from_millis(1500));
    eventually("the lease has expired", || lab.json("status --node LAB/agent")["faults"][0]["active"] == false);
    send(&child, Signal::SIGCONT);
    wait_until_down(&lab);
    send(&child, Signal::SIGINT);

    let document = document(child);
    let activations = document["edges"].as_array().unwrap().iter().step_by(2);
    let cycles: Vec<_> = activations.map(|edge| edge["planned_ms"].as_f64().unwrap() / 200.0).collect();
    let skipped: f64 = cycles.windows(2).map(|pair| pair[1] - pair[0] - 1.0).sum();
    assert!(skipped > 1.0, "{document}");
    assert_eq!(document["missed"].as_f64(), Some(skipped.round()), "{document}");
}

#[test]
fn what_cannot_be_meant_is_refused() {
    let lab = Lab::up(1);
    for line in [
        "dead-process agent --down 1s --up 1s",
        "lossy etcd1 --down 1s --up 1s",
        "dead-host etcd1 --down 0s --up 1s",
        "dead-host etcd1 --down 1s",
        "dead-host etcd1 --down 1s --up 1s --jitter 91",
        "dead-host etcd1 --down 1s --up 1s --cycles 0",
        "nothing etcd1 --down 1s --up 1s",
    ] {
        let output = lab.run(&format!("flap {line} --node LAB/agent"));
        assert_eq!(output.status.code(), Some(2), "{line}: {output:?}");
    }
    let bad = lab.run("flap lossy --node LAB/agent etcd1 --down 1s --up 1s --per-connection");
    assert_eq!(bad.status.code(), Some(2), "{bad:?}");
    let text = lab.done("flap rebooted --node LAB/agent etcd1 --down 1s --up 2s --cycles 1 --dry-run");
    assert!(text.starts_with("# down at 0.000 s\n# up at 1.000 s\n"), "{text}");
    assert_eq!(lab.listed("agent"), "");
}

#[test]
fn the_options_of_the_kinds_are_those_of_a_flap_too() {
    let lab = Lab::up(1);
    let dry = |line: &str| lab.json(&format!("flap {line} --node LAB/agent --down 1s --up 2s --cycles 1 --dry-run"));
    let lossy = dry("lossy etcd1 --percent 20 --per-connection --seed 7");
    let same = lab.json("lossy --node LAB/agent etcd1 --percent 20 --per-connection --seed 7 --dry-run");
    assert_eq!(lossy["dry_run"][0]["detail"], same["dry_run"][0]["detail"], "{lossy}");
    assert!(lossy["dry_run"][0]["rules"].as_str().unwrap().contains("jhash"), "{lossy}");
    let edges = serde_json::json!([{ "edge": "down", "planned_ms": 0.0 }, { "edge": "up", "planned_ms": 1000.0 }]);
    assert_eq!(lossy["edges"], edges);
    let hung = dry("hung-process etcd1:2379 --backlog 3");
    assert_eq!(hung["dry_run"][0]["detail"], "3", "{hung}");
    for (kind, option) in [
        ("dead-process", "--open-connections"),
        ("hung-process", "--backlog"),
        ("unreachable", "--code"),
        ("lossy", "--per-connection"),
        ("dead-host", "--replace"),
    ] {
        let help = |line: &str| lab.done(&format!("{line} --help"));
        assert!([kind.into(), format!("flap {kind}")].iter().all(|line| help(line).contains(option)), "{option}");
    }
    assert_eq!(lab.listed("agent"), "");
}

#[test]
fn it_takes_the_place_of_what_breaks_the_same_peers() {
    let lab = Lab::up(1);
    lab.done("dead-host --node LAB/agent etcd1 --name old");
    let replaced = document(start(&lab, "dead-host etcd1 --down 50ms --up 50ms --cycles 2 --replace"));
    edges(&replaced, 4);
    assert_eq!(lab.listed("agent"), "");
}
