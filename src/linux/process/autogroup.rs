//! Limits the CPU time that a new session takes from the session of playdead.
//!
//! With autogroup scheduling (sched(7)), a busy machine shares its CPU time equally among sessions. Each member of a lab
//! and each command would then get as much as playdead and all else in its session together, such as the rest of a CI
//! job. A starved drill cannot observe, and leaves its rounds untested.

use std::process::Command;

use nix::fcntl::{OFlag, open};
use nix::sys::stat::Mode;
use nix::unistd::write;

use super::privilege::{before_exec, in_own_session};

/// A nice value that gives a third of the default weight, so that three members together weigh as much as one session.
const NICE: &[u8] = b"5";

/// Like [`in_own_session`], with a smaller share of a busy machine.
pub fn in_lighter_session(command: &mut Command) -> &mut Command {
    before_exec(in_own_session(command), || {
        // A kernel may lack autogroups, and allows unprivileged processes only ten changes per second.
        if let Ok(file) = open(c"/proc/self/autogroup", OFlag::O_WRONLY | OFlag::O_CLOEXEC, Mode::empty()) {
            let _ = write(file, NICE);
        }
        Ok(())
    })
}
