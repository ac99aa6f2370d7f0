//! Lets `sudo playdead session` hold a fault, so that COMMAND can run in the caller's own environment.

use std::io::{self, BufRead, BufReader, Write};
use std::process::{Child, ChildStdout, Command, ExitStatus, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;

use anyhow::{Context, Error, Result, anyhow, bail};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::injection::{Announcement, Ending, Injection, Subject};
use crate::cli::hold::Signals;
use crate::cli::sudo;
use crate::cluster::protocol::{Reply, Request};
use crate::cluster::{Access, Capabilities, Cluster, EtcdCluster, ExportedCluster, Role};
use crate::error::{Missing, Usage, is_of};
use crate::fault::{Host, PeerSpec, Sides};
use crate::linux::container::EngineEnvironment;
use crate::linux::thread::start;
use crate::ops;

/// The session request that injects the fault. The reply is an [`Announcement`].
#[derive(Serialize, Deserialize)]
#[serde(tag = "do", rename = "hold")]
pub(crate) struct HoldRequest {
    pub(crate) injection: Injection,
    pub(crate) cluster: ExportedCluster,
    /// For `etcd://` peers.
    #[serde(default)]
    pub(crate) access: Access,
    pub(crate) engines: EngineEnvironment,
    pub(crate) verbose: bool,
    /// The session first only validates the fault and replies with null. It injects when the next line arrives.
    #[serde(default)]
    pub(crate) is_deferred: bool,
}

/// The last request. The reply is an [`Ending`], which the session also sends if a signal ends it.
#[derive(Serialize, Deserialize)]
#[serde(tag = "do", rename_all = "kebab-case")]
pub(crate) enum ReleaseRequest {
    Release,
    RollBack { cause: String },
}

impl HoldRequest {
    /// Does what a session must not do: logs in to peers on other hosts, and reads certificates.
    fn new(mut injection: Injection, cluster: &Cluster, is_deferred: bool) -> Result<Self> {
        let (mut exported, mut access) = (ExportedCluster::new(cluster), Access::default());
        match &mut injection.subject {
            Subject::Fault { request, places, seed, .. } => {
                if !ops::roles(cluster, request, places).is_empty() {
                    exported.load_access()?;
                    // The session cannot query remote members.
                    if cluster.has_remote_nodes() {
                        (*request, _) = ops::resolve_subjects(cluster, request, &[], *seed)?;
                    }
                }
                if request.peers.iter().any(|peer| peer.name().is_some()) {
                    resolve_remote_peers(Arc::make_mut(&mut request.peers), cluster)?;
                }
                resolve_remote_peers(&mut request.except, cluster)?;
                if request.is_live() {
                    access = EtcdCluster::access()?;
                }
            }
            Subject::Partition(request) if needs_health_check(&request.sides) => exported.load_access()?,
            Subject::Partition(_) => {}
        }
        let verbose = log::log_enabled!(log::Level::Debug);
        Ok(Self { injection, cluster: exported, access, engines: EngineEnvironment::current(), verbose, is_deferred })
    }
}

fn resolve_remote_peers(peers: &mut Vec<PeerSpec>, cluster: &Cluster) -> Result<()> {
    *peers = cluster.expand_peers(peers)?;
    let mut remote = peers.clone();
    remote.retain(|peer| matches!(&peer.host, Host::Name(name) if cluster.is_remote_node(name)));
    let resolved = cluster.substitute_nodes(&remote, &[])?;
    for (peer, resolved) in peers.iter_mut().filter(|peer| remote.contains(peer)).zip(resolved) {
        *peer = resolved;
    }
    Ok(())
}

fn needs_health_check(sides: &Sides) -> bool {
    match sides {
        Sides::Groups(_) => false,
        Sides::Isolate(name) => Role::parse(name).is_some(),
        Sides::Split(_) => true,
    }
}

/// A root session that has received a [`HoldRequest`].
pub(super) struct HoldSession {
    session: RootSession,
    replies: BufReader<ChildStdout>,
    is_deferred: bool,
}

impl HoldSession {
    /// If `is_deferred`, returns once the fault is validated, and nothing changes until [`inject`](Self::inject).
    pub(super) fn start(injection: Injection, cluster: &Cluster, is_deferred: bool) -> Result<Self> {
        let request = HoldRequest::new(injection, cluster, is_deferred)?;
        let (mut session, mut replies) = RootSession::start()?;
        session.send(&request)?;
        if is_deferred {
            receive::<()>(&mut replies)?;
        }
        Ok(Self { session, replies, is_deferred })
    }

    pub(super) fn inject(self) -> Result<(Delegated, Announcement, Signals)> {
        let Self { mut session, mut replies, is_deferred } = self;
        if is_deferred {
            session.send(&json!({}))?;
        }
        let announcement = receive(&mut replies)?;

        let (signals, is_released) = (Signals::catch()?, Arc::new(AtomicBool::new(false)));
        let is_expected = Arc::clone(&is_released);
        let ending = start(move || {
            let ending = receive(&mut replies);
            // `playdead heal` signals the session. COMMAND must be stopped as if this process had received that signal.
            if !is_expected.load(Ordering::SeqCst) {
                kill(Pid::this(), Signal::SIGTERM)?;
            }
            ending
        })?;
        Ok((Delegated { session, is_released, ending }, announcement, signals))
    }
}

/// A fault that a root session holds for this process. It ends when either process does.
pub(super) struct Delegated {
    session: RootSession,
    is_released: Arc<AtomicBool>,
    ending: JoinHandle<Result<Ending>>,
}

impl Delegated {
    pub(super) fn heal(self) -> Result<Ending> {
        self.release(&ReleaseRequest::Release)
    }

    pub(super) fn roll_back(self, cause: Error) -> Error {
        self.release(&ReleaseRequest::RollBack { cause: format!("{cause:#}") }).err().unwrap_or(cause)
    }

    fn release(mut self, request: &ReleaseRequest) -> Result<Ending> {
        self.is_released.store(true, Ordering::SeqCst);
        // If the session has exited, the reader reports why.
        let _ = self.session.send(request);
        self.ending.join().map_err(|_| anyhow!("internal error: the session reader panicked"))?
    }
}

/// The fields of [`HoldRequest`] may differ between versions.
fn check_version(reply: Result<Capabilities>) -> Result<()> {
    let own = env!("CARGO_PKG_VERSION");
    let version = match reply {
        // Only 0.1.0 rejects the request.
        Err(error) if is_of::<Usage>(&error) => "0.1.0".into(),
        reply => reply?.version,
    };
    if version != own {
        bail!(Missing(format!("sudo runs a different version of playdead ({version}); install {own} in its place")));
    }
    Ok(())
}

pub(in crate::cli) struct RootSession {
    sudo: Child,
    stderr_relay: Option<JoinHandle<()>>,
}

impl RootSession {
    /// Fails if sudo runs another version of playdead.
    pub(in crate::cli) fn start() -> Result<(Self, BufReader<ChildStdout>)> {
        let command = sudo::session_with_prompt().context("writing nftables rules needs root or CAP_NET_ADMIN")?;
        let (mut session, mut replies) = Self::spawn(command)?;
        session.send(&Request::Capabilities)?;
        check_version(receive(&mut replies))?;
        Ok((session, replies))
    }

    pub(in crate::cli) fn spawn(mut command: Command) -> Result<(Self, BufReader<ChildStdout>)> {
        // If any stream were the terminal, sudo could change its modes while COMMAND uses it.
        sudo::in_background(&mut command).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut sudo = command.spawn().context("cannot run sudo")?;
        let (stdout, stderr) = sudo.stdout.take().zip(sudo.stderr.take()).context("sudo has no pipes")?;
        let stderr_relay = Some(start(move || relay_to_stderr(stderr))?);
        Ok((Self { sudo, stderr_relay }, BufReader::new(stdout)))
    }

    /// Ends the session's input, and waits until it has exited.
    pub(in crate::cli) fn close(mut self) -> Result<ExitStatus> {
        self.sudo.wait().context("cannot wait for sudo")
    }

    pub(in crate::cli) fn send(&mut self, request: &impl Serialize) -> Result<()> {
        let line = serde_json::to_string(request)? + "\n";
        let stdin = self.sudo.stdin.as_mut().context("sudo has no pipes")?;
        stdin.write_all(line.as_bytes()).context("cannot write to `sudo playdead session`")
    }
}

impl Drop for RootSession {
    /// `wait` closes the session's stdin, which ends it.
    fn drop(&mut self) {
        let _ = self.sudo.wait();
        let _ = self.stderr_relay.take().map(JoinHandle::join);
    }
}

fn relay_to_stderr(pipe: impl io::Read) {
    for line in BufReader::new(pipe).lines().map_while(Result::ok) {
        let _ = writeln!(io::stderr(), "{line}");
    }
}

pub(in crate::cli) fn receive<T: DeserializeOwned>(replies: &mut impl BufRead) -> Result<T> {
    // PAM modules may print to stdout before the session starts.
    let line = replies.lines().map_while(Result::ok).find(|line| line.starts_with('{'));
    let line = line.context("`sudo playdead session` exited unexpectedly; the fault is not active")?;
    serde_json::from_str::<Reply<T>>(&line).context("invalid reply from `sudo playdead session`")?.into_result()
}
