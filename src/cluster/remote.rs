//! The client side of a `playdead session`, on another host or in another namespace of this one.

use std::io::{BufRead, BufReader, Read, Write};
use std::process::{Child, ChildStdin, Command, ExitStatus, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context, Error, Result, anyhow, bail};
use serde::Serialize;
use serde::de::{DeserializeOwned, IgnoredAny};

use super::capability::{self, Capabilities, Capability};
use super::kube::Route;
use super::node::{Location, Node};
use super::protocol::{Hello, PROTOCOL, Reply, Request};
use super::via::Via;
use crate::error::{Missing, Usage, is_of, last_line};
use crate::inject::Selector;
use crate::linux::child::{kill_group, poll_until, spawn_for_life, wait};
use crate::linux::privilege::in_own_session;
use crate::linux::thread::start;

/// Time limit for the login and the first reply.
pub(crate) const LOGIN_TIMEOUT: Duration = Duration::from_secs(30);
/// Time limit for a reply that needs no work.
pub(crate) const REPLY_TIMEOUT: Duration = Duration::from_secs(5);
/// How long an ending session may take to exit, and to close its stderr.
const EXIT_TIMEOUT: Duration = Duration::from_millis(200);
const MAX_STDERR_BYTES: usize = 1 << 16;
const MAX_REPLY_BYTES: u64 = 1 << 26;
/// Limit for output that is not a reply, such as a login banner.
const MAX_NOISE_BYTES: usize = 1 << 20;

/// An open session. Dropping it ends the session, but not its faults with a lease.
pub(crate) struct RemoteSession {
    pub(crate) node: Node,
    child: Child,
    stdin: Option<ChildStdin>,
    replies: Receiver<Vec<u8>>,
    /// The number of requests whose replies have not been read.
    unanswered: usize,
    stderr: Arc<Mutex<Vec<u8>>>,
    /// Queried when a request first needs one.
    capabilities: Option<Capabilities>,
}

impl RemoteSession {
    /// Starts the session without waiting for it.
    pub(crate) fn start(node: &Node) -> Result<Self> {
        let mut command = command(node)?;
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let program = command.get_program().to_string_lossy().into_owned();
        log::debug!("{}: starting a session with {program}", node.name);
        let mut child = spawn_for_life(command).with_context(|| format!("cannot run {program}"))?;
        let stdout = child.stdout.take().context("cannot open the session's stdout")?;
        let (send, replies) = channel();
        start(move || read_replies(BufReader::new(stdout), &send))?;
        let stderr = collect(child.stderr.take().context("cannot open the session's stderr")?)?;
        Ok(Self {
            node: node.clone(),
            stdin: child.stdin.take(),
            child,
            replies,
            unanswered: 0,
            stderr,
            capabilities: None,
        })
    }

    /// Starts a session for the requests in docs/session.md, which do not depend on the protocol number.
    pub(crate) fn open_public(node: &Node, timeout: Duration) -> Result<Self> {
        let mut session = Self::start(node)?;
        session.call::<IgnoredAny>(&Request::Hello { name: node.name.clone() }, timeout)?;
        Ok(session)
    }

    /// Starts the session and checks its protocol number.
    pub(crate) fn open(node: &Node, timeout: Duration) -> Result<(Self, Hello)> {
        let mut session = Self::start(node)?;
        let hello: Hello = session.call(&Request::Hello { name: node.name.clone() }, timeout)?;
        if hello.protocol != PROTOCOL {
            let (own, Hello { version, protocol, .. }) = (env!("CARGO_PKG_VERSION"), hello);
            bail!(Missing(format!(
                "remote playdead {version} uses protocol {protocol}, but playdead {own} uses protocol {PROTOCOL}; \
                 install the same version on both hosts"
            )));
        }
        Ok((session, hello))
    }

    /// Like [`call`](Self::call), but fails first if the host lacks a capability that the request needs.
    pub(crate) fn request<T: DeserializeOwned>(&mut self, request: &Request, timeout: Duration) -> Result<T> {
        if let Some(capability) = capability::needed_for(request) {
            self.require(capability, timeout)?;
        }
        self.call(request, timeout)
    }

    /// Fails with [`Missing`] if the host lacks the capability.
    pub(crate) fn require(&mut self, capability: Capability, timeout: Duration) -> Result<()> {
        if !self.capabilities(timeout)?.has(capability) {
            let (feature, own) = (capability.feature(), env!("CARGO_PKG_VERSION"));
            bail!(Missing(format!("remote playdead is too old for {feature}; install {own} or later on that host")));
        }
        Ok(())
    }

    fn capabilities(&mut self, timeout: Duration) -> Result<&Capabilities> {
        let capabilities = match self.capabilities.take().map_or_else(|| self.call(&Request::Capabilities, timeout), Ok)
        {
            Err(error) if is_of::<Usage>(&error) => Capabilities::default(),
            reply => reply?,
        };
        Ok(self.capabilities.insert(capabilities))
    }

    /// Only for requests that every release with protocol 5 understands.
    pub(crate) fn call<T: DeserializeOwned>(&mut self, request: &impl Serialize, timeout: Duration) -> Result<T> {
        self.send(request)?;
        self.receive(timeout)?.with_context(|| format!("no response within {} s", timeout.as_secs()))
    }

    pub(crate) fn send(&mut self, request: &impl Serialize) -> Result<()> {
        let line = serde_json::to_string(request)? + "\n";
        let sent = self.stdin.as_mut().map(|stdin| stdin.write_all(line.as_bytes()).and_then(|()| stdin.flush()));
        self.unanswered += 1;
        if matches!(sent, Some(Ok(()))) { Ok(()) } else { Err(self.exit_error()) }
    }

    /// Returns the reply to the last request, or `None` on timeout. Skips late replies to earlier requests.
    pub(crate) fn receive<T: DeserializeOwned>(&mut self, timeout: Duration) -> Result<Option<T>> {
        let (deadline, mut line) = (Instant::now() + timeout, Vec::new());
        while self.unanswered > 0 {
            line = match self.replies.recv_timeout(deadline.saturating_duration_since(Instant::now())) {
                Ok(line) => line,
                Err(RecvTimeoutError::Timeout) => return Ok(None),
                Err(RecvTimeoutError::Disconnected) => return Err(self.exit_error()),
            };
            self.unanswered -= 1;
        }
        let reply: Reply<T> = serde_json::from_slice(&line).context("invalid reply from the session")?;
        reply.into_result().map(Some)
    }

    /// Whether the last request timed out or the session has ended.
    pub(crate) fn is_unresponsive(&mut self) -> bool {
        self.unanswered > 0 || !matches!(self.child.try_wait(), Ok(None))
    }

    fn exit_error(&mut self) -> Error {
        let Ok(Some(status)) = wait(&mut self.child, Instant::now() + REPLY_TIMEOUT) else {
            return anyhow!("the remote command did not respond as a playdead session; check `via`");
        };
        poll_until(Instant::now() + EXIT_TIMEOUT, || Arc::strong_count(&self.stderr) == 1);
        let stderr = self.stderr.lock().unwrap_or_else(PoisonError::into_inner);
        explain_exit(&self.node, status, &String::from_utf8_lossy(&stderr))
    }
}

impl Drop for RemoteSession {
    /// The session exits at EOF, but an `ssh` whose connection is cut does not.
    fn drop(&mut self) {
        self.stdin = None;
        let _ = wait(&mut self.child, Instant::now() + EXIT_TIMEOUT);
        kill_group(&mut self.child);
    }
}

/// Drains the pipe on a thread, and keeps the start of its contents.
fn collect(mut pipe: impl Read + Send + 'static) -> Result<Arc<Mutex<Vec<u8>>>> {
    let collected = Arc::new(Mutex::new(Vec::new()));
    let shared = Arc::clone(&collected);
    start(move || {
        let mut buffer = [0; 4096];
        while let Ok(length @ 1..) = pipe.read(&mut buffer) {
            let mut bytes = shared.lock().unwrap_or_else(PoisonError::into_inner);
            let free = MAX_STDERR_BYTES - bytes.len();
            bytes.extend_from_slice(&buffer[..length.min(free)]);
        }
    })?;
    Ok(collected)
}

fn read_replies(mut stdout: impl BufRead, send: &Sender<Vec<u8>>) {
    let mut noise = 0;
    while noise < MAX_NOISE_BYTES {
        let mut line = Vec::new();
        let read = (&mut stdout).take(MAX_REPLY_BYTES).read_until(b'\n', &mut line);
        let is_reply = serde_json::from_slice::<Reply<IgnoredAny>>(&line).is_ok();
        match read {
            Ok(1..) if is_reply && send.send(line).is_ok() => {}
            Ok(length @ 1..) if !is_reply => noise += length,
            _ => return,
        }
    }
}

fn command(node: &Node) -> Result<Command> {
    let remote = |via: &Via, option: Option<&str>| {
        via.require_ssh_config()?;
        let mut command = via.command(&["playdead", "session"]);
        node.privilege()?.apply(command.args(option));
        Ok(command)
    };
    let option = match node.require_location()? {
        Location::Via(via) => {
            let Some(pod) = &node.pod else { return remote(via, None) };
            let option = format!("--pod={}", pod.qualified_name());
            match pod.route()? {
                Route::Agent(agent) => return remote(&agent, Some(&option)),
                Route::ThisHost => Some(option),
            }
        }
        Location::Lab(name) => Some(format!("--node={name}")),
        Location::Local(Selector::Here) => None,
        Location::Local(Selector::NetNs(name)) => Some(format!("--netns={name}")),
        Location::Local(Selector::Pid(pid)) => Some(format!("--pid={pid}")),
        Location::Local(Selector::Container(name)) => Some(format!("--container={name}")),
        Location::Local(Selector::Pod(name)) => Some(format!("--pod={name}")),
    };
    let mut command = Command::new(std::env::current_exe().context("cannot find the playdead executable")?);
    // Ctrl-C must not end the session that is needed to heal.
    in_own_session(command.arg("session").args(option));
    Ok(command)
}

fn explain_exit(node: &Node, status: ExitStatus, stderr: &str) -> Error {
    let via = node.via().filter(|_| node.pod.is_none()).map(|via| format!("{via}: ")).unwrap_or_default();
    // `kubectl exec` appends a line with the exit code.
    let stderr = stderr.rsplit_once("command terminated with exit code").map_or(stderr, |(earlier, _)| earlier);
    let message = last_line(stderr).trim_start_matches("playdead: ");
    let message = if message.is_empty() { "no error message" } else { message };
    match status.code() {
        Some(127) => Missing(format!("{via}playdead not found on the remote host; install it there")).into(),
        Some(4) => Missing(format!("{via}{message}")).into(),
        Some(2) => {
            let own = env!("CARGO_PKG_VERSION");
            Missing(format!("{via}remote playdead does not support `session` ({message}); install {own}")).into()
        }
        Some(0) => anyhow!("{via}connection lost"),
        _ => anyhow!("{via}{message} ({status})"),
    }
}
