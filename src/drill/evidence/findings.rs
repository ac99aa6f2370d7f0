//! The stalls that exceeded their limits, and the measurements in a round's report.

use super::trace::{Observed, TraceEvent};
use super::{Assume, Evidence, Measured, Stall, stuck_connections};
use crate::fault::time::ms;
use crate::record::{EvidenceKind, RoundReport};

/// Maximum number of stuck connections in a report.
pub(crate) const MAX_STUCK: usize = 20;

/// The stalls that the report mentions.
#[derive(Default)]
pub(crate) struct Findings<'a> {
    /// Those that exceeded their limit under the fault.
    pub(crate) during: Vec<Stall<'a>>,
    /// Those that exceeded their limit after it.
    pub(crate) after: Vec<Stall<'a>>,
}

impl<'a> Findings<'a> {
    pub(crate) fn of(evidence: &Evidence<'a>) -> Self {
        let limits_after = evidence.limits_after_fault().reduced_by(evidence.hidden_recovery_time());
        let during = if evidence.fault.kind.must_be_noticed() { evidence.stalls_during_fault() } else { Vec::new() };
        Self {
            during: evidence.limits_during_fault().overdue(&during),
            after: limits_after.overdue(&evidence.stalls_after_fault()),
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.during.is_empty() && self.after.is_empty()
    }
}

impl<'a> Evidence<'a> {
    /// The first exit of a long-running client under the fault or after it.
    pub(crate) fn exit(&self) -> Option<&'a TraceEvent> {
        self.trace.since(self.fault.requested).iter().find(|event| matches!(event.observed, Observed::Exit(_)))
    }

    /// `after` are the overdue stalls after the fault.
    pub(crate) fn is_recovery_judged(&self, after: &[Stall]) -> bool {
        !self.is_excused_by_late_heal() || after.iter().any(|stall| self.is_beyond_healing(stall))
    }

    /// The part of the report that does not depend on the result.
    pub(crate) fn measurements(&self, measured: &Measured, findings: &Findings) -> RoundReport {
        let Self { trace, fault, .. } = *self;
        let (successes, errors) = trace.counts();
        let missing_evidence = self.missing_evidence();
        let recovery_streak = measured.recovery.and_then(|_| self.recovery_streak());
        let mut stuck = stuck_connections(&[&findings.after[..], &findings.during].concat());
        stuck.truncate(MAX_STUCK);
        RoundReport {
            kind: fault.kind.name(),
            first_error_ms: measured.first_error.map(|(after, _)| ms(after)),
            first_error: measured.first_error.map(|(_, message)| message.to_owned()),
            closed_ms: measured.closed.map(ms),
            longest_gap_ms: ms(self.assuming(Assume::Worst).longest_gap()),
            paused_ms: ms(trace.pauses.paused(fault.mid_run.unwrap_or(fault.requested), fault.end)),
            recovery_ms: measured.recovery.map(ms),
            recovery_successes: recovery_streak.map(|streak| trace.count_successes(streak.first)),
            partial_recovery: measured.recovery.is_some() && !findings.after.is_empty(),
            stuck,
            idle_connections: self.idle_lost_connections(),
            exited: self.exit().and_then(TraceEvent::error).map(str::to_owned),
            successes,
            errors,
            packets: Some(fault.evidence.hits().unwrap_or_default().into()),
            evidence: Some(if missing_evidence.is_some() { EvidenceKind::Output } else { EvidenceKind::Sockets }),
            missing_evidence,
            followed: self.sockets.followed.clone(),
            contacted: fault.evidence.contacted.as_ref().map(|contacts| serde_json::json!(contacts)),
            ..RoundReport::default()
        }
    }
}
