//! Tells the round whether something is still undecided, so that it must go on.

use crate::drill::evidence::{Doubt, Evidence, FaultHistory, Measured, Stall, Stalled};

impl Evidence<'_> {
    /// Whether the fault has lasted long enough.
    pub(crate) fn is_fault_over(&self) -> bool {
        let FaultHistory { kind, active, planned_end, end, .. } = *self.fault;
        if end < planned_end || self.trace.pauses.unpaused(active, end) < self.fault.least_observation() {
            return false;
        }
        if self.are_errors_undecided() {
            return false;
        }
        let may_still_react = self.is_within_notice_limit() && Measured::new(self).hangs();
        !kind.is_healed() || !(may_still_react || self.is_stall_undecided() || self.is_gap_undecided())
    }

    /// Whether the client has had less time under the fault than it may take. After `--down`, only a pause causes that.
    pub(super) fn is_within_notice_limit(&self) -> bool {
        self.since_injection(self.fault.ended()) < self.limits.notice
    }

    /// Whether to extend the fault, because a stall is still within its limit.
    fn is_stall_undecided(&self) -> bool {
        let stalls = self.stalls_during_fault();
        self.limits_during_fault().overdue(&stalls).is_empty()
            && stalls.iter().any(|stall| stall.is_open && self.must_decide(stall))
    }

    /// Extending the fault for every stall would never end. It is extended for the connections from before it, all
    /// stalls from its first half, the first operation under it, and the silence after the first errors.
    fn must_decide(&self, stall: &Stall) -> bool {
        let fault = self.fault;
        let latest_start = match stall.subject {
            Stalled::Connection(_) => Some(fault.planned_end),
            // One error can take several lines.
            Stalled::Output => self.trace.first_error(fault.requested).map(|(at, _)| at + self.pace.stall()),
            Stalled::Operation | Stalled::Unobserved => {
                self.trace.operations().iter().map(|operation| operation.start).find(|start| *start > fault.active)
            }
        };
        let middle = (fault.active + fault.planned_end) / 2;
        let paused = self.trace.pauses.paused(fault.active, stall.from);
        stall.from <= middle.max(latest_start.unwrap_or_default()) + paused
    }

    /// Whether something is stalled that may still end within its limit.
    pub(crate) fn is_recovery_undecided(&self) -> bool {
        let stalls = self.stalls_after_fault();
        self.limits_after_fault().overdue(&stalls).is_empty() && stalls.iter().any(|stall| stall.is_open)
    }

    /// Whether the client reports successes, but the verdict still needs traffic to confirm them.
    pub(crate) fn awaits_traffic(&self) -> bool {
        let measured = Measured::new(self);
        let may_be_failover = |doubt| doubt == Doubt::NoSource && self.has_unconfirmed_source();
        measured.recovery.is_none() && self.doubt_about_successes(&measured).is_none_or(may_be_failover)
    }
}
