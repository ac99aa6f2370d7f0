//! Shows each second of a round as one character.

use std::time::Duration;

use crate::drill::evidence::Evidence;

const SECOND: Duration = Duration::from_secs(1);
/// Maximum number of seconds before the fault.
const LEAD: u32 = 3;

/// `|` marks the start and the end of the fault.
pub(super) fn each_second(evidence: &Evidence) -> String {
    let fault = evidence.fault;
    let start = fault.working_since.max(fault.injected.saturating_sub(SECOND * LEAD));
    let parts = [[start, fault.requested], [fault.requested, fault.ended()], [fault.ended(), fault.end]];
    parts.map(|[from, until]| seconds(evidence, from, until)).join("|")
}

/// Leaves out a last part of a second if it is shorter than half of one and has no error.
fn seconds(evidence: &Evidence, mut from: Duration, until: Duration) -> String {
    let mut text = String::new();
    while from < until {
        let middle = from + SECOND / 2;
        let has_error = evidence.trace.first_error(from).is_some_and(|(at, _)| at < until.min(from + SECOND));
        if has_error || (middle < until && is_waiting_at(evidence, middle)) {
            text.push('x');
        } else if middle < until {
            text.push('.');
        }
        from += SECOND;
    }
    text
}

/// Whether this time lies in a gap between successes that is longer than usual.
fn is_waiting_at(evidence: &Evidence, time: Duration) -> bool {
    let previous = evidence.trace.successes().rfind(|at| *at <= time).unwrap_or(evidence.fault.working_since);
    let next = evidence.trace.successes().find(|at| *at > time).unwrap_or(evidence.fault.end);
    evidence.trace.pauses.unpaused(previous, next) > evidence.pace.stall()
}
