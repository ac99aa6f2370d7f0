//! Whether the service's watches have caught up after a compaction, a restore or a start without etcd.
//!
//! etcd counts a watch that it has cancelled, or that waits for a future revision, like any other. So the evidence is an
//! event that etcd has sent, and a request that has waited through the heal.

use std::ops::Range;
use std::time::Duration;

use super::Recording;
use crate::drill::spec::{Complication, Demand};

/// Enough time for a request to write its key.
pub(in crate::drill) const WRITE_TIME: Duration = Duration::from_secs(1);

/// Whether a watch must have had an event by now. After a compaction, a watch that was quiet before may stay quiet.
pub(super) fn lacks_events(round: &Recording) -> bool {
    let needs_events = match round.complication {
        Some(Complication::Restore) => true,
        Some(Complication::Compaction) => {
            let before = events_between_readings(round, &(Duration::ZERO..round.fault.requested));
            before.ends_with(&[true, true])
        }
        Some(Complication::Start) | None => false,
    };
    needs_events
        && round.before.counts.watches > 0
        && !events_between_readings(round, &round.working_time()).contains(&true)
}

/// Whether no request shows that the service has read what was written while it was cut off.
pub(super) fn is_unproven(round: &Recording) -> bool {
    let was_cut_off = round.complication.is_some() && round.demand == Demand::Recovery && !round.effect.is_real();
    let healed = round.fault.ended();
    let trace = &round.seen.trace;
    let has_waiting_request_succeeded = trace.operations().iter().any(|request| {
        let has_waited = request.start + WRITE_TIME < healed && request.end > Some(healed);
        has_waited && trace.successes().any(|at| Some(at) == request.end)
    });
    was_cut_off && round.before.counts.watches > 0 && !has_waiting_request_succeeded
}

/// For each two consecutive readings in this time, whether a member has sent an event between them.
fn events_between_readings(round: &Recording, during: &Range<Duration>) -> Vec<bool> {
    let mut totals = Vec::<u64>::new();
    for (at, census) in &round.seen.censuses {
        if during.contains(at) && census.has_all_members() {
            totals.push(census.watches.values().flatten().map(|member| member.events).sum());
        }
    }
    totals.windows(2).map(|pair| pair[1] > pair[0]).collect()
}
