//! Waits for child processes, and makes them exit with this process.

use std::io::{self, Read, Write};
use std::net::Shutdown;
use std::os::fd::AsRawFd;
use std::os::unix::net::UnixStream;
use std::process::{Child, Command, ExitStatus};
use std::sync::mpsc::channel;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use nix::errno::Errno;
use nix::sys::prctl::set_pdeathsig;
use nix::sys::signal::{Signal, killpg};
use nix::sys::wait::{Id, WaitPidFlag, WaitStatus, waitid};
use nix::unistd::{Pid, close, getpid, getppid};

use super::privilege::{before_exec, reset_to_default};
use crate::id::ProcessId;
use crate::linux::thread::{start, start_in};

const PAUSE: Duration = Duration::from_millis(5);

/// Checks the condition every 5 ms. Returns false if it is still not met at `deadline`.
pub fn poll_until(deadline: Instant, mut condition: impl FnMut() -> bool) -> bool {
    while !condition() {
        if Instant::now() >= deadline {
            return false;
        }
        std::thread::sleep(PAUSE);
    }
    true
}

/// Waits for the child to exit. Returns `None` if it is still running at `deadline`.
///
/// # Errors
/// As `waitpid(2)`.
pub fn wait(child: &mut Child, deadline: Instant) -> io::Result<Option<ExitStatus>> {
    poll_until(deadline, || !matches!(child.try_wait(), Ok(None)));
    child.try_wait()
}

/// Kills the child's process group, and waits for the child to exit.
pub fn kill_group(child: &mut Child) {
    let _ = killpg(Pid::from_raw(child.id().cast_signed()), Signal::SIGKILL);
    let _ = child.wait();
}

/// Starts a program that receives `SIGTERM` when this process exits for any reason.
///
/// # Errors
/// Fails if the program or a thread cannot be started.
pub fn spawn_for_life(mut command: Command) -> Result<Child> {
    let (started, child) = channel();
    start(move || {
        let child = end_with_parent(&mut command).spawn();
        let pid = child.as_ref().ok().map(|child| Pid::from_raw(child.id().cast_signed()));
        let _ = started.send(child);
        // The signal is sent when the spawning thread exits, so this thread must outlive the program.
        if let Some(pid) = pid {
            wait_without_reaping(pid);
        }
    })?;
    Ok(child.recv().context("process spawner thread panicked")??)
}

/// Blocks until the child has exited. Its PID stays reserved until its owner waits for it.
pub(super) fn wait_without_reaping(pid: Pid) {
    while waitid(Id::Pid(pid), WaitPidFlag::WEXITED | WaitPidFlag::WNOWAIT) == Err(Errno::EINTR) {}
}

/// Starts a program, but calls `prepare` with its PID before it executes. If that fails, the program never runs.
///
/// # Errors
/// The outer error is that of `prepare`, and the inner one that of starting the program.
pub fn spawn_prepared(
    command: &mut Command,
    prepare: impl FnOnce(ProcessId) -> Result<()> + Send,
) -> Result<io::Result<Child>> {
    let (mut parent_end, child_end) = UnixStream::pair()?;
    let parent_descriptor = parent_end.as_raw_fd();
    let signal_end = child_end.try_clone()?;
    // Otherwise the new process would not see EOF if this one dies.
    before_exec(command, move || Ok(close(parent_descriptor)?));
    wait_before_exec(command, child_end);
    std::thread::scope(|scope| {
        // `spawn` returns only after the program has been executed.
        let preparing = start_in(scope, move || {
            let mut pid = [0; 4];
            if parent_end.read_exact(&mut pid).is_ok() {
                prepare(ProcessId(u32::from_ne_bytes(pid)))?;
                parent_end.write_all(&[0])?;
            }
            Ok(())
        })?;
        let child = command.spawn();
        let _ = signal_end.shutdown(Shutdown::Both);
        preparing.join().ok().context("a thread panicked")?.map(|()| child)
    })
}

/// Makes the process send its PID and wait for one byte before it executes. EOF makes that fail with `ECANCELED`.
pub(crate) fn wait_before_exec(command: &mut Command, stream: UnixStream) {
    before_exec(command, move || {
        (&stream).write_all(&getpid().as_raw().to_ne_bytes())?;
        (&stream).read_exact(&mut [0]).map_err(|_| Errno::ECANCELED.into())
    });
}

/// `PR_SET_PDEATHSIG`. The signal is also sent when the spawning thread exits.
pub(super) fn end_with_parent(command: &mut Command) -> &mut Command {
    let parent = getpid();
    before_exec(command, move || {
        // Until exec, the child has this process's SIGTERM handler, which would not terminate it.
        reset_to_default(Signal::SIGTERM)?;
        set_pdeathsig(Signal::SIGTERM)?;
        // The parent may have exited before the signal was requested.
        if getppid() == parent { Ok(()) } else { Err(Errno::ESRCH.into()) }
    })
}

/// Whether a child of this process still runs. Does not reap it, so another thread can ask while its owner waits.
pub(crate) fn is_alive(child: Pid) -> bool {
    let peek = WaitPidFlag::WEXITED | WaitPidFlag::WNOHANG | WaitPidFlag::WNOWAIT;
    waitid(Id::Pid(child), peek) == Ok(WaitStatus::StillAlive)
}
