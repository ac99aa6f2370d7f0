//! Commands that people wrote for a shell. Each ends with the scenario, however that ends.

use std::fs::File;
use std::io::{Read, Seek, SeekFrom, Write};
use std::process::{Child, ChildStdin, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;

use super::cancel::CancelToken;
use super::guard::{CleanupAction, Guard, Script};
use crate::cluster::{self};
use crate::error::shell_code;
use crate::linux::child::{kill_group, poll_until, wait};
use crate::linux::privilege::{Privilege, in_own_session};

/// How long a command may take that does something to a node.
const LIMIT: Duration = Duration::from_secs(30);
/// How long a command may take to end when it is asked to.
const LEAVING: Duration = Duration::from_secs(2);

impl Script {
    /// Runs it for at most 30 s.
    pub(super) fn run(&self, guard: Option<&Guard>, cancel: &CancelToken) -> Result<()> {
        // Standard output is the result's.
        let mut job = Job::start(self, guard, |shell| Ok(shell.stdout(std::io::stderr()).spawn()?))?;
        let why = match job.wait(LIMIT, cancel)? {
            Some(0) => return Ok(()),
            Some(code) => format!("failed with exit code {code}"),
            None if cancel.is_cancelled() => "did not end at a signal and was killed".into(),
            None => format!("did not end in {} s and was killed", LIMIT.as_secs()),
        };
        bail!("`{}` {why}", self.command)
    }
}

/// A command that runs, with all that it has started: a process group. It is killed when dropped.
pub(super) struct Job {
    child: Child,
    /// A shell on another machine ends with its standard input.
    _stdin: ChildStdin,
    guard: Option<Guard>,
    pub(super) started: Instant,
    /// As a shell gives it, once it has ended by itself.
    pub(super) exit: Option<u8>,
}

impl Job {
    /// Starts a command, by a shell that does nothing before the guard knows how to end it: should this process end before,
    /// its standard input does, and so does the shell. It has no terminal of ours, as it may be another user's.
    pub(super) fn start(
        script: &Script,
        guard: Option<&Guard>,
        spawn: impl FnOnce(&mut Command) -> Result<Child>,
    ) -> Result<Self> {
        let (mut shell, text) = if let Some(via) = &script.via {
            (via.shell(), cluster::script(&script.command, &script.env))
        } else {
            let mut shell = Command::new("sh");
            in_own_session(shell.current_dir(&script.directory).envs(&script.env));
            let command = shlex::try_quote(&script.command).context("a command has a zero byte")?;
            (shell, format!("exec sh -c {command} </dev/null\n"))
        };
        Privilege::of_caller_if(script.as_caller)?.apply(shell.stdin(Stdio::piped()));
        let mut child = spawn(&mut shell).context("cannot run sh")?;
        let mut stdin = child.stdin.take().context("no standard input")?;
        let (guard, started) = (guard.cloned(), Instant::now());
        if let Some(guard) = &guard {
            guard.add(CleanupAction::End(child.id()))?;
        }
        // That it has been killed meanwhile is seen when it is waited for.
        let _ = stdin.write_all(text.as_bytes());
        Ok(Self { child, _stdin: stdin, guard, started, exit: None })
    }

    /// Whether it has ended by itself.
    pub(super) fn has_ended(&mut self) -> Result<bool> {
        if self.exit.is_none() {
            self.exit = self.child.try_wait()?.map(shell_code);
        }
        Ok(self.exit.is_some())
    }

    /// Waits for its exit code. After that time since its start, or when the scenario is to end, it is killed: `None`.
    pub(super) fn wait(&mut self, within: Duration, cancel: &CancelToken) -> Result<Option<u8>> {
        poll_until(self.started + within, || cancel.is_cancelled() || !matches!(self.has_ended(), Ok(false)));
        if !self.has_ended()? {
            kill_group(&mut self.child);
        }
        Ok(self.exit)
    }

    /// Asks it to end, waits a little, and kills it.
    pub(super) fn end(&mut self) -> Result<()> {
        let _ = killpg(Pid::from_raw(self.child.id().cast_signed()), Signal::SIGTERM);
        wait(&mut self.child, Instant::now() + LEAVING)?;
        // What it has started may still run.
        kill_group(&mut self.child);
        Ok(())
    }
}

impl Drop for Job {
    fn drop(&mut self) {
        if matches!(self.child.try_wait(), Ok(None)) {
            kill_group(&mut self.child);
        }
        let _ = self.guard.as_ref().map(|guard| guard.done(&CleanupAction::End(self.child.id())));
    }
}

/// What a program has written into a file so far.
pub(super) fn read_all(mut output: &File) -> String {
    let mut bytes = Vec::new();
    let _ = output.seek(SeekFrom::Start(0)).and_then(|_| output.read_to_end(&mut bytes));
    String::from_utf8_lossy(&bytes).into_owned()
}
