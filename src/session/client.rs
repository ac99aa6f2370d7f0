//! The client side of a `playdead session`, whether it runs on another host, in another namespace or under sudo.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::process::{Child, ChildStderr, ChildStdin, Command, ExitStatus, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::{Context, Error, Result, anyhow};
use serde::Serialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::Value;

use super::engines::EngineCall;
use super::protocol::{Notice, Reply, Request};
use super::version::Version;
use crate::id::ProcessId;
use crate::linux::process::child::{kill_group, poll_until, spawn_for_life, wait};
use crate::linux::thread::{lock, start};
use crate::strict;

/// Time limit for a reply that needs no work.
pub(crate) const REPLY_TIMEOUT: Duration = Duration::from_secs(5);
/// How long an ending session may take to exit, and to close its stderr.
const EXIT_TIMEOUT: Duration = Duration::from_millis(200);
const MAX_STDERR_BYTES: usize = 1 << 16;
const MAX_UNREAD_REPLIES: usize = 8;
const MAX_REPLY_BYTES: u64 = 1 << 26;
/// Limit for output that is not a reply, such as a login banner.
const MAX_NOISE_BYTES: usize = 1 << 20;
const INVALID_REPLY: &str = "invalid reply from the session";

/// Turns the exit status and stderr of a session into an error.
type ExplainExit = Box<dyn Fn(ExitStatus, &str) -> Error + Send>;
type Input = Arc<Mutex<Option<ChildStdin>>>;

/// An open session. Dropping it ends the session, but not its faults with a lease.
pub(crate) struct Client {
    child: Child,
    /// Whether this is the root session of this host, which cannot be killed.
    is_root: bool,
    explain_exit: ExplainExit,
    stdin: Input,
    replies: Receiver<Vec<u8>>,
    /// The number of requests whose replies have not been read.
    unanswered: usize,
    stderr: Arc<Mutex<Vec<u8>>>,
}

impl Client {
    /// Starts a session that can only reply, and so cannot make this process run anything.
    pub(crate) fn start(
        mut command: Command,
        explain_exit: impl Fn(ExitStatus, &str) -> Error + Send + 'static,
    ) -> Result<Self> {
        let program = prepare(&mut command).get_program().to_string_lossy().into_owned();
        let child = spawn_for_life(command).with_context(|| format!("cannot run {program}"))?;
        Self::new(child, None, Box::new(explain_exit))
    }

    /// Starts the root session of this host. This process runs the container engines for it and prints its stderr.
    pub(super) fn start_root(mut sudo: Command, on_notice: impl Fn(Notice) + Send + 'static) -> Result<Self> {
        // If any stream were the terminal, sudo could change its modes while COMMAND uses it.
        let child = prepare(&mut sudo).spawn().context("cannot run sudo")?;
        let explain_exit =
            |_, _: &str| anyhow!("`sudo playdead session` exited unexpectedly; its held faults have ended");
        Self::new(child, Some(Box::new(on_notice)), Box::new(explain_exit))
    }

    fn new(mut child: Child, on_notice: Option<Box<dyn Fn(Notice) + Send>>, explain_exit: ExplainExit) -> Result<Self> {
        let (stdout, stderr) = child.stdout.take().zip(child.stderr.take()).context("the session has no pipes")?;
        let is_root = on_notice.is_some();
        let stdin = Arc::new(Mutex::new(child.stdin.take()));
        let (send, replies) = sync_channel(MAX_UNREAD_REPLIES);
        let answers = Arc::clone(&stdin);
        start(move || {
            read_replies(BufReader::new(stdout), send, |line| {
                on_notice.as_ref().is_some_and(|on_notice| serve_root(line, &answers, on_notice))
            });
            on_notice.inspect(|on_notice| on_notice(Notice::Closed));
        })?;
        let stderr = drain_stderr(stderr, is_root)?;
        Ok(Self { child, is_root, explain_exit, stdin, replies, unanswered: 0, stderr })
    }

    /// The first request of every session. Fails unless the other end has this version.
    pub(crate) fn greet(&mut self, timeout: Duration) -> Result<()> {
        let version: Version = self.call(&Request::Capabilities, timeout)?;
        version.require_own(if self.is_root { "sudo" } else { "the remote host" })
    }

    pub(crate) fn call<T: DeserializeOwned>(&mut self, request: &impl Serialize, timeout: Duration) -> Result<T> {
        self.send(request)?;
        self.receive(timeout)?.with_context(|| format!("no response within {} s", timeout.as_secs()))
    }

    pub(crate) fn send(&mut self, request: &impl Serialize) -> Result<()> {
        self.unanswered += 1;
        write_line(&self.stdin, request).map_err(|_| self.exit_error())
    }

    /// Returns the reply to the last request, or `None` on timeout. Skips late replies to earlier requests.
    pub(crate) fn receive<T: DeserializeOwned>(&mut self, timeout: Duration) -> Result<Option<T>> {
        self.receive_value(timeout)?.map(|reply| serde_json::from_value(reply).context(INVALID_REPLY)).transpose()
    }

    fn receive_value(&mut self, timeout: Duration) -> Result<Option<Value>> {
        let start = Instant::now();
        let mut line = Vec::new();
        while self.unanswered > 0 {
            line = match self.replies.recv_timeout(timeout.saturating_sub(start.elapsed())) {
                Ok(line) => line,
                Err(RecvTimeoutError::Timeout) => return Ok(None),
                Err(RecvTimeoutError::Disconnected) => return Err(self.exit_error()),
            };
            self.unanswered -= 1;
        }
        let reply: Reply<Value> = serde_json::from_slice(&line).context(INVALID_REPLY)?;
        reply.into_result().map(Some)
    }

    /// The local process that runs the session or carries it, such as `ssh`.
    pub(crate) fn pid(&self) -> ProcessId {
        ProcessId::of_child(&self.child)
    }

    /// Whether the last request timed out or the session has ended.
    pub(crate) fn is_unresponsive(&mut self) -> bool {
        self.unanswered > 0 || !matches!(self.child.try_wait(), Ok(None))
    }

    /// Ends the session's input and waits for its exit. Also returns the replies that it has sent meanwhile.
    pub(super) fn close<T: DeserializeOwned>(&mut self) -> Result<(ExitStatus, Vec<Reply<T>>)> {
        *lock(&self.stdin) = None;
        let replies = self.replies.iter().filter_map(|line| serde_json::from_slice(&line).ok()).collect();
        let status = self.child.wait().context("cannot wait for the session")?;
        self.await_stderr();
        Ok((status, replies))
    }

    fn await_stderr(&self) {
        poll_until(Instant::now() + EXIT_TIMEOUT, || Arc::strong_count(&self.stderr) == 1);
    }

    fn exit_error(&mut self) -> Error {
        let Ok(Some(status)) = wait(&mut self.child, Instant::now() + REPLY_TIMEOUT) else {
            let advice = if self.is_root { "" } else { "; check `via`" };
            return anyhow!("the command did not respond as a playdead session{advice}");
        };
        self.await_stderr();
        (self.explain_exit)(status, &String::from_utf8_lossy(&lock(&self.stderr)))
    }
}

impl Drop for Client {
    /// The session exits at EOF, but an `ssh` whose connection is cut does not.
    fn drop(&mut self) {
        if self.is_root {
            let _ = self.close::<IgnoredAny>();
            return;
        }
        *lock(&self.stdin) = None;
        let _ = wait(&mut self.child, Instant::now() + EXIT_TIMEOUT);
        kill_group(&mut self.child);
    }
}

fn prepare(command: &mut Command) -> &mut Command {
    // `heal` goes on despite a mistyped value, but a session that inherited it would refuse to start.
    if strict::read_variable().is_err() {
        command.env_remove(strict::VARIABLE);
    }
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped())
}

fn write_line(stdin: &Input, message: &impl Serialize) -> Result<()> {
    let line = serde_json::to_string(message)? + "\n";
    Ok(lock(stdin).as_mut().context("the session is closed")?.write_all(line.as_bytes())?)
}

/// Handles a line of the root session that is not a reply. Returns false if it is only noise.
fn serve_root(line: &[u8], stdin: &Input, on_notice: &dyn Fn(Notice)) -> bool {
    if let Ok(call) = serde_json::from_slice::<EngineCall>(line) {
        // If the session has exited, the missing reply reports that.
        let _ = write_line(stdin, &call.run());
        return true;
    }
    serde_json::from_slice(line).map(on_notice).is_ok()
}

/// Reads the pipe on a thread. Keeps the start of its contents, or with `prints` copies them to stderr.
fn drain_stderr(mut pipe: ChildStderr, prints: bool) -> Result<Arc<Mutex<Vec<u8>>>> {
    let collected = Arc::new(Mutex::new(Vec::new()));
    let shared = Arc::clone(&collected);
    start(move || {
        let mut buffer = [0; 4096];
        while let Ok(length @ 1..) = pipe.read(&mut buffer) {
            if prints {
                let _ = io::stderr().write_all(&buffer[..length]);
                continue;
            }
            let mut bytes = lock(&shared);
            let free = MAX_STDERR_BYTES - bytes.len();
            bytes.extend_from_slice(&buffer[..length.min(free)]);
        }
    })?;
    Ok(collected)
}

#[expect(clippy::needless_pass_by_value, reason = "dropping the sender reports the end of the session")]
fn read_replies(mut stdout: impl BufRead, send: SyncSender<Vec<u8>>, handle_other: impl Fn(&[u8]) -> bool) {
    let mut noise = 0;
    while noise < MAX_NOISE_BYTES {
        let mut line = Vec::new();
        let Ok(length @ 1..) = (&mut stdout).take(MAX_REPLY_BYTES).read_until(b'\n', &mut line) else { return };
        if serde_json::from_slice::<Reply<IgnoredAny>>(&line).is_ok() {
            if send.send(line).is_err() {
                return;
            }
        } else if !handle_other(&line) {
            noise += length;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::channel;

    use super::*;

    const GENEROUS: Duration = Duration::from_secs(60);

    fn shell(script: &str) -> Command {
        let mut shell = Command::new("sh");
        shell.args(["-c", script]);
        shell
    }

    fn session(script: &str) -> Client {
        Client::start(shell(script), |status, stderr| anyhow!("{status}: {stderr}")).unwrap()
    }

    #[test]
    fn a_login_banner_is_not_a_reply() {
        let mut client = session(r#"echo Welcome; echo '{"motd": 1}'; read -r line; echo "{\"ok\": $line}""#);
        let echoed: Value = client.call(&Request::Clock, GENEROUS).unwrap();
        assert_eq!(echoed, serde_json::json!({"do": "clock"}));
    }

    #[test]
    fn a_late_reply_is_not_taken_for_the_next_one() {
        let mut client = session(r#"read -r _; read -r _; echo '{"ok": 1}'; echo '{"ok": 2}'; read -r _"#);
        let error = client.call::<u8>(&Request::Clock, Duration::ZERO).unwrap_err();
        assert_eq!(error.to_string(), "no response within 0 s");
        assert!(client.is_unresponsive());

        assert_eq!(client.call::<u8>(&Request::Clock, GENEROUS).unwrap(), 2);
        assert!(!client.is_unresponsive());
    }

    #[test]
    fn an_exit_is_explained_with_its_status() {
        let error = session("read -r _; exit 4").call::<u8>(&Request::Clock, GENEROUS).unwrap_err();
        assert_eq!(error.to_string(), "exit status: 4: ");
    }

    #[test]
    fn endless_noise_ends_the_session() {
        let (send, replies) = sync_channel(1);
        let output = "noise\n".repeat(MAX_NOISE_BYTES / 6 + 1) + "{\"ok\": 1}\n";
        read_replies(output.as_bytes(), send, |_| false);
        assert!(replies.recv().is_err());
    }

    /// Asks for an engine call, and replies with the next line that it receives.
    const ASKS_FOR_ENGINE: &str = r#"read -r _; echo '{"engine": "echo", "arguments": ["ran"]}'
        echo '{"notice": "woken"}'; read -r line; printf '{"ok": %s}\n' "$line""#;

    #[test]
    fn the_root_session_gets_its_engine_calls_and_notices_handled() {
        let (send, notices) = channel();
        let on_notice = move |notice| send.send(notice).unwrap();
        let mut client = Client::start_root(shell(ASKS_FOR_ENGINE), on_notice).unwrap();
        let answer: Value = client.call(&Request::Clock, GENEROUS).unwrap();
        assert_eq!(answer["exited"]["stdout"], "ran\n");

        let notices: Vec<_> = notices.iter().collect();
        assert!(matches!(notices[..], [Notice::Woken, Notice::Closed]), "{notices:?}");
    }

    #[test]
    fn a_remote_session_cannot_make_this_process_run_anything() {
        let mut client = session(ASKS_FOR_ENGINE);
        client.send(&Request::Clock).unwrap();
        assert_eq!(client.receive::<Value>(Duration::from_millis(500)).unwrap(), None);

        // The script still waits for a line, so it has received no answer.
        write_line(&client.stdin, &"no answer").unwrap();
        assert_eq!(client.receive::<String>(GENEROUS).unwrap().unwrap(), "no answer");
    }
}
