//! How faults end at every place, as the client sees it, and what is left when playdead is interrupted.

use std::process::{Command, Stdio};
use std::thread::sleep;
use std::time::Instant;

use nix::sys::signal::Signal;
use testkit::cli::{playdead, timeless, with_options, words};
use testkit::net::{At, Segment, ip};

const DEAD: &str = "dead-host 10.99.0.2 fd99::2";

#[test]
fn what_has_no_lease_is_not_renewed() {
    let segment = Segment::new();
    segment.playdead(At::Client, &format!("{DEAD} --name open"));
    for line in ["renew open --for 1s", "renew nobody --for 1s"] {
        assert_eq!(segment.run(At::Client, line).status.code(), Some(1), "{line}");
    }
    assert_eq!(segment.status(At::Client)[0]["active"], true);
    // In one place it has none: then it is renewed in no other either.
    segment.playdead(At::Peer, &format!("{DEAD} --name open --for 1m"));
    let mut both = playdead();
    both.args(["renew", "--netns", &segment.name(At::Peer), "--netns", &segment.name(At::Client)]);
    assert_eq!(both.args(words("open --for 1h")).output().unwrap().status.code(), Some(1));
    assert!(segment.status(At::Peer)[0]["left_ms"].as_u64() <= Some(60_000));
    // One that comes and goes has a lease for each time, which is its process's.
    segment.heal(At::Client);
    let _flapping = segment.hold(At::Client, "flap dead-host 10.99.0.2 --up 1m --down 1m --name comes");
    let refused = segment.run(At::Client, "renew comes --for 1h");
    let said = String::from_utf8_lossy(&refused.stderr);
    assert!(refused.status.code() == Some(1) && said.contains("the process holding it"), "{said}");
}

#[test]
fn a_held_fault_goes_with_a_process_that_is_killed() {
    for at in [At::Client, At::Peer, At::Switch] {
        let segment = Segment::new();
        let held = segment.hold(at, &format!("{DEAD} --hold"));
        held.send(Signal::SIGKILL);
        segment.wait_until_healed(at);
    }
}

/// litmus-go#239: abort did not restore.
#[test]
fn signals_that_end_a_hold_heal_it_and_are_success() {
    for signal in [Signal::SIGINT, Signal::SIGTERM, Signal::SIGHUP, Signal::SIGQUIT] {
        let segment = Segment::new();
        let held = segment.hold(At::Client, &format!("{DEAD} --hold --no-require-hits"));
        held.send(signal);
        segment.wait_until_healed(At::Client);
        assert_eq!(held.end().code(), Some(0), "{signal}");
    }
}

/// The terminal went, and `nohup` said that this shall not matter.
#[test]
fn a_hold_under_nohup_outlives_the_terminal() {
    let segment = Segment::new();
    let mut nohup = Command::new("nohup");
    nohup
        .arg(playdead().get_program())
        .args(with_options(&["--netns", &segment.name(At::Client)], words(DEAD)))
        .args(["--hold", "--no-require-hits"]);
    let held = segment.hold_by(At::Client, nohup);
    held.send(Signal::SIGHUP);
    let status = std::fs::read_to_string(format!("/proc/{}/status", held.child.id())).unwrap();
    let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:\t")).unwrap();
    assert_eq!(u64::from_str_radix(ignored, 16).unwrap() & 1, 1, "SIGHUP is not ignored: {status}");
    assert!(segment.listed(At::Client).contains("playdead"), "it ended");
    held.send(Signal::SIGTERM);
    segment.wait_until_healed(At::Client);
    assert_eq!(held.end().code(), Some(0));
}

/// comcast#37: "destroyed", but still there.
#[test]
fn healing_what_another_process_holds_returns_when_it_is_gone() {
    let segment = Segment::new();
    for (lifetime, code) in [("--hold --no-require-hits", 0), ("-- sleep 3600", 128 + 15)] {
        let held = segment.hold(At::Client, &format!("{DEAD} --name held {lifetime}"));
        let other = segment.run(At::Client, "heal --no-require-hits somebody-else");
        assert!(other.status.code() == Some(3) && !segment.listed(At::Client).is_empty(), "{other:?}");
        segment.playdead(At::Client, "heal --no-require-hits held");
        assert_eq!(segment.listed(At::Client), "");
        assert_eq!(held.end().code(), Some(code), "{lifetime}");
    }
}

#[test]
fn signals_are_passed_on_to_the_command() {
    for (signal, healed) in [(Signal::SIGTERM, true), (Signal::SIGINT, true), (Signal::SIGUSR1, false)] {
        let segment = Segment::new();
        let mut command = playdead();
        command.args(with_options(&["--netns", &segment.name(At::Client)], words(DEAD))).args(["--", "sh", "-c"]);
        // After the signal, the command runs until its input is closed.
        command.arg(
            "trap 'echo signalled; read -r line; exit 42' TERM INT USR1; echo ready; while :; do sleep 0.02; done",
        );
        command.stdin(Stdio::piped());
        let mut held = segment.hold_by(At::Client, command);
        held.wait_until_it_says("ready");
        held.send(signal);
        held.wait_until_it_says("signalled");
        if healed {
            segment.wait_until_healed(At::Client);
            assert!(held.child.try_wait().unwrap().is_none(), "{signal}: it waited for the command");
        } else {
            assert_ne!(segment.listed(At::Client), "", "{signal} does not end it");
        }
        drop(held.child.stdin.take());
        assert_eq!(held.end().code(), Some(42), "{signal}");
        assert_eq!(segment.listed(At::Client), "");
    }
}

/// xk6-disruptor#295, litmus#2359, netavark#1223; comcast#41: half-made rules. chaos-mesh#310: heal needs no file.
#[testkit::slow_test]
fn killed_at_any_moment_it_leaves_the_whole_fault_or_none() {
    let segment = Segment::new();
    let line = format!("{DEAD} --name torn");
    segment.pin_link_local(At::Client);
    let start = Instant::now();
    segment.playdead(At::Client, &line);
    let usual = start.elapsed();
    let whole = timeless(&segment.listed(At::Client));
    segment.heal(At::Client);
    let (mut seen, mut delay) = ([0, 0], usual / 2);
    // Goes on until enough kills fell on each side of the commit.
    for turn in 0_u32.. {
        if turn >= 60 && seen.iter().all(|count| *count > 5) {
            break;
        }
        assert!(turn < 300, "the kills miss the commit: {} left the fault, {} nothing", seen[0], seen[1]);
        let mut command = playdead();
        let mut child =
            command.args(with_options(&["--netns", &segment.name(At::Client)], words(&line))).spawn().unwrap();
        sleep(delay);
        child.kill().unwrap();
        child.wait().unwrap();
        let left = timeless(&segment.listed(At::Client));
        seen[usize::from(left.is_empty())] += 1;
        // Around the moment of the commit, whatever the machine's speed is now.
        let step = usual * (turn % 5 + 1) / 20;
        delay = if left.is_empty() { delay + step } else { delay.saturating_sub(step) };
        assert!(left.is_empty() || left == whole, "{left}\n---\n{whole}");
        assert_eq!(segment.status(At::Client).len(), usize::from(!left.is_empty()));
        segment.heal(At::Client);
    }
}

/// A namespace that goes takes its faults with it, and heal says nothing of it.
#[test]
fn a_held_fault_of_a_namespace_that_is_deleted_goes_with_it() {
    let segment = Segment::new();
    let held = segment.hold(At::Switch, &format!("{DEAD} --hold --no-require-hits"));
    ip(&["netns", "del", &segment.name(At::Switch)]);
    held.send(Signal::SIGTERM);
    assert_eq!(held.end().code(), Some(0));
}
