//! Signals the process that holds a fault, because only a table's owner can delete it.

use std::ffi::OsStr;
use std::path::Path;

use anyhow::{Context, Result, bail};
use nix::errno::Errno;
use nix::sys::signal::{Signal, kill};

use crate::fault::in_place;
use crate::id::ProcessId;
use crate::inject::netns::target::NetnsTarget;
use crate::inject::read::active::ActiveFault;
use crate::linux::process::signals::WAKE;
use crate::linux::process::{netfilter_socket, program, table_owner};

/// Sends SIGTERM. Returns false if the holder is not found: it may be exiting, or in a PID namespace that is not visible.
pub(super) fn terminate_holder(place: &NetnsTarget, fault: &ActiveFault, owner: u32) -> Result<bool> {
    let Some(pid) = table_owner(&place.ns, owner)? else { return Ok(false) };
    if pid == ProcessId::own() {
        return Ok(true);
    }
    let program = program(pid).unwrap_or_default();
    if !is_playdead(&program) {
        let name = &fault.name;
        let program = program.display();
        bail!(
            "{name} is held by process {pid} ({program}), but heal signals only programs named playdead; stop \
             that process"
        );
    }
    // A stopped process (Ctrl-Z) does not handle SIGTERM until it is continued.
    send(pid, Signal::SIGTERM).and_then(|()| send(pid, Signal::SIGCONT)).map(|()| true)
}

/// The process to wake so that it looks for a successor of the fault. `None` if it has just exited. Fails if the holder
/// would ignore the signal.
pub(in crate::inject) fn wakeable_holder(place: &NetnsTarget, fault: &ActiveFault) -> Result<Option<ProcessId>> {
    let port = fault.owner.unwrap_or_default();
    let reason = match table_owner(&place.ns, port)? {
        None if netfilter_socket(&place.ns, port)?.is_none() => return Ok(None),
        None => "a process that is not visible from this PID namespace".to_owned(),
        Some(pid) if pid == ProcessId::own() => "this process".to_owned(),
        Some(pid) if !program(pid).is_some_and(|path| is_playdead(&path)) => {
            format!("process {pid}, which uses the Rust library")
        }
        pid => return Ok(pid),
    };
    bail!("cannot replace {} {}: it is held by {reason}; end it there first", fault.name, in_place(&place.label))
}

pub(in crate::inject) fn wake(pid: ProcessId) -> Result<()> {
    send(pid, WAKE)
}

fn send(pid: ProcessId, signal: Signal) -> Result<()> {
    match kill(pid.into(), signal) {
        Ok(()) | Err(Errno::ESRCH) => Ok(()),
        Err(errno) => Err(errno).with_context(|| format!("cannot signal process {pid}, which holds the fault")),
    }
}

/// Programs that embed the library have their own signal handling and must not be signalled. The kernel appends
/// `(deleted)` to the path of a running executable that was replaced.
fn is_playdead(path: &Path) -> bool {
    let name = path.file_name().and_then(OsStr::to_str).unwrap_or_default();
    name.trim_end_matches(" (deleted)") == env!("CARGO_PKG_NAME")
        || program(ProcessId::own()).is_some_and(|own| own == path)
}
