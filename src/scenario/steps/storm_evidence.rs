//! Decides whether a storm has tested anything. That takes at least one fault that lasted as long as planned.

use anyhow::Result;

use crate::id::ProcessId;
use crate::scenario::storm::lab_route::LabVictims;

/// Why a fault of a storm does not count.
#[derive(Clone, Copy)]
pub(super) enum Miss {
    CommandExitedBefore,
    Overdue,
    ServiceNotRunning,
    CommandExitedDuring,
    EndedEarly,
}

impl Miss {
    fn was_injected(self) -> bool {
        matches!(self, Self::CommandExitedDuring | Self::EndedEarly)
    }

    fn reason(self) -> &'static str {
        match self {
            Self::CommandExitedBefore => "COMMAND exited before the first fault; try a shorter --every",
            Self::Overdue => "the faults were overdue; try a longer --every",
            Self::ServiceNotRunning => "a service was not running",
            Self::CommandExitedDuring => "COMMAND exited during the first fault; try a shorter --every",
            Self::EndedEarly => "the faults ended early",
        }
    }
}

/// In a scenario from a file, this stays empty and reports no failure.
pub(super) struct StormEvidence<'a> {
    has_complete_fault: bool,
    /// The miss of the first fault that was injected, or else the first miss.
    miss: Option<Miss>,
    /// The lab nodes to which COMMAND needs a route, until it has had one during a fault.
    unreached: Option<&'a LabVictims>,
}

impl<'a> StormEvidence<'a> {
    pub(super) fn new(required_route: Option<&'a LabVictims>) -> Self {
        Self { has_complete_fault: false, miss: None, unreached: required_route }
    }

    pub(super) fn has_complete_fault(&self) -> bool {
        self.has_complete_fault
    }

    pub(super) fn add_complete_fault(&mut self) {
        self.has_complete_fault = true;
    }

    pub(super) fn add_miss(&mut self, miss: Miss) {
        if self.miss.is_none_or(|first| miss.was_injected() && !first.was_injected()) {
            self.miss = Some(miss);
        }
    }

    /// Call this only while a fault is active. `sessions` are those of COMMAND.
    pub(super) fn check_route(&mut self, sessions: &[ProcessId]) -> Result<()> {
        if let Some(victims) = self.unreached
            && victims.is_reachable_by(sessions)?
        {
            self.unreached = None;
        }
        Ok(())
    }

    /// The line that fails the storm, if it has tested nothing.
    pub(super) fn failure(&self) -> Option<String> {
        if self.has_complete_fault {
            return self.unreached.map(LabVictims::no_route_failure);
        }
        let miss = self.miss?;
        let summary = if miss.was_injected() { "no fault lasted as planned" } else { "no fault was injected" };
        Some(format!("{summary}, so nothing was tested: {}", miss.reason()))
    }
}
