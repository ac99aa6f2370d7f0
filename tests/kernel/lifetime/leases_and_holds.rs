//! How long a fault lasts: with the process, with a command, by the kernel's clock, until healed; and what else is in
//! the namespace stays as it was.

use std::net::UdpSocket;
use std::process::{Child, Command, Output, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use playdead::linux::netns::NetNs;
use testkit::cli::{program, tool, with_options};
use testkit::counters::matched_packets;
use testkit::eventually;
use testkit::process::is_running;

static NEXT: AtomicU32 = AtomicU32::new(0);

/// A namespace with nothing but its loopback device, and a UDP socket on it that tells whether the fault bites.
struct Alone {
    name: String,
    receiver: UdpSocket,
    sender: UdpSocket,
}

const PEER: &str = "127.0.0.1";

impl Alone {
    fn new() -> Self {
        let nanos = std::time::SystemTime::UNIX_EPOCH.elapsed().unwrap().subsec_nanos();
        let number = NEXT.fetch_add(1, Ordering::Relaxed);
        let name = format!("pdl{:x}{nanos:x}{number}", std::process::id());
        let ns = NetNs::create(&name).unwrap();
        run("ip", &["-n", &name, "link", "set", "lo", "up"]);
        let bind = || UdpSocket::bind((PEER, 0)).unwrap();
        let (receiver, sender) = ns.run(|| (bind(), bind())).unwrap();
        sender.connect(receiver.local_addr().unwrap()).unwrap();
        receiver.set_nonblocking(true).unwrap();
        Self { name, receiver, sender }
    }

    fn command(&self, words: &[&str]) -> Command {
        let mut command = Command::new(program());
        // Who may have called sudo for the tests is none of its business.
        command.env_remove("SUDO_UID").args(with_options(&["--netns", &self.name], words));
        command
    }

    fn playdead(&self, words: &[&str]) -> Output {
        self.command(words).output().unwrap()
    }

    fn succeed(&self, words: &[&str]) -> String {
        let output = self.playdead(words);
        assert!(output.status.success(), "{words:?}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    /// Starts a holder, and waits until it says that the fault is active.
    fn hold(&self, words: &[&str]) -> Child {
        let mut child =
            self.command(words).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
        self.wait_until_active();
        assert!(child.try_wait().unwrap().is_none(), "{words:?} has ended already");
        child
    }

    /// Whether a fault drops a datagram sent now. The sender must see no error either way.
    fn bites(&self) -> bool {
        let netns = NetNs::named(&self.name).unwrap();
        let has_arrived = || self.receiver.recv(&mut [0; 8]).is_ok();
        while has_arrived() {}
        // A fault that is being healed can drop the datagram and lose its counter.
        eventually("a datagram has arrived or was counted", || {
            let before = matched_packets(&netns);
            self.sender.send(b"?").expect("the sender sees no error");
            let was_counted = matched_packets(&netns) > before;
            if has_arrived() {
                return Some(false);
            }
            was_counted.then_some(true)
        })
    }

    #[track_caller]
    fn wait_until_active(&self) {
        eventually("the fault drops datagrams", || self.bites());
    }

    #[track_caller]
    fn wait_until_ended(&self) {
        eventually("datagrams arrive", || !self.bites());
    }

    fn ruleset(&self) -> String {
        run("ip", &["netns", "exec", &self.name, "nft", "-s", "list", "ruleset"])
    }

    fn load(&self, rules: &str) {
        run("ip", &["netns", "exec", &self.name, "nft", rules]);
    }
}

impl Drop for Alone {
    fn drop(&mut self) {
        let _ = NetNs::delete(&self.name);
    }
}

fn run(program: &str, words: &[&str]) -> String {
    let output = Command::new(program).args(words).output().unwrap();
    assert!(output.status.success(), "{program} {words:?}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

fn said(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

fn signal(child: &Child, signal: &str) {
    run("kill", &["-s", signal, &child.id().to_string()]);
}

#[test]
fn a_held_fault_goes_with_a_process_that_is_killed() {
    let alone = Alone::new();
    let mut holder = alone.hold(&["dead-host", PEER, "--hold"]);
    holder.kill().unwrap();
    alone.wait_until_ended();
    holder.wait().unwrap();
    assert_eq!(alone.ruleset(), "");
}

/// litmus-go#239: an abort did not restore.
#[test]
fn every_signal_that_ends_a_process_heals_a_held_fault() {
    for name in ["INT", "TERM", "HUP", "QUIT"] {
        let alone = Alone::new();
        let mut holder = alone.hold(&["dead-host", PEER, "--hold"]);
        signal(&holder, name);
        assert!(holder.wait().unwrap().success(), "{name}");
        assert!(!alone.bites(), "{name}");
        assert_eq!(alone.ruleset(), "", "{name}");
    }
}

#[test]
fn a_renewed_lease_lasts_from_the_renewal_on() {
    let alone = Alone::new();
    alone.succeed(&["dead-host", PEER, "--for", "1h", "--name", "leased"]);
    alone.succeed(&["renew", "leased", "--for", "2h"]);
    let rules = alone.ruleset();
    assert!(alone.bites() && rules.contains("timeout 2h") && !rules.contains("timeout 1h"), "{rules}");
    let renewed = Instant::now();
    alone.succeed(&["renew", "leased", "--for", "1s"]);
    alone.wait_until_ended();
    assert!(renewed.elapsed() > Duration::from_millis(950), "{:?}", renewed.elapsed());
    // What has expired stays so: its connections were not watched meanwhile.
    let late = alone.playdead(&["renew", "leased", "--for", "1s"]);
    assert!(late.status.code() == Some(1) && said(&late).contains("has expired; inject it again"), "{late:?}");
    assert!(!alone.bites());
}

#[test]
fn the_fault_lasts_as_long_as_the_command_whose_exit_code_comes_through() {
    let alone = Alone::new();
    for (script, code) in [("exit 0", 0), ("exit 7", 7), ("kill -9 $$", 137), ("kill -TERM $$", 143)] {
        let ran = alone.playdead(&["dead-host", PEER, "--no-require-hits", "--", "sh", "-c", script]);
        assert_eq!(ran.status.code(), Some(code), "{script}: {ran:?}");
        assert!(!alone.bites(), "{script}");
    }
    // A directory in PATH that the command may not search would turn "not found" into "permission denied".
    let mut missing = alone.command(&["dead-host", PEER, "--", "no-such-command-anywhere"]);
    assert_eq!(missing.env("PATH", "/usr/bin").output().unwrap().status.code(), Some(127));
    let not_executable = alone.playdead(&["dead-host", PEER, "--", "/etc/passwd"]);
    assert_eq!(not_executable.status.code(), Some(126));
    assert!(!said(&not_executable).contains("matched no packets"), "{not_executable:?}");
    let mut running = alone.hold(&["dead-host", PEER, "--no-require-hits", "--", "cat"]);
    // `wait` closes the input of `cat`.
    assert!(running.wait().unwrap().success());
    assert!(!alone.bites());
    assert_eq!(alone.ruleset(), "");
}

#[test]
fn signals_are_passed_on_to_the_command_and_heal_at_once() {
    let alone = Alone::new();
    // After the signal, the command runs until `wait` closes its input.
    let script = "trap 'read -r line; exit 9' TERM; : >\"$0\"; while :; do sleep 0.05; done";
    let is_ready = std::env::temp_dir().join(&alone.name);
    let mut running = alone.hold(&["dead-host", PEER, "--", "sh", "-c", script, is_ready.to_str().unwrap()]);
    eventually("the command is ready", || std::fs::remove_file(&is_ready));
    signal(&running, "TERM");
    alone.wait_until_ended();
    assert_eq!(running.wait().unwrap().code(), Some(9));
}

#[test]
fn a_command_runs_as_the_user_it_is_told() {
    let alone = Alone::new();
    let ran = alone.playdead(&["dead-host", PEER, "--user", "nobody", "--", "id", "-un"]);
    assert!(String::from_utf8_lossy(&ran.stdout).ends_with("nobody\n"), "{ran:?}");
    assert_eq!(alone.playdead(&["dead-host", PEER, "--user", "no-such-user", "--", "id"]).status.code(), Some(2));
}

#[test]
fn a_fault_that_another_process_holds_is_let_go_when_heal_asks() {
    let alone = Alone::new();
    let mut holder = alone.hold(&["dead-host", PEER, "--hold", "--name", "held"]);
    assert!(alone.succeed(&["status"]).contains(&format!("when process {} exits", holder.id())));
    let again = alone.playdead(&["dead-host", PEER, "--name", "held"]);
    assert_eq!(again.status.code(), Some(1), "{again:?}");
    alone.succeed(&["heal", "--no-require-hits", "held"]);
    assert!(!alone.bites());
    assert!(holder.wait().unwrap().success());
}

#[test]
fn a_held_fault_survives_another_program_that_flushes_the_ruleset() {
    let alone = Alone::new();
    let mut holder = alone.hold(&["dead-host", PEER, "--hold"]);
    alone.load("flush ruleset");
    assert!(alone.bites());
    signal(&holder, "TERM");
    holder.wait().unwrap();
    assert!(!alone.bites());
}

/// chaos-mesh#763, chaosd#178: rules doubled, and one removal was not enough.
#[test]
fn applied_twice_and_healed_once_nothing_is_left() {
    let alone = Alone::new();
    alone.succeed(&["dead-host", PEER]);
    let once = alone.ruleset();
    alone.succeed(&["dead-host", PEER]);
    let mask = |rules: &str| rules.lines().filter(|line| !line.contains("since")).collect::<String>();
    assert_eq!(mask(&alone.ruleset()), mask(&once));
    alone.succeed(&["heal", "--no-require-hits"]);
    assert_eq!(alone.ruleset(), "");
    // None there is success.
    alone.succeed(&["heal", "--no-require-hits"]);
}

/// chaosd#207: the rules of one experiment were removed with another's.
#[testkit::slow_test]
fn several_faults_are_healed_in_any_order() {
    for order in [["a", "b", "c"], ["b", "c", "a"], ["c", "b", "a"]] {
        let alone = Alone::new();
        alone.succeed(&["dead-host", PEER, "--name", "a"]);
        // So little that none of a few datagrams is lost by it.
        alone.succeed(&["lossy", PEER, "--percent", "0.01", "--name", "b"]);
        alone.succeed(&["hung-process", "127.0.0.1:9", "--name", "c"]);
        for (name, left) in order.iter().zip([2, 1, 0]) {
            alone.succeed(&["heal", "--no-require-hits", name]);
            let status: serde_json::Value = serde_json::from_str(&alone.succeed(&["--json", "status"])).unwrap();
            let faults = status["faults"].as_array().unwrap();
            assert_eq!(faults.len(), left);
            assert_eq!(alone.bites(), faults.iter().any(|fault| fault["name"] == "a"));
        }
        assert_eq!(alone.ruleset(), "");
    }
}

#[test]
fn tables_of_others_are_byte_for_byte_what_they_were() {
    let alone = Alone::new();
    alone.load(
        "table inet playdead-foo { comment \"not playdead's\"; chain c { type filter hook input priority -300; accept; }; }; \
         table inet firewall { chain in { type filter hook input priority 0; ct state established,related accept; accept; }; }",
    );
    let before = alone.ruleset();
    let taken = alone.playdead(&["dead-host", PEER, "--name", "foo"]);
    assert_eq!(taken.status.code(), Some(1), "{taken:?}");
    assert_eq!(alone.ruleset(), before);
    // A connection that the firewall has accepted already is cut too (sts#48).
    assert!(!alone.bites());
    alone.succeed(&["dead-host", PEER, "--name", "bar"]);
    assert!(alone.bites());
    assert_eq!(alone.playdead(&["heal", "--no-require-hits", "foo"]).status.code(), Some(3));
    alone.succeed(&["heal", "--no-require-hits"]);
    assert_eq!(alone.ruleset(), before);
}

#[test]
fn a_fault_that_met_no_packet_is_told_to_have_tested_nothing() {
    let alone = Alone::new();
    let under = |options: &[&str], script: &str| {
        alone.playdead(&[&["dead-host", "127.0.0.9"], options, &["--", "sh", "-c", script]].concat())
    };
    let missed = under(&["--no-require-hits"], "exit 0");
    assert!(missed.status.success() && said(&missed).contains("warning: dead-host-"), "{missed:?}");
    assert!(said(&missed).contains("matched no packets, so nothing was tested"), "{missed:?}");
    assert_eq!(under(&[], "exit 0").status.code(), Some(3));
    // What the command says goes before.
    assert_eq!(under(&[], "exit 7").status.code(), Some(7));
    let ping = format!("ip netns exec {} ping -c 1 -W 1 127.0.0.9 >/dev/null || true", alone.name);
    let met = under(&["--privileged"], &ping);
    assert!(met.status.success() && said(&met).contains(" matched 1 packet to the peer"), "{met:?}");
}

/// A test that goes on without the fault is green for the wrong reason.
#[test]
fn a_fault_that_ended_before_its_command_is_told_of() {
    let alone = Alone::new();
    let script = "trap '' TERM; exec cat";
    let words = ["dead-host", PEER, "--name", "early", "--require-hits", "--", "sh", "-c", script];
    let running =
        alone.command(&words).stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
    alone.wait_until_active();
    eventually("the command ignores SIGTERM", || is_running("cat"));
    alone.succeed(&["heal", "--no-require-hits", "early"]);
    let ended = running.wait_with_output().unwrap();
    let expected = "early ended early: it was healed by a signal or `playdead heal`";
    assert!(ended.status.code() == Some(3) && said(&ended).contains(expected), "{ended:?}");
}

#[test]
fn a_lease_that_is_renewed_in_some_of_the_places_only_is_a_failure() {
    let (one, other) = (Alone::new(), Alone::new());
    one.succeed(&["dead-host", PEER, "--for", "1m", "--name", "some"]);
    let renewed = one.playdead(&["renew", "--netns", &other.name, "some", "--for", "2m"]);
    let expected = format!("cannot renew some in {}: no such fault", other.name);
    assert!(renewed.status.code() == Some(1) && said(&renewed).contains(&expected), "{renewed:?}");
}

/// So that it can be piped into something.
#[test]
fn standard_output_belongs_to_the_command() {
    let alone = Alone::new();
    for line in ["dead-host 127.0.0.9", "--json dead-host 127.0.0.9", "flap dead-host 127.0.0.9 --up 1h --down 1h"] {
        let words: Vec<_> = line.split(' ').chain(["--", "echo", "mine"]).collect();
        let ran = alone.playdead(&words);
        assert_eq!(String::from_utf8_lossy(&ran.stdout), "mine\n", "{line}");
        assert!(said(&ran).contains("127.0.0.9"), "{ran:?}");
    }
}

/// Some job runners start their children so.
#[test]
fn signals_that_were_blocked_by_who_started_it_are_heard() {
    let alone = Alone::new();
    let script = "import os, signal, sys\n\
                  signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGCHLD, signal.SIGTERM})\n\
                  os.execv(sys.argv[1], sys.argv[1:])";
    let blocked = |words: &[&str]| {
        let mut command = tool("python3");
        command.args(["-c", script, program()]).args(with_options(&["--netns", &alone.name], words));
        command.env_remove("SUDO_UID").stdout(Stdio::null()).stderr(Stdio::null());
        command
    };
    assert_eq!(blocked(&["dead-host", PEER, "--", "sh", "-c", "exit 6"]).status().unwrap().code(), Some(6));
    let mut holder = blocked(&["dead-host", PEER, "--hold"]).spawn().unwrap();
    alone.wait_until_active();
    signal(&holder, "TERM");
    holder.wait().unwrap();
    assert!(!alone.bites());
}

#[test]
fn if_the_command_of_then_fails_nothing_stays() {
    let alone = Alone::new();
    for lifetime in [&[][..], &["--hold"], &["--for", "1m"]] {
        let failed = alone.playdead(&[&["hush", "127.0.0.1:9", "--then", "exit 5"], lifetime].concat());
        let expected = "(the fault was rolled back): the --then command failed with exit code 5";
        assert!(failed.status.code() == Some(1) && said(&failed).contains(expected), "{lifetime:?}: {failed:?}");
        assert_eq!(alone.ruleset(), "", "{lifetime:?}");
    }
    let words = ["hush", "127.0.0.1:9", "--then", "exec sleep 3600"];
    let mut running = alone.command(&words).stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
    eventually("the command of --then runs", || is_running("sleep 3600"));
    assert_ne!(alone.ruleset(), "");
    signal(&running, "TERM");
    assert_eq!(running.wait().unwrap().code(), Some(1));
    assert_eq!(alone.ruleset(), "");
}

#[testkit::slow_test]
fn what_has_expired_is_shown_and_goes_with_the_next_fault() {
    let alone = Alone::new();
    for name in ["one", "two"] {
        alone.succeed(&["dead-host", "127.0.0.9", "--name", name, "--for", "5s"]);
    }
    eventually("both have expired", || alone.succeed(&["status"]).matches("expired").count() == 2);
    alone.succeed(&["dead-host", "127.0.0.8", "--name", "three"]);
    let listed = alone.ruleset();
    assert!(listed.contains("playdead-three") && !listed.contains("playdead-one") && !listed.contains("playdead-two"));
}

/// Whoever heals one of them wonders why the peer is still dead.
#[test]
fn other_faults_of_the_same_peer_are_named() {
    let alone = Alone::new();
    alone.succeed(&["dead-host", "127.0.0.9", "--name", "first"]);
    let second = alone.playdead(&["lossy", "127.0.0.0/28", "--percent", "1", "--name", "second"]);
    assert!(
        second.status.success() && said(&second).contains("first (dead-host 127.0.0.9) is also active"),
        "{second:?}"
    );
    let healed = alone.playdead(&["heal", "--no-require-hits", "first"]);
    assert!(
        healed.status.success() && said(&healed).contains("second (lossy 127.0.0.0/28) is also active"),
        "{healed:?}"
    );
    let per_connection = ["lossy", "127.0.0.9", "--percent", "1", "--per-connection"];
    alone.succeed(&per_connection);
    alone.succeed(&per_connection);
    let status: serde_json::Value = serde_json::from_str(&alone.succeed(&["--json", "status"])).unwrap();
    assert_eq!(status["faults"].as_array().unwrap().len(), 2, "{status}");
}

/// The kernel has done it, and its answer did not fit into the buffer: playdead looks what is there.
#[test]
fn an_answer_that_is_lost_is_not_taken_for_a_failure() {
    let alone = Alone::new();
    let trace = |inject: &str| {
        let mut command = tool("strace");
        // strace counts calls per thread, so only the main thread, which commits, is traced.
        command.args(["-qq", "-e", "trace=sendto,recvfrom"]);
        if !inject.is_empty() {
            command.arg(format!("--inject={inject}"));
        }
        command.args([program(), "dead-host", "--netns", &alone.name, PEER]);
        command.env_remove("SUDO_UID").output().unwrap()
    };
    let plain = trace("");
    alone.succeed(&["heal", "--no-require-hits"]);
    // The batch that makes the fault is by far the largest message.
    let lines: Vec<_> = said(&plain).lines().map(ToOwned::to_owned).collect();
    let size = |line: &String| line.rsplit(" = ").next().filter(|_| line.contains("sendto("))?.parse::<usize>().ok();
    let batch = (0..lines.len()).max_by_key(|index| size(&lines[*index])).unwrap();
    let before = lines[..batch].iter().filter(|line| line.contains("recvfrom(")).count();
    let lost = trace(&format!("recvfrom:error=ENOBUFS:when={}", before + 1));
    assert!(lost.status.success() && said(&lost).contains("INJECTED"), "{lost:?}");
    assert!(alone.bites());
}

/// So that any engine can cut many machines at once.
#[testkit::slow_test]
fn a_fault_begins_at_its_moment_and_its_lease_counts_from_then_on() {
    let alone = Alone::new();
    let date = |when: &str| run("date", &["-u", "-d", when, "+%FT%T.%NZ"]).trim().to_owned();
    let begun = Instant::now();
    let at = date("+6 seconds");
    let mut command = alone.command(&["dead-host", PEER, "--at", &at, "--for", "1h"]);
    let mut waiting = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
    alone.wait_until_active();
    assert!(begun.elapsed() > Duration::from_millis(5990), "{:?}", begun.elapsed());
    assert!(waiting.wait().unwrap().success());
    let status: serde_json::Value = serde_json::from_str(&alone.succeed(&["status", "--json"])).unwrap();
    let left = Duration::from_millis(status["faults"][0]["left_ms"].as_u64().unwrap());
    let expiry = begun.elapsed() + left;
    assert!(left <= Duration::from_secs(3600) && expiry > Duration::from_millis(3_605_950), "{expiry:?}: {status}");
    alone.succeed(&["heal", "--no-require-hits"]);
    let late = alone.playdead(&["dead-host", PEER, "--at", &date("-1 second")]);
    assert!(late.status.code() == Some(2) && said(&late).contains("is in the past"), "{late:?}");
    // Asked before, it tells what would be refused, and changes nothing.
    let at = date("+1 hour");
    let asked = ["dead-host", PEER, "--name", "asked", "--at", &at, "--dry-run"];
    alone.succeed(&asked);
    assert!(!alone.ruleset().contains("asked"));
    alone.succeed(&["dead-host", "10.0.0.9", "--name", "asked"]);
    let refused = alone.playdead(&asked);
    assert!(!refused.status.success() && said(&refused).contains("a different fault named asked"), "{refused:?}");
    alone.succeed(&["heal", "--no-require-hits"]);
    // Whoever waits can be ended, and nothing was changed.
    let mut waiting = alone.command(&["dead-host", PEER, "--at", &date("+1 hour")]).spawn().unwrap();
    let stat = format!("/proc/{}/stat", waiting.id());
    eventually("playdead waits", || std::fs::read_to_string(&stat).unwrap().contains("(playdead) S "));
    signal(&waiting, "INT");
    assert!(!waiting.wait().unwrap().success() && !alone.bites());
}
