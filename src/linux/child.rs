//! Programs that this process starts: ending them with it, and waiting for their end.

use std::io;
use std::process::{Child, Command, ExitStatus};
use std::sync::mpsc::channel;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use nix::errno::Errno;
use nix::sys::prctl::set_pdeathsig;
use nix::sys::signal::{Signal, killpg};
use nix::sys::wait::{Id, WaitPidFlag, waitid};
use nix::unistd::{Pid, getpid, getppid};

use super::privilege::{before_exec, reset_to_default};
use super::thread::start;

const PAUSE: Duration = Duration::from_millis(5);

/// Checks every 5 ms until a condition is met; false if it was not met when `deadline` came.
pub fn poll_until(deadline: Instant, mut condition: impl FnMut() -> bool) -> bool {
    while !condition() {
        if Instant::now() >= deadline {
            return false;
        }
        std::thread::sleep(PAUSE);
    }
    true
}

/// Waits for the end of a program; `None` if it still runs when `deadline` comes.
///
/// # Errors
/// As `waitpid(2)`.
pub fn wait(child: &mut Child, deadline: Instant) -> io::Result<Option<ExitStatus>> {
    poll_until(deadline, || !matches!(child.try_wait(), Ok(None)));
    child.try_wait()
}

/// Kills the process group that a program leads, and waits for the program's end.
pub fn kill_group(child: &mut Child) {
    let _ = killpg(Pid::from_raw(child.id().cast_signed()), Signal::SIGKILL);
    let _ = child.wait();
}

/// Starts a program that gets `SIGTERM` when this process ends, however that ends.
///
/// # Errors
/// When the program cannot be started, or there may be no more threads.
pub fn spawn_for_life(mut command: Command) -> Result<Child> {
    let (started, child) = channel();
    start(move || {
        let child = end_with_parent(&mut command).spawn();
        let pid = child.as_ref().ok().map(|child| Pid::from_raw(child.id().cast_signed()));
        let _ = started.send(child);
        // The program gets the signal when the thread ends that started it: so this one stays until the program has ended.
        let has_ended = |pid| waitid(Id::Pid(pid), WaitPidFlag::WEXITED | WaitPidFlag::WNOWAIT) != Err(Errno::EINTR);
        while pid.is_some_and(|pid| !has_ended(pid)) {}
    })?;
    Ok(child.recv().context("process spawner thread panicked")??)
}

/// `PR_SET_PDEATHSIG`.
fn end_with_parent(command: &mut Command) -> &mut Command {
    let parent = getpid();
    before_exec(command, move || {
        // What this process does at SIGTERM is no end of the other, until it is the program.
        reset_to_default(Signal::SIGTERM)?;
        set_pdeathsig(Signal::SIGTERM)?;
        // It may have ended before it was asked for.
        if getppid() == parent { Ok(()) } else { Err(Errno::ESRCH.into()) }
    })
}
