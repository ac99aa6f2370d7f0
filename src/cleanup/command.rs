//! Ends the COMMAND of a fault if playdead is killed, because the command would go on without the fault.
//!
//! COMMAND shares the caller's terminal and process group, so neither identifies its processes. They are found by a
//! variable in their environment, and as descendants of the first one.

use anyhow::Result;

use super::guard::{COMMAND_MARKER, CleanupAction, Guard, StepProcesses};
use crate::id::ProcessId;
use crate::linux::process::Stat;

/// Dropping this ends the command's processes, unless it has been [released](Self::release).
pub(crate) struct CommandGuard(Guard);

impl CommandGuard {
    /// Call this before starting the command.
    pub(crate) fn start() -> Result<Self> {
        let guard = Guard::start()?;
        guard.add(CleanupAction::EndSteps(StepProcesses::Marked(format!("{COMMAND_MARKER}={}", guard.marker))))?;
        Ok(Self(guard))
    }

    /// The name and value of the variable that the command must get.
    pub(crate) fn variable(&self) -> (&'static str, &str) {
        (COMMAND_MARKER, &self.0.marker)
    }

    /// Adds the command's first process, which may clear or overwrite its environment.
    pub(crate) fn follow(&self, pid: ProcessId) -> Result<()> {
        let Some(Stat { started, .. }) = Stat::of(pid) else { return Ok(()) };
        self.0.add(CleanupAction::EndSteps(StepProcesses::Process { pid, started }))
    }

    /// For a command that has exited. What it has left running stays, as it would without playdead.
    pub(crate) fn release(&self) {
        self.0.dismiss();
    }
}
