//! Whether the service's watches have caught up after a compaction, a restore or a start without etcd.
//!
//! etcd counts a watch that it has cancelled, or that waits for a future revision, as open. So the evidence is the
//! messages that etcd has sent, and a request that has waited through the heal.

use std::ops::Range;
use std::time::Duration;

use super::{Case, Census, Recording, rules};
use crate::cluster::Watches;
use crate::drill::judge::MARGIN;
use crate::drill::spec::{Complication, Demand};

/// Enough time for a request to write its key.
pub(in crate::drill) const WRITE_TIME: Duration = Duration::from_secs(1);

/// Whether a later event or a new watch can still change the verdict.
pub(super) fn is_undecided(round: &Recording) -> bool {
    let awaits_reading = readings(round, &round.working_time()).len() < 2;
    let awaits_event = was_waiting_for_etcd(round) && !has_events_since_outage(round);
    (was_watch_cut_off(round) && (awaits_reading || awaits_event)) || lacks_events(round) || has_cancelled_watch(round)
}

/// Whether a watch must have had an event by now. After a compaction, a watch that was quiet before may stay quiet.
pub(super) fn lacks_events(round: &Recording) -> bool {
    let needs_events = match round.complication {
        Some(Complication::Restore) => true,
        Some(Complication::Compaction) => {
            increases(round, &(Duration::ZERO..round.fault.requested), |member| member.events).ends_with(&[true, true])
        }
        Some(Complication::Start) | None => false,
    };
    let has_events = increases(round, &round.working_time(), |member| member.events).contains(&true);
    needs_events && round.before.counts.watches > 0 && !has_events
}

/// Whether etcd has cancelled a watch at a compacted revision, and the service has not replaced it.
///
/// A cancellation is a message that is neither a reply nor an event. It follows its request within 100 ms, so the next
/// reading shows how many of the requested watches have survived. One good reading is enough, because later progress
/// notifications also look like cancellations.
pub(super) fn has_cancelled_watch(round: &Recording) -> bool {
    if round.complication != Some(Complication::Compaction) {
        return false;
    }
    let Some(base) = reading_before_heal(round) else { return false };

    let mut has_cancellation = false;
    for pair in readings(round, &round.working_time()).windows(2) {
        let requested = increase(base, pair[0], |member| member.requests);
        let explained = increase(base, pair[1], |member| member.requests + member.events);
        let cancelled = increase(base, pair[1], |member| member.responses).saturating_sub(explained);
        if requested.saturating_sub(cancelled) >= round.before.counts.watches {
            return false;
        }
        has_cancellation |= cancelled > 0;
    }
    has_cancellation
}

/// Whether the requests could succeed although the service has missed what was written while it was cut off.
pub(super) fn is_unproven(case @ Case { round, .. }: Case) -> bool {
    if !was_watch_cut_off(round) {
        return false;
    }
    if round.seen.censuses.iter().any(|(_, census)| census.has_v2_client()) {
        // The counts of events and writes omit the v2 API.
        return !has_waiting_request_succeeded(case);
    }

    // A service such as Patroni writes its own keys, so its request has no write to wait for.
    let has_resumed_own_work = was_waiting_for_etcd(round) && !has_other_writer(round);
    !(has_events_since_outage(round) && (has_waiting_request_succeeded(case) || has_resumed_own_work))
}

fn was_watch_cut_off(round: &Recording) -> bool {
    let was_cut_off = round.complication.is_some() && round.demand == Demand::Recovery && !round.effect.is_real();
    was_cut_off && round.before.counts.watches > 0
}

/// Whether the requests had stopped succeeding by the heal.
fn was_waiting_for_etcd(round: &Recording) -> bool {
    let healed = round.fault.ended();
    !round.seen.trace.successes().any(|at| at < healed && at + round.pace.stall() > healed)
}

fn has_waiting_request_succeeded(case @ Case { round, evidence }: Case) -> bool {
    let healed = round.fault.ended();
    let reconnected = rules::first_data_after(case, healed).unwrap_or(healed);
    evidence.trace.operations().iter().any(|request| {
        let Some(end) = request.end else { return false };
        let has_waited = request.start + WRITE_TIME < reconnected && end > healed && end + MARGIN > reconnected;
        has_waited && evidence.trace.successes().any(|at| at == end)
    })
}

fn has_other_writer(round: &Recording) -> bool {
    // The service's last write may take effect late, and drill itself writes after the planned end.
    let outage = round.fault.active + WRITE_TIME..round.fault.planned_end.saturating_sub(WRITE_TIME);
    let has_puts = increases(round, &outage, |member| member.puts);
    has_puts.is_empty() || has_puts.contains(&true)
}

/// Includes the events before the first reading after the heal, which can be seconds late.
fn has_events_since_outage(round: &Recording) -> bool {
    let Some(base) = reading_before_heal(round) else { return false };
    readings(round, &round.working_time()).iter().any(|later| increase(base, later, |member| member.events) > 0)
}

/// Skips the last reading that began before the heal, because it may have ended afterwards.
fn reading_before_heal(round: &Recording) -> Option<&Census> {
    readings(round, &(Duration::ZERO..round.fault.ended())).into_iter().nth_back(1)
}

/// The readings in this time that all members have answered.
fn readings<'a>(round: &'a Recording, during: &Range<Duration>) -> Vec<&'a Census> {
    let complete = round.seen.censuses.iter().filter(|(at, census)| during.contains(at) && census.has_all_members());
    complete.map(|(_, census)| census).collect()
}

/// For each two consecutive readings in this time, whether a counter has increased between them.
fn increases(round: &Recording, during: &Range<Duration>, counter: fn(&Watches) -> u64) -> Vec<bool> {
    readings(round, during).windows(2).map(|pair| increase(pair[0], pair[1], counter) > 0).collect()
}

fn increase(earlier: &Census, later: &Census, counter: fn(&Watches) -> u64) -> u64 {
    let total = |census: &Census| census.watches.values().flatten().map(counter).sum::<u64>();
    total(later).saturating_sub(total(earlier))
}
