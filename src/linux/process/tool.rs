//! Runs a tool, such as `docker` or `kubectl`, to completion. Any tool can hang, so every run has a time limit.
//!
//! The tool's exit ends the run, not EOF on its pipes, because a process that it leaves behind may keep them open. The
//! output goes to pipes rather than files, because it may contain credentials. The user's COMMAND and other long-lived
//! children do not belong here.
//!
//! A caller must never take a timeout to mean "not running". It may ignore a timeout if the query only supplies a name
//! for a label or a hint.

use std::fs::File;
use std::io::{self, PipeReader, Read, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::process::{Child, Command, Output, Stdio};
use std::time::{Duration, Instant};

use derive_more::{Display, From};
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll, ppoll};
use nix::sys::signal::{Signal, killpg};
use nix::unistd::{Pid, setpgid};

use super::child::{end_with_parent, wait, wait_without_reaping};
use super::privilege::before_exec;
use crate::linux::thread::start;

/// The limit for a tool that only starts and prints something, such as its version, on a saturated machine.
pub(crate) const STARTUP_TIMEOUT: Duration = Duration::from_secs(45);
/// SIGKILL does not end a process in uninterruptible sleep, and may not be sent to one that has become root.
const KILL_TIMEOUT: Duration = Duration::from_secs(1);
/// The largest pipe that an unprivileged process can have by default, so one read empties it.
const READ_BYTES: usize = 1 << 20;
const MAX_OUTPUT_MIB: usize = 256;

#[derive(Debug, Display, From)]
pub(crate) enum ToolError {
    /// The tool could not be started, or its output could not be read.
    Io(io::Error),
    /// The tool was killed. This proves nothing about what it was asked, and a change may still take effect.
    #[display("{} did not respond within {} s", _0.program, _0.timeout.as_secs())]
    TimedOut(TimedOut),
}

#[derive(Debug)]
pub(crate) struct TimedOut {
    pub(crate) program: String,
    pub(crate) timeout: Duration,
    /// What it had printed.
    pub(crate) stdout: Vec<u8>,
}

impl ToolError {
    /// The error for a `command` that is known to hang, without its output.
    pub(crate) fn timed_out(command: &Command, timeout: Duration) -> Self {
        Self::TimedOut(TimedOut { program: program(command), timeout, stdout: Vec::new() })
    }

    pub(crate) fn is_not_installed(&self) -> bool {
        matches!(self, Self::Io(error) if error.kind() == io::ErrorKind::NotFound)
    }
}

impl std::error::Error for ToolError {}

/// Whether a tool that hung has caused the error.
pub(crate) fn is_timeout(error: &anyhow::Error) -> bool {
    error.chain().any(|cause| matches!(cause.downcast_ref(), Some(ToolError::TimedOut(_))))
}

/// One run of a command. By default, it has no input, and receives SIGTERM if this process dies.
pub(crate) struct Tool<'a> {
    command: &'a mut Command,
    timeout: Duration,
    input: Option<Vec<u8>>,
    stdin: Option<Stdio>,
    collects_output: bool,
    ends_with_parent: bool,
}

impl<'a> Tool<'a> {
    /// Replaces the standard streams of `command`.
    pub(crate) fn new(command: &'a mut Command, timeout: Duration) -> Self {
        Self { command, timeout, input: None, stdin: None, collects_output: true, ends_with_parent: true }
    }

    /// Sends `input` to stdin, which then stays open until the tool exits.
    pub(crate) fn with_input(self, input: impl Into<Vec<u8>>) -> Self {
        Self { input: Some(input.into()), ..self.with_stdin(Stdio::piped()) }
    }

    pub(crate) fn with_stdin(self, stdin: impl Into<Stdio>) -> Self {
        Self { stdin: Some(stdin.into()), ..self }
    }

    pub(crate) fn without_output(self) -> Self {
        Self { collects_output: false, ..self }
    }

    /// Lets the tool finish even if this process dies, for a change that must not stop halfway.
    pub(crate) fn uninterrupted(self) -> Self {
        Self { ends_with_parent: false, ..self }
    }

    /// Runs the tool in the namespaces of the calling thread. At the time limit, its process group is killed.
    pub(crate) fn run(mut self) -> Result<Output, ToolError> {
        let mut child = self.spawn()?;
        let mut stdout = Stream::new(child.stdout.take());
        let mut stderr = Stream::new(child.stderr.take());

        let exit = watch_exit(&mut child, self.input);
        let has_exited = exit.and_then(|exit| read_until_exit(&exit, [&mut stdout, &mut stderr], self.timeout));
        if matches!(has_exited, Ok(true)) {
            return Ok(Output { status: child.wait()?, stdout: stdout.bytes, stderr: stderr.bytes });
        }

        let _ = killpg(pid_of(&child), Signal::SIGKILL);
        let _ = wait(&mut child, Instant::now() + KILL_TIMEOUT);
        has_exited?;
        Err(ToolError::TimedOut(TimedOut {
            program: program(self.command),
            timeout: self.timeout,
            stdout: stdout.bytes,
        }))
    }

    fn spawn(&mut self) -> io::Result<Child> {
        let output = || if self.collects_output { Stdio::piped() } else { Stdio::null() };
        let input = self.stdin.take().unwrap_or_else(Stdio::null);
        self.command.stdin(input).stdout(output()).stderr(output());

        // The group also keeps Ctrl-C from ending a lookup that is needed to heal.
        before_exec(self.command, || match setpgid(Pid::from_raw(0), Pid::from_raw(0)) {
            // The leader of a session already has its own group.
            Ok(()) | Err(Errno::EPERM) => Ok(()),
            Err(errno) => Err(errno.into()),
        });
        if self.ends_with_parent {
            end_with_parent(self.command);
        }
        self.command.spawn()
    }
}

fn program(command: &Command) -> String {
    command.get_program().to_string_lossy().into_owned()
}

fn pid_of(child: &Child) -> Pid {
    Pid::from_raw(child.id().cast_signed())
}

/// Sends the input, and returns a pipe that becomes readable when the child exits.
fn watch_exit(child: &mut Child, input: Option<Vec<u8>>) -> io::Result<PipeReader> {
    let (exit, mut notifier) = io::pipe()?;
    let pid = pid_of(child);
    let mut stdin = child.stdin.take();
    let watcher = start(move || {
        if let (Some(stdin), Some(input)) = (&mut stdin, input) {
            // The status of a tool that exits without reading says more than EPIPE.
            let _ = stdin.write_all(&input);
        }
        wait_without_reaping(pid);
        // EOF could be late, because a process that another thread has forked shares the pipe until it executes.
        let _ = notifier.write_all(&[0]);
    });
    watcher.map_err(|error| io::Error::other(format!("{error:#}")))?;
    Ok(exit)
}

/// Returns false if the tool is still running after `timeout`.
fn read_until_exit(exit: &PipeReader, mut streams: [&mut Stream; 2], timeout: Duration) -> io::Result<bool> {
    let start = Instant::now();
    let mut buffer = vec![0; READ_BYTES];
    loop {
        let remaining = timeout.saturating_sub(start.elapsed());
        let pipes = streams.iter().filter_map(|stream| stream.pipe.as_ref().map(AsFd::as_fd));
        let mut events: Vec<_> = pipes.chain([exit.as_fd()]).map(|pipe| PollFd::new(pipe, PollFlags::POLLIN)).collect();
        match ppoll(&mut events, Some(remaining.into()), None) {
            Ok(_) | Err(Errno::EINTR) => {}
            Err(errno) => return Err(errno.into()),
        }

        // After the exit, the pipes contain everything that the tool has printed.
        let has_exited = is_readable(exit)?;
        for stream in &mut streams {
            stream.read_available(&mut buffer)?;
        }
        if has_exited || remaining.is_zero() {
            return Ok(has_exited);
        }
    }
}

/// stdout or stderr.
struct Stream {
    /// `None` after EOF.
    pipe: Option<File>,
    bytes: Vec<u8>,
}

impl Stream {
    fn new(pipe: Option<impl Into<OwnedFd>>) -> Self {
        Self { pipe: pipe.map(|pipe| File::from(pipe.into())), bytes: Vec::new() }
    }

    /// Never blocks.
    fn read_available(&mut self, buffer: &mut [u8]) -> io::Result<()> {
        let Some(pipe) = &mut self.pipe else { return Ok(()) };
        if !is_readable(pipe)? {
            return Ok(());
        }
        match pipe.read(buffer)? {
            0 => self.pipe = None,
            length => self.bytes.extend_from_slice(&buffer[..length]),
        }
        if self.bytes.len() > MAX_OUTPUT_MIB << 20 {
            return Err(io::Error::other(format!("its output exceeds {MAX_OUTPUT_MIB} MiB")));
        }
        Ok(())
    }
}

fn is_readable(pipe: &impl AsFd) -> io::Result<bool> {
    loop {
        match poll(&mut [PollFd::new(pipe.as_fd(), PollFlags::POLLIN)], PollTimeout::ZERO) {
            Err(Errno::EINTR) => {}
            ready => return Ok(ready? > 0),
        }
    }
}

#[cfg(test)]
mod tests {
    use nix::sys::signal::kill;

    use super::*;
    use crate::id::ProcessId;
    use crate::linux::process;
    use crate::linux::process::child::poll_until;
    use crate::linux::process::privilege::in_own_session;

    const GENEROUS: Duration = Duration::from_secs(60);

    fn shell(script: &str) -> Command {
        let mut shell = Command::new("sh");
        shell.args(["-c", script]);
        shell
    }

    fn printed_pid(stdout: &[u8]) -> ProcessId {
        String::from_utf8_lossy(stdout).trim().parse().unwrap()
    }

    /// A zombie has no command line.
    fn is_running(pid: ProcessId) -> bool {
        process::read(pid, "cmdline").is_some_and(|line| !line.is_empty())
    }

    #[test]
    fn the_status_and_more_output_than_a_pipe_holds_are_collected() {
        let mut command = shell("cat; head -c 3000000 /dev/zero >&2; head -c 2000000 /dev/zero; exit 7");
        let output = Tool::new(&mut command, GENEROUS).run().unwrap();
        assert_eq!(output.status.code(), Some(7));
        assert_eq!(output.stdout.len(), 2_000_000);
        assert_eq!(output.stderr.len(), 3_000_000);
    }

    #[test]
    fn a_grandchild_that_keeps_the_pipes_open_is_neither_awaited_nor_killed() {
        let output = Tool::new(&mut shell("sleep 600 & echo $!"), GENEROUS).run().unwrap();
        let grandchild = printed_pid(&output.stdout);
        assert!(poll_until(Instant::now() + GENEROUS, || is_running(grandchild)));
        kill(grandchild.into(), Signal::SIGKILL).unwrap();
    }

    #[test]
    fn a_hung_tool_is_killed_with_its_children() {
        for has_own_session in [false, true] {
            let mut command = shell("trap '' TERM; sleep 600 & echo $!; wait");
            if has_own_session {
                in_own_session(&mut command);
            }
            let error = Tool::new(&mut command, Duration::from_secs(3)).run().unwrap_err();
            assert_eq!(error.to_string(), "sh did not respond within 3 s");
            let ToolError::TimedOut(TimedOut { stdout, .. }) = &error else { panic!("{error:?}") };
            let grandchild = printed_pid(stdout);
            assert!(poll_until(Instant::now() + GENEROUS, || !is_running(grandchild)));
            assert!(is_timeout(&anyhow::Error::new(error).context("node db")));
        }
    }

    #[test]
    fn the_limit_holds_whatever_the_tool_does_with_its_streams() {
        for script in ["exec >&- 2>&-; sleep 600", "while :; do echo more; done", "kill -STOP $$"] {
            let mut command = shell(script);
            let result = Tool::new(&mut command, Duration::from_millis(200)).with_input(vec![0; 1 << 20]).run();
            assert!(matches!(result, Err(ToolError::TimedOut(_))), "{script}");
        }
    }

    #[test]
    fn stdin_stays_open_after_the_input() {
        let mut command = shell("read -r line; echo $line; timeout 0.2 cat");
        let output = Tool::new(&mut command, GENEROUS).with_input("hello\n").run().unwrap();
        assert_eq!(output.stdout, b"hello\n");
        assert_eq!(output.status.code(), Some(124));
    }

    #[test]
    fn a_missing_program_is_not_a_timeout() {
        let error = Tool::new(&mut Command::new("/nonexistent/tool"), GENEROUS).run().unwrap_err();
        assert!(error.is_not_installed());
        assert!(!is_timeout(&error.into()));
    }
}
