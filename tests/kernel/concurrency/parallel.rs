//! Many playdeads at once, and others beside them who flush the ruleset or commit transactions of their own: nothing
//! fails that could be done, and nothing is told to be active that the kernel does not have.
//!
//! `PLAYDEAD_PARALLEL=10` goes ten times as many rounds.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::Command;
use std::sync::Barrier;
use std::sync::atomic::{AtomicU32, Ordering};
use std::{fs, thread};

use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};
use playdead::linux::netns::NetNs;
use testkit::cli::{at_once, playdead, refusal, stdout_of, succeeded, with_options, words};
use testkit::eventually;
use testkit::net::{At, Segment};
use testkit::process::Background;

testkit::shell_tests!();

const ROUNDS: &str = "PLAYDEAD_PARALLEL";

fn rounds(usual: u32) -> u32 {
    usual * std::env::var(ROUNDS).map_or(1, |times| times.parse::<u32>().unwrap())
}

fn command(segment: &Segment, line: &str) -> Command {
    let mut command = playdead();
    command.args(with_options(&["--netns", &segment.name(At::Client)], words(line)));
    command
}

/// The names of the faults of which the kernel has all tables with rules, by nft.
fn there(segment: &Segment, tables: usize) -> BTreeSet<String> {
    let listed = segment.listed(At::Client);
    let of =
        |line: &str| Some(line.strip_prefix("table ")?.split_once(" playdead-")?.1.trim_end_matches(" {").to_owned());
    let names: Vec<_> = listed.lines().filter_map(of).collect();
    let whole = |name: &&String| names.iter().filter(|other| other == name).count() == tables;
    names.iter().filter(whole).cloned().collect()
}

fn status_names(segment: &Segment) -> BTreeSet<String> {
    segment.status(At::Client).iter().map(|fault| fault["name"].as_str().unwrap().to_owned()).collect()
}

/// How many tables a dead host has on the client.
const TABLES: usize = 4;

fn line(number: usize) -> String {
    format!("dead-host 10.1.0.{number} fd01::{number} --name n{number}")
}

#[testkit::slow_test]
fn fifty_distinct_faults_at_once_are_all_told_and_all_there() {
    let segment = Segment::new();
    for round in 0..rounds(2) {
        let applied = at_once((0..50).map(|i| command(&segment, &line(i))).collect());
        assert_eq!(succeeded(&applied), 50, "round {round}: {applied:?}");
        let (told, there) = (status_names(&segment), there(&segment, TABLES));
        assert_eq!((told.len(), &told), (50, &there));
        let healed = at_once((0..50).map(|i| command(&segment, &format!("heal --no-require-hits n{i}"))).collect());
        assert_eq!(succeeded(&healed), 50, "{healed:?}");
        assert!(healed.iter().all(|output| stdout_of(output).starts_with("healed n")), "{healed:?}");
        assert_eq!(segment.listed(At::Client), "");
    }
    println!("{} x 50 distinct faults and their heals at once: 0 failed, 0 lost", rounds(2));
}

#[testkit::slow_test]
fn of_fifty_different_faults_with_one_name_exactly_one_wins() {
    let segment = Segment::new();
    for _ in 0..rounds(2) {
        let line = |i| format!("dead-host 10.1.0.{i} --name one");
        let applied = at_once((0..50).map(|i| command(&segment, &line(i))).collect());
        assert_eq!(succeeded(&applied), 1, "{applied:?}");
        for output in applied.iter().filter(|output| !output.status.success()) {
            let said = refusal(output);
            assert!(said.contains("a different fault named one"), "{said}");
        }
        let winner = applied.iter().position(|output| output.status.success()).unwrap();
        let status = segment.status(At::Client);
        let address = status[0]["peers"][0]["address"].as_str().unwrap().to_owned();
        assert_eq!((status.len(), address), (1, format!("10.1.0.{winner}/32")), "{status:?}");
        segment.heal(At::Client);
    }
}

/// What replaces makes room: at the end one of them is active, whichever.
#[testkit::slow_test]
fn of_thirty_that_replace_each_other_on_one_peer_exactly_one_is_left() {
    let segment = Segment::new();
    for round in 0..rounds(4) {
        let kinds = ["dead-host 10.1.0.1", "unreachable 10.1.0.1", "lossy 10.1.0.1 --percent 5"];
        let line = |i: usize| format!("{} --replace --name r{i}", kinds[i % 3]);
        let applied = at_once((0..30).map(|i| command(&segment, &line(i))).collect());
        assert_eq!(succeeded(&applied), 30, "{applied:?}");
        let told = status_names(&segment);
        assert_eq!(told.len(), 1, "round {round}: {told:?}");
        segment.heal(At::Client);
    }
}

/// An `nft monitor` that logs the tables created in the client's namespace.
struct Monitor<'a> {
    segment: &'a Segment,
    log: PathBuf,
    _process: Background,
}

impl<'a> Monitor<'a> {
    fn start(segment: &'a Segment) -> Self {
        let log = std::env::temp_dir().join(segment.name(At::Client));
        let script = format!("nft monitor new tables >{}", log.display());
        let monitor = Self { segment, log, _process: Background::start(&segment.client(), &script) };
        monitor.catch_up("start");
        monitor
    }

    /// Creates a marker table until the monitor has logged it, and returns the log.
    fn catch_up(&self, marker: &str) -> String {
        let table = format!("table inet monitor_{marker}");
        eventually("the monitor logs the marker", || {
            self.segment.nft(At::Client, &format!("add {table}; delete {table}"));
            fs::read_to_string(&self.log).ok().filter(|log| log.contains(&table))
        })
    }

    /// The names of the faults whose `inet` table was created.
    fn end(self) -> BTreeSet<String> {
        let log = self.catch_up("end");
        fs::remove_file(&self.log).unwrap();
        assert!(!log.contains("lost"), "the monitor has lost events");
        log.lines().filter_map(|line| Some(line.strip_prefix("create table inet playdead-")?.to_owned())).collect()
    }
}

/// How often each verb was run, and how often the fault was gone before.
#[derive(Default)]
struct Count {
    commands: AtomicU32,
    gone: AtomicU32,
}

/// Applies, looks, renews and heals, always other names; whatever is done must succeed, but a fault may be `gone`.
/// Gives the names of those that were told to be active.
fn work(segment: &Segment, worker: usize, rounds: u32, may_be_gone: bool, count: &Count) -> Vec<String> {
    let run = |line: &str| {
        count.commands.fetch_add(1, Ordering::Relaxed);
        command(segment, line).output().unwrap()
    };
    let round = |round| {
        let name = format!("w{worker}-{round}");
        let peer = format!("10.1.{worker}.{}", round % 250);
        for line in [
            format!("dead-host {peer} --name {name} --for 60s"),
            "status --json".to_owned(),
            format!("dead-host {peer} --name {name} --for 60s"),
            format!("dead-process {peer}:80 --replace --name {name} --for 60s"),
        ] {
            stdout_of(&run(&line));
        }
        let renewed = run(&format!("renew {name} --for 90s"));
        if !renewed.status.success() {
            assert!(may_be_gone && refusal(&renewed).contains("no fault named"), "{renewed:?}");
            count.gone.fetch_add(1, Ordering::Relaxed);
        }
        let healed = run(&format!("heal --no-require-hits {name}"));
        // What is gone already has no name any more, and others are there.
        let is_gone = may_be_gone && healed.status.code() == Some(3);
        let expected = format!("healed {name} in {}\n", segment.name(At::Client));
        assert!(is_gone || may_be_gone || stdout_of(&healed) == expected, "{healed:?}");
        assert!(is_gone || healed.status.success(), "{healed:?}");
        name
    };
    (0..rounds).map(round).collect()
}

/// Four work at once beside another program.
fn work_beside(segment: &Segment, may_be_gone: bool) -> String {
    let (monitor, count, rounds) = (Monitor::start(segment), Count::default(), rounds(5));
    let told: Vec<_> = thread::scope(|scope| {
        let (count, segment) = (&count, &segment);
        let worker = |worker| scope.spawn(move || work(segment, worker, rounds, may_be_gone, count));
        let workers: Vec<_> = (0..4).map(worker).collect();
        workers.into_iter().flat_map(|worker| worker.join().unwrap()).collect()
    });
    let committed = monitor.end();
    let missing: Vec<_> = told.iter().filter(|name| !committed.contains(*name)).collect();
    assert!(missing.is_empty(), "told to be active, but never committed: {missing:?}");
    let Count { commands, gone } = count;
    let (commands, gone, told) = (commands.into_inner(), gone.into_inner(), told.len());
    format!(
        "{commands} commands: 0 failed, {gone} times a flushed fault was told to be gone; {told} faults: 0 uncommitted"
    )
}

#[testkit::slow_test]
fn beside_somebody_who_flushes_the_ruleset_nothing_fails_and_nothing_lost_is_told_to_be_present() {
    let segment = Segment::new();
    let flusher = Background::start(&segment.client(), "while :; do nft flush ruleset; sleep 0.02; done");
    let done = work_beside(&segment, true);
    for round in 0..rounds(5) {
        segment.playdead(At::Client, &format!("dead-host 10.1.0.1 fd01::1 --name q{round}"));
        flusher.while_stopped(|| assert_eq!(status_names(&segment), there(&segment, TABLES)));
    }
    drop(flusher);
    segment.heal(At::Client);
    println!("beside nft flush ruleset: {done}");
}

#[testkit::slow_test]
fn beside_somebody_who_commits_transactions_of_his_own_nothing_fails() {
    let segment = Segment::new();
    let elements = (0..200).map(|i| format!("10.9.0.{i}")).collect::<Vec<_>>().join(", ");
    let script = format!(
        "while :; do nft -f - <<END\n\
         add table inet other\n\
         add set inet other s {{ type ipv4_addr; }}\n\
         add chain inet other c {{ type filter hook input priority 0; }}\n\
         add rule inet other c ip saddr @s accept\n\
         add element inet other s {{ {elements} }}\n\
         END\n\
         nft delete table inet other; done"
    );
    let other = Background::start(&segment.client(), &script);
    let done = work_beside(&segment, false);
    for round in 0..rounds(5) {
        segment.playdead(At::Client, &format!("dead-host 10.1.0.{round} fd01::{round} --name q{round}"));
        assert_eq!(status_names(&segment).len(), round as usize + 1);
    }
    other.while_stopped(|| assert_eq!(status_names(&segment), there(&segment, TABLES)));
    segment.playdead(At::Client, "heal --no-require-hits");
    assert!(status_names(&segment).is_empty());
    drop(other);
    println!("beside another program's transactions: {done}");
}

/// As on a machine that has just been booted, where the directory of names is no mount yet.
#[testkit::slow_test]
fn sixteen_first_namespaces_at_once_share_one_mount() {
    let private = || {
        unshare(CloneFlags::CLONE_NEWNS).unwrap();
        let none: Option<&str> = None;
        mount(none, "/", none, MsFlags::MS_PRIVATE | MsFlags::MS_REC, none).unwrap();
        mount(none, "/run", Some("tmpfs"), MsFlags::empty(), none).unwrap();
        let before = shared_names();
        let start = Barrier::new(16);
        let create = |number: usize| {
            start.wait();
            NetNs::create(&format!("first{number}")).map(drop)
        };
        let made: Vec<_> = thread::scope(|scope| {
            let create = &create;
            let threads: Vec<_> = (0..16).map(|number| scope.spawn(move || create(number))).collect();
            threads.into_iter().map(|thread| thread.join().unwrap()).collect()
        });
        assert!(made.iter().all(Result::is_ok), "{made:?}");
        shared_names() - before
    };
    // What it mounts is gone with its thread.
    let mounts: Vec<_> = (0..20).map(|_| thread::spawn(private).join().unwrap()).collect();
    assert_eq!(mounts, [1; 20]);
}

/// How often the directory of names is mounted; one that is hidden below another mount counts as well.
fn shared_names() -> usize {
    let mounts = std::fs::read_to_string("/proc/thread-self/mounts").unwrap();
    mounts.lines().filter(|line| line.split(' ').nth(1) == Some("/run/netns")).count()
}
