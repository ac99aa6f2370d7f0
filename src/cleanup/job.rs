//! Runs user-supplied shell commands and ensures that they end with the scenario, even after a crash.

use std::io::Write;
use std::path::Path;
use std::process::{Child, ChildStdin, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use nix::sys::signal::{Signal, killpg};

use super::cancel::CancelToken;
use super::guard::{CleanupAction, Guard, MARKER, Script, StepProcesses};
use super::timeouts::TERM_GRACE_PERIOD;
use super::watchdog::Watchdog;
use crate::cluster::{self};
use crate::error::shell_code;
use crate::id::ProcessId;
use crate::linux::process::autogroup::in_lighter_session;
use crate::linux::process::child::poll_until;
use crate::linux::process::privilege::Privilege;
use crate::linux::process::{environment, peek_exit};
use crate::mask;

/// Timeout for a node's commands, such as `kill` and `start`.
const NODE_COMMAND_TIMEOUT: Duration = Duration::from_secs(30);
/// Bash in the place of `sh`. With `-p` it ignores exported functions and options, and with `xpg_echo` its `echo` expands
/// backslashes, as dash does.
const BASH_AS_SH: [&str; 5] = ["/bin/bash", "--posix", "-p", "-O", "xpg_echo"];

/// The command line of the local shell. dash removes variables such as `app.mode` from the environment, and Bash passes
/// them on. Restoring them with `env` would show their values in the process list.
fn local_shell() -> &'static [&'static str] {
    if environment::has_non_identifier() && Path::new(BASH_AS_SH[0]).exists() { &BASH_AS_SH } else { &["sh"] }
}

impl Script {
    /// Runs the script. Fails unless it exits with 0 within [`NODE_COMMAND_TIMEOUT`].
    pub(crate) fn run(&self, guard: Option<&Guard>, cancel: &CancelToken) -> Result<()> {
        self.run_named(&format!("`{}`", self.command), guard, cancel)
    }

    /// Like [`run`](Self::run), with `name` instead of the command in the error message.
    pub(crate) fn run_named(&self, name: &str, guard: Option<&Guard>, cancel: &CancelToken) -> Result<()> {
        // Stdout is reserved for playdead's result.
        let mut job = Job::start(self, guard, |shell| Ok(shell.stdout(std::io::stderr()).spawn()?))?;
        let reason = match job.wait(NODE_COMMAND_TIMEOUT, cancel)? {
            Some(0) => return Ok(()),
            Some(code) => format!("failed with exit code {code}"),
            None if cancel.is_cancelled() => "was killed because the run was interrupted".into(),
            None => format!("timed out after {} s and was killed", NODE_COMMAND_TIMEOUT.as_secs()),
        };
        bail!("{name} {reason}")
    }
}

/// A command in its own process group. Dropping a running job kills the group.
///
/// The shell is not reaped before the job is dropped, so the kernel cannot give its ID to an unrelated process group.
pub(crate) struct Job {
    child: Child,
    /// Kept open because a remote shell kills the command at EOF.
    _stdin: ChildStdin,
    guard: Option<Guard>,
    /// What the guard does about this job after a crash.
    cleanup: CleanupAction,
    pub(crate) started: Instant,
    /// The shell-style exit code, set only if the command exited by itself.
    pub(crate) exit: Option<u8>,
    exit_noticed: Option<Instant>,
    watchdog: Option<Watchdog>,
}

impl Job {
    /// Starts a command that may leave processes running after the run, such as the `start` command of a node.
    pub(crate) fn start(
        script: &Script,
        guard: Option<&Guard>,
        spawn: impl FnOnce(&mut Command) -> Result<Child>,
    ) -> Result<Self> {
        Self::start_with(script, guard, CleanupAction::End, spawn)
    }

    /// Starts the command of a step. The processes that it leaves running end with the run.
    pub(crate) fn start_step(
        mut script: Script,
        guard: &Guard,
        spawn: impl FnOnce(&mut Command) -> Result<Child>,
    ) -> Result<Self> {
        guard.mark(&mut script)?;
        // The local session of a remote command holds only the `via` program, which may share its connection.
        let cleanup = if script.via.is_some() { CleanupAction::End } else { StepProcesses::end_session };
        Self::start_with(&script, Some(guard), cleanup, spawn)
    }

    /// Starts a shell, registers it with the guard, and only then sends it the command. If this process dies before
    /// that, the shell reads EOF and exits. The shell has no controlling terminal, because it may run as another user.
    fn start_with(
        script: &Script,
        guard: Option<&Guard>,
        cleanup: fn(ProcessId) -> CleanupAction,
        spawn: impl FnOnce(&mut Command) -> Result<Child>,
    ) -> Result<Self> {
        mask::remember_variables(&script.env);
        mask::remember_assignments(&script.command);

        let (mut shell, text) = if let Some(via) = &script.via {
            (via.shell(), cluster::script(&script.command, &script.env))
        } else {
            let words = local_shell();
            let mut shell = Command::new(words[0]);
            shell.args(&words[1..]);
            in_lighter_session(shell.current_dir(&script.directory).env_remove(MARKER).envs(&script.env));
            let command = shlex::try_quote(&script.command).context("the command contains a NUL byte")?;
            (shell, format!("exec {} -c {command} </dev/null\n", words.join(" ")))
        };
        Privilege::of_caller_if(script.as_caller)?.apply(shell.stdin(Stdio::piped()));
        let mut child = spawn(&mut shell).context("cannot run sh")?;
        let mut stdin = child.stdin.take().context("cannot open the command's stdin")?;
        let guard = guard.cloned();
        let cleanup = cleanup(ProcessId::of_child(&child));
        let started = Instant::now();
        if let Some(guard) = &guard {
            guard.add(cleanup.clone())?;
        }
        // If the shell was killed meanwhile, waiting for it reports that.
        let _ = stdin.write_all(text.as_bytes());
        Ok(Self { child, _stdin: stdin, guard, cleanup, started, exit: None, exit_noticed: None, watchdog: None })
    }

    /// The ID of a local command's session, which its shell leads.
    pub(crate) fn session(&self) -> ProcessId {
        ProcessId::of_child(&self.child)
    }

    /// Kills the job once it has run for `timeout`, even if nothing waits for it.
    pub(crate) fn kill_after(&mut self, timeout: Duration) -> Result<()> {
        self.watchdog = Some(Watchdog::start(&self.child, self.started + timeout)?);
        Ok(())
    }

    /// Checks without blocking whether the command has exited or has been killed by [`kill_after`](Self::kill_after).
    pub(crate) fn has_ended(&mut self) -> Result<bool> {
        if self.exit_noticed.is_none()
            && let Some(status) = peek_exit(&self.child)?
        {
            let killed_at = self.watchdog.take().and_then(Watchdog::stop);
            self.exit = if killed_at.is_some() { None } else { Some(shell_code(status)) };
            self.exit_noticed = killed_at.or_else(|| Some(Instant::now()));
        }
        Ok(self.exit_noticed.is_some())
    }

    /// Whether [`has_ended`](Self::has_ended) has found the job killed by [`kill_after`](Self::kill_after).
    pub(crate) fn has_timed_out(&self) -> bool {
        self.exit_noticed.is_some() && self.exit.is_none()
    }

    /// Time from the start until the exit was noticed, or until now.
    pub(crate) fn run_time(&self) -> Duration {
        self.exit_noticed.unwrap_or_else(Instant::now) - self.started
    }

    /// Waits for the exit code. Kills the job and returns `None` on cancellation, or once it has run for `timeout`.
    pub(crate) fn wait(&mut self, timeout: Duration, cancel: &CancelToken) -> Result<Option<u8>> {
        poll_until(self.started + timeout, || cancel.is_cancelled() || !matches!(self.has_ended(), Ok(false)));
        if !self.has_ended()? {
            self.signal_and_wait(Signal::SIGKILL)?;
        }
        Ok(self.exit)
    }

    /// Sends SIGTERM to the process group, then SIGKILL after at most [`TERM_GRACE_PERIOD`].
    pub(crate) fn end(&mut self) -> Result<()> {
        self.signal_and_wait(Signal::SIGTERM)?;
        // The command's children may still be running.
        self.signal_and_wait(Signal::SIGKILL)
    }

    /// Signals the process group, and waits at most [`TERM_GRACE_PERIOD`] for the shell to exit.
    fn signal_and_wait(&self, signal: Signal) -> Result<()> {
        let _ = killpg(self.session().into(), signal);
        poll_until(Instant::now() + TERM_GRACE_PERIOD, || !self.is_running());
        Ok(peek_exit(&self.child).map(drop)?)
    }

    fn is_running(&self) -> bool {
        matches!(peek_exit(&self.child), Ok(None))
    }
}

impl Drop for Job {
    fn drop(&mut self) {
        self.watchdog.take().map(Watchdog::stop);
        if self.is_running() {
            let _ = self.signal_and_wait(Signal::SIGKILL);
        }
        if let (Some(guard), CleanupAction::EndSteps(_)) = (&self.guard, &self.cleanup) {
            guard.reap_when_session_is_empty(self.session());
        } else {
            let _ = self.guard.as_ref().map(|guard| guard.done(&self.cleanup));
            let _ = self.child.wait();
        }
    }
}
