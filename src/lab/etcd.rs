//! Starts, kills, pauses and stops a lab's etcd processes.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail, ensure};
use nix::sys::signal::Signal;

use super::layout::{Layout, PRIVATE_PREFIX, Role};
use super::nodes::Node;
use super::process::{DYING, Process, wait_until};
use crate::id::ProcessId;
use crate::linux::process::autogroup::in_lighter_session;
use crate::linux::process::output::last_line;
use crate::linux::process::tool::{STARTUP_TIMEOUT, Tool};
use crate::linux::rights::is_started_for_other_user;
use crate::linux::snapshot::Snapshot;

const PEER_PORT: u16 = 2380;
/// How long a signal may take to have an effect.
const SIGNAL_TIMEOUT: Duration = Duration::from_secs(5);
/// A leader first transfers its leadership, which takes up to 9 s if no other member responds.
const STOP_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a member may take to open its peer port.
const START_TIMEOUT: Duration = Duration::from_secs(10);

/// A lab's data does not need to survive a power failure.
const NO_FSYNC: &str = "--unsafe-no-fsync";

/// Maximum length of a version that is reported.
const LONGEST_VERSION: usize = 64;

/// The etcd executable that a lab's members run.
#[derive(Debug, Clone)]
pub struct EtcdBinary {
    /// Its absolute path.
    pub path: PathBuf,
    /// Its version, such as `3.5.16`. `None` if `--version` prints none in etcd's format.
    pub version: Option<String>,
}

/// The absolute path of the program, or of the `etcd` that is on the `PATH`.
///
/// # Errors
/// Fails if the program does not exist.
pub(super) fn find(program: Option<&Path>) -> Result<PathBuf> {
    if let Some(program) = program {
        return program.canonicalize().with_context(|| format!("cannot find {}", program.display()));
    }
    let path = if is_started_for_other_user() { "PATH, which sudo resets" } else { "PATH" };
    let found = which::which("etcd").ok().with_context(|| {
        format!("etcd not found in {path}; install it (Debian package: etcd-server) or pass --etcd-binary")
    })?;
    // `PATH` may have relative entries, and `lab start` may run in another directory.
    std::path::absolute(&found).with_context(|| format!("cannot find {}", found.display()))
}

/// Reads the version and validates the flags in one run of `etcd --version`, which parses all flags first.
///
/// # Errors
/// Fails if the program cannot be run, hangs, or does not know one of the flags.
pub(super) fn inspect(path: PathBuf, flags: &[String]) -> Result<EtcdBinary> {
    let mut etcd = Command::new(&path);
    etcd.arg(NO_FSYNC).args(flags).arg("--version").env_clear().envs(environment());
    let output =
        Tool::new(&mut etcd, STARTUP_TIMEOUT).run().with_context(|| format!("cannot run {}", path.display()))?;

    let stderr = String::from_utf8_lossy(&output.stderr);
    let why = stderr.lines().next().unwrap_or("no error message");
    ensure!(output.status.success(), "{} --version failed with the lab's flags: {why}", path.display());

    let version = parse_version(&String::from_utf8_lossy(&output.stdout));
    Ok(EtcdBinary { path, version })
}

/// Finds the line `etcd Version: 3.5.16`. A wrapper script may print other lines before it.
fn parse_version(output: &str) -> Option<String> {
    let version = output.lines().find_map(|line| line.strip_prefix("etcd Version:"))?.trim();
    let is_one_word = version.chars().all(|c| c.is_ascii_graphic());
    if !is_one_word || !(1..=LONGEST_VERSION).contains(&version.len()) {
        return None;
    }
    Some(version.to_owned())
}

/// The flags of one member. They also work for a restart, because etcd uses `--initial-cluster` only while it has no
/// data.
fn flags(layout: &Layout, node: &Node, heartbeat: Option<u32>) -> Vec<String> {
    let mut flags = vec![
        format!("--name={}", node.name),
        data_flag(node),
        format!("--initial-cluster-token={}", layout.name),
        format!("--initial-cluster={}", initial_cluster(layout)),
        format!("--initial-advertise-peer-urls={}", peer_url(node)),
        // The unspecified IPv6 address also accepts IPv4.
        format!("--listen-peer-urls=http://[::]:{PEER_PORT}"),
        "--listen-client-urls=http://[::]:2379".to_owned(),
        format!("--advertise-client-urls=http://{}:2379", advertised_host(node)),
        NO_FSYNC.to_owned(),
    ];
    if let Some(ms) = heartbeat {
        flags.push(format!("--heartbeat-interval={ms}"));
        flags.push(format!("--election-timeout={}", ms.saturating_mul(10)));
    }
    flags
}

/// Creates the node's directory with only its `command` file: the program and its flags, one per line. Deletes the log
/// of an earlier lab.
///
/// # Errors
/// When a file cannot be written.
pub(super) fn prepare(
    layout: &Layout,
    node: &Node,
    program: &Path,
    heartbeat: Option<u32>,
    more: &[String],
) -> Result<()> {
    let directory = node.directory();
    if directory.exists() {
        fs::remove_dir_all(&directory).with_context(|| format!("cannot remove {}", directory.display()))?;
    }
    fs::create_dir_all(&directory).with_context(|| format!("cannot create {}", directory.display()))?;
    let words = [vec![program.display().to_string()], flags(layout, node, heartbeat), more.to_vec()].concat();
    let file = directory.join("command");
    fs::write(&file, words.join("\n") + "\n").with_context(|| format!("cannot write {}", file.display()))
}

fn data_flag(node: &Node) -> String {
    format!("--data-dir={}", node.directory().join("data").display())
}

/// The name resolves to an address in each family, and a client that tries both waits twice for a dead member.
fn advertised_host(node: &Node) -> String {
    match node.addresses.first() {
        Some(ipv4) if node.lab.starts_with(PRIVATE_PREFIX) => ipv4.to_string(),
        _ => node.name.clone(),
    }
}

fn peer_url(node: &Node) -> String {
    node.addresses.first().map_or_else(String::new, |address| format!("http://{address}:{PEER_PORT}"))
}

fn initial_cluster(layout: &Layout) -> String {
    let members = layout.roles().into_iter().filter(|role| role.is_etcd()).map(|role| Node::of(layout, role));
    members.map(|member| format!("{}={}", member.name, peer_url(&member))).collect::<Vec<_>>().join(",")
}

/// Passes on only the variables that etcd needs to start. It would read flags from `ETCD_*`, and use a configured proxy
/// to reach its peers.
fn environment() -> Vec<(String, String)> {
    let wanted = ["PATH", "ETCD_UNSUPPORTED_ARCH"];
    wanted.iter().filter_map(|name| Some(((*name).to_owned(), std::env::var(name).ok()?))).collect()
}

/// Starts etcd on the node from its `command` file. It gets its own session, so it survives the exit of this process
/// and a closed terminal.
///
/// # Errors
/// Fails if the command cannot be read or started. Invalid flags are not detected here.
pub(super) fn spawn(node: &Node) -> Result<Process> {
    let command = read_command(node)?;
    let mut words = command.lines().filter(|word| !word.is_empty());
    let log = File::options().append(true).create(true).open(node.log()).context("cannot open the etcd log")?;
    let program = words.next().with_context(|| format!("{} is empty", node.directory().join("command").display()))?;
    let mut etcd = Command::new(program);
    etcd.args(words).env_clear().envs(environment());
    if node.lab.starts_with(PRIVATE_PREFIX) {
        // An almost idle member would spend much of its CPU time on waking threads, and a drill runs dozens.
        etcd.env("GOMAXPROCS", "1");
    }
    in_lighter_session(etcd.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log));
    let ns = node.namespace()?;
    let child =
        ns.run_with_etc(|| etcd.spawn())?.with_context(|| format!("cannot start {program} on {}", node.name))?;
    Process::new(ProcessId::of_child(&child), &ns)
}

/// Reads the program and its flags, one per line. A stored lab may have only `flags`, for the etcd on the `PATH`.
pub(super) fn read_command(node: &Node) -> Result<String> {
    let read = |file: &Path| fs::read_to_string(file).with_context(|| format!("cannot read {}", file.display()));
    let command = node.directory().join("command");
    let flags = node.directory().join("flags");
    if !command.exists() && flags.exists() {
        return Ok(format!("{}\n{}", find(None)?.display(), read(&flags)?));
    }
    read(&command)
}

/// Returns the node's etcd process if it is running or paused. Ignores other `etcd` processes in the namespace.
///
/// # Errors
/// When the namespace is gone or `/proc` cannot be read.
pub(super) fn running(node: &Node) -> Result<Option<Process>> {
    Ok(processes(node)?.into_iter().next())
}

/// Fails with the last line of its log if the node's etcd has exited.
pub(crate) fn require_running(node: &Node) -> Result<()> {
    running(node)?.map(drop).ok_or_else(|| ended(node))
}

/// The node's etcd, and any wrapper script that has started it without `exec`.
fn processes(node: &Node) -> Result<Vec<Process>> {
    let data = data_flag(node);
    let all = Process::all_in(&node.namespace()?)?;
    Ok(all.into_iter().filter(|process| process.command_line().contains(&data)).collect())
}

/// Restarts a node's etcd with its existing data, and returns its PID. Waits only for the peer port, because etcd
/// serves clients only once it has a quorum.
///
/// # Errors
/// When it runs already, cannot be started, or ends at once.
pub fn start(node: &Node) -> Result<ProcessId> {
    ensure_etcd(node)?;
    if let Some(process) = running(node)? {
        bail!("etcd is already running on {} (pid {})", node.name, process.pid);
    }
    let ns = node.namespace()?;
    let process = spawn(node)?;
    // Reads the kernel's socket list instead of connecting, so that no fault can interfere.
    let listens = || Snapshot::of(&ns).listening_ports().is_ok_and(|ports| ports.contains(&PEER_PORT));
    let is_done = wait_until(START_TIMEOUT, || !process.is_alive() || listens());
    if !process.is_alive() {
        return Err(ended(node));
    }
    ensure!(
        is_done,
        "etcd on {} (pid {}) did not open its peer port within {} s; see {}",
        node.name,
        process.pid,
        START_TIMEOUT.as_secs(),
        node.log().display()
    );
    Ok(process.pid)
}

/// Kills a node's etcd with `SIGKILL`, as a crash would, and waits until it is gone.
///
/// # Errors
/// When it does not run, or cannot be killed.
pub fn kill(node: &Node) -> Result<ProcessId> {
    signal(node, &[Signal::SIGKILL], |process| process.wait_for_end(DYING))
}

/// Sends `SIGTERM` to a node's etcd and waits until it exits. That takes up to 9 s for a leader whose followers do not
/// respond. A paused process is resumed so that it can exit.
///
/// # Errors
/// When it does not run, or has not ended after 30 s.
pub fn stop(node: &Node) -> Result<ProcessId> {
    signal(node, &[Signal::SIGTERM, Signal::SIGCONT], |process| process.wait_for_end(STOP_TIMEOUT))
}

/// Pauses a node's etcd with `SIGSTOP`. Does nothing if it is already paused.
///
/// # Errors
/// When it does not run.
pub fn pause(node: &Node) -> Result<ProcessId> {
    signal(node, &[Signal::SIGSTOP], |process| process.wait_for_stop(true, SIGNAL_TIMEOUT))
}

/// Resumes a node's etcd with `SIGCONT`. Does nothing if it is not paused.
///
/// # Errors
/// When it does not run.
pub fn resume(node: &Node) -> Result<ProcessId> {
    signal(node, &[Signal::SIGCONT], |process| process.wait_for_stop(false, SIGNAL_TIMEOUT))
}

fn signal(node: &Node, signals: &[Signal], wait: impl Fn(&Process) -> Result<()>) -> Result<ProcessId> {
    ensure_etcd(node)?;
    let all = processes(node)?;
    let first = all.first().with_context(|| {
        format!("etcd is not running on {}; start it with `playdead lab start {}/{}`", node.name, node.lab, node.name)
    })?;
    for process in &all {
        for signal in signals {
            process.signal(*signal)?;
        }
    }
    for process in &all {
        wait(process)?;
    }
    Ok(first.pid)
}

fn ensure_etcd(node: &Node) -> Result<()> {
    ensure!(matches!(node.role, Role::Etcd(_)), "node {} does not run etcd; choose an etcd node", node.name);
    Ok(())
}

/// Returns the error for a member that exited by itself, with the last line of its log.
pub(super) fn ended(node: &Node) -> anyhow::Error {
    let line = fs::File::open(node.log()).and_then(|log| last_line(&log)).unwrap_or_default();
    // A private lab's files are gone by the time that the user reads this.
    let log = if node.lab.starts_with(PRIVATE_PREFIX) { "its log".into() } else { node.log().display().to_string() };
    anyhow!("etcd on {} exited; last line of {log}: {}", node.name, line.trim())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_knows_the_others_by_address_and_is_known_to_clients_by_name() {
        let layout = Layout::new("x", 2, false).unwrap();
        let node = Node::of(&layout, Role::Etcd(2));
        let flags = flags(&layout, &node, Some(20));
        for flag in [
            "--name=etcd2",
            "--data-dir=/var/lib/playdead/x/etcd2/data",
            "--initial-cluster=etcd1=http://10.77.0.11:2380,etcd2=http://10.77.0.12:2380",
            "--advertise-client-urls=http://etcd2:2379",
            "--unsafe-no-fsync",
            "--heartbeat-interval=20",
            "--election-timeout=200",
        ] {
            assert!(flags.iter().any(|given| given == flag), "{flag} is missing in {flags:?}");
        }
    }

    #[test]
    fn a_member_of_a_private_lab_is_known_to_clients_by_its_ipv4_address() {
        let layout = Layout::new(&format!("{PRIVATE_PREFIX}1"), 3, false).unwrap();
        let flags = flags(&layout, &Node::of(&layout, Role::Etcd(2)), None);
        assert!(flags.contains(&"--advertise-client-urls=http://10.77.0.12:2379".into()), "{flags:?}");
    }

    #[test]
    fn the_version_is_one_short_word_in_etcds_format() {
        let too_long = format!("etcd Version: {}", "9".repeat(LONGEST_VERSION + 1));
        for (output, version) in [
            ("etcd Version: 3.5.16\nGit SHA: Not provided\nGo Version: go1.24.4\n", Some("3.5.16")),
            ("a wrapper's banner\r\netcd Version: 3.7.0-alpha.0+git\r\n", Some("3.7.0-alpha.0+git")),
            ("", None),
            ("Go Version: go1.24.4\n", None),
            ("etcd Version:\n3.5.16\n", None),
            ("etcd Version: 3.5.16 (/usr/bin/other)\n", None),
            ("etcd Version: \x1b[2J3.5.16\n", None),
            (too_long.as_str(), None),
        ] {
            assert_eq!(parse_version(output).as_deref(), version, "{output:?}");
        }
    }

    #[test]
    fn timers_are_etcds_own_unless_asked() {
        let layout = Layout::new("x", 1, false).unwrap();
        let flags = flags(&layout, &Node::of(&layout, Role::Etcd(1)), None).join(" ");
        assert!(!flags.contains("heartbeat") && !flags.contains("election"), "{flags}");
    }
}
