//! Whether the service's watches have caught up after a compaction, a restore or a start without etcd.
//!
//! etcd counts a watch that it has cancelled, or that waits for a future revision, as open. So the evidence is the
//! messages that etcd has sent, and a request that has written a key during the outage and waited through the heal.

use std::ops::Range;
use std::time::Duration;

use super::{Case, Census, Changes, Recording, counts, rules};
use crate::cluster::Watches;
use crate::drill::etcd::plan::{Complication, Demand};
use crate::record::outcome::Outcome;

/// Enough time for a request to write its key.
pub(crate) const WRITE_TIME: Duration = Duration::from_secs(1);
/// Enough time for a service with an open watch to show the keys that it has read.
const READ_TIME: Duration = Duration::from_secs(3);

impl Recording {
    /// Whether the service is cut off from a cluster that accepts writes, and cannot simply resume afterwards.
    pub(crate) fn misses_writes(&self) -> bool {
        self.complication.is_some() && self.demand == Demand::Recovery && !self.effect.is_real()
    }

    /// Whether the requests need etcd, but neither they nor any other program write to it.
    pub(crate) fn may_be_only_writer(&self) -> bool {
        if self.before.is_shared || self.before.has_setup_keys {
            return false;
        }
        let healed = self.fault.ended();
        let has_kept_working = self.seen.trace.successes().any(|at| at < healed && at + self.pace.stall() > healed);
        self.seen.lacks_write && !has_kept_working
    }

    fn must_catch_up(&self) -> bool {
        self.misses_writes() && self.uses_watches()
    }

    /// The expected count is zero for a service that polls with short watches, or has only just opened its first one.
    fn uses_watches(&self) -> bool {
        self.before.counts.watches > 0 || (!self.before.is_shared && self.has_watched_while_working())
    }

    /// Leaves out starts and recoveries, in which a service may watch only to wait for its lock.
    fn has_watched_while_working(&self) -> bool {
        let mid_outage = (self.fault.active + self.fault.ended()) / 2;
        let readings = readings(self, &(self.before.working_since..mid_outage));
        let (Some(first), Some(last)) = (readings.first(), readings.last()) else { return false };
        total(first, |member| member.open) > 0 || increase(first, last, |member| member.started) > 0
    }
}

/// Whether a later event or a new watch can still change the verdict.
pub(super) fn is_undecided(case @ Case { round, .. }: Case) -> bool {
    let reconnected = rules::first_data_after(case, round.fault.ended()).unwrap_or_default();
    let awaits_reading = readings(round, &(reconnected..round.fault.end)).len() < 2;
    let awaits_event = round.may_be_only_writer() && !do_watches_see_own_writes(round);
    (round.must_catch_up() && (awaits_reading || awaits_event)) || lacks_events(round) || has_cancelled_watch(round)
}

/// Whether a watch must have had an event by now. After a compaction, a watch that was quiet before may stay quiet.
pub(super) fn lacks_events(round: &Recording) -> bool {
    let needs_events = match round.complication {
        Some(Complication::Restore) => true,
        Some(Complication::Compaction) => {
            events_between_readings(round, &(Duration::ZERO..round.fault.requested)).ends_with(&[true, true])
        }
        Some(Complication::Start) | None => false,
    };
    let has_events = events_between_readings(round, &round.working_time()).contains(&true);
    needs_events && round.uses_watches() && !has_events
}

/// Whether etcd has cancelled a watch at a compacted revision, and the service has not replaced it.
///
/// A cancellation is a message that is neither a reply nor an event. It follows its request within 100 ms, so the next
/// reading shows how many of the requested watches have survived. It is enough that all have survived once, because
/// later progress notifications also look like cancellations.
pub(super) fn has_cancelled_watch(round: &Recording) -> bool {
    if round.complication != Some(Complication::Compaction) {
        return false;
    }
    let Some(base) = reading_before_heal(round) else { return false };

    let mut has_cancellation = false;
    let after_heal = readings(round, &round.working_time());
    for (reading, next) in after_heal.iter().zip(after_heal.iter().skip(1)) {
        let requested = count_requests(base, reading);
        let cancelled = count_cancellations(base, next);
        if requested.saturating_sub(cancelled) >= round.before.counts.watches {
            return false;
        }
        has_cancellation |= cancelled > 0;
    }
    has_cancellation
}

/// Only for a hint, because it also counts a watch that the service has replaced, and a progress notification.
pub(super) fn may_have_had_cancellation(round: &Recording) -> bool {
    let Some(base) = reading_before_heal(round) else { return false };
    readings(round, &round.working_time()).iter().any(|later| count_cancellations(base, later) > 0)
}

fn count_cancellations(base: &Census, later: &Census) -> u64 {
    let explained = count_requests(base, later) + increase(base, later, |member| member.events);
    increase(base, later, |member| member.responses).saturating_sub(explained)
}

/// The requests on watch streams, without the ends of streams that etcd 3.6 counts among them.
///
/// A gRPC client's stream ends when it closes. A stream of the JSON gateway ends right after its only request, although
/// it stays open. So the number of streams is the answer, unless the counts show one with several requests.
/// If a service has such a stream beside one of the gateway, the result is too high, and can hide a cancellation.
fn count_requests(base: &Census, later: &Census) -> u64 {
    let received = increase(base, later, |member| member.requests);
    if !later.watches.values().flatten().any(|member| member.counts_stream_ends) {
        return received;
    }

    let started = increase(base, later, |member| member.started);
    let closed = increase(base, later, |member| member.closed.unwrap_or_default());
    let open_streams = total(later, |member| member.started.saturating_sub(member.closed.unwrap_or_default()));
    let has_shared_stream = received > started * 2 || total(later, |member| member.open) > open_streams;
    if has_shared_stream { received.saturating_sub(closed) } else { started }
}

/// The outcome of a round whose requests could succeed although the service has missed changes.
///
/// It is never a pass. If a service is the only writer of its keys, its request has no write to wait for.
pub(super) fn unproven(case @ Case { round, .. }: Case) -> Option<Outcome> {
    if !round.must_catch_up() || case.has_restarted() || has_request_waited_for_write(round) {
        return None;
    }
    let is_only_writer = round.may_be_only_writer() && do_watches_see_own_writes(round);
    Some(if is_only_writer { Outcome::WatchesOwnKeys } else { Outcome::CatchUpUnproven })
}

/// etcd does not count events by watch. With several watches, all events may be those of an election, while another
/// watch is on a configuration.
fn do_watches_see_own_writes(round: &Recording) -> bool {
    let other_watches = round.before.counts.watches.saturating_sub(1);
    if let Some(Changes { keys, events }) = round.seen.after_revocation {
        // Each change gives a watch at most one event, so every watch has had one.
        return events > other_watches * keys;
    }
    other_watches == 0 && has_events_since_outage(round)
}

/// The outcome of a start with a member down, if only a later request has succeeded, after one had waited in vain.
///
/// The service may have skipped its first read. But its start script may also have overwritten the request's key.
pub(super) fn missed_first_write(round: &Recording) -> Option<Outcome> {
    if !round.is_start() || round.demand != Demand::Failover || round.before.counts.watches == 0 {
        return None;
    }
    let watching_since = counts::first_time_with_all_watches(round)?;
    let trace = &round.seen.trace;
    let first_success = trace.successes().find(|at| *at > round.fault.active)?;
    let has_waited_in_vain = trace.operations().iter().any(|request| {
        let is_long_wait = request.start < watching_since && request.end > Some(watching_since + READ_TIME);
        is_long_wait && request.end < Some(first_success)
    });
    has_waited_in_vain.then_some(Outcome::MissedFirstWrite)
}

fn has_request_waited_for_write(round: &Recording) -> bool {
    let healed = round.fault.ended();
    let trace = &round.seen.trace;
    let has_waiting_request_succeeded = trace.operations().iter().any(|request| {
        let has_waited = request.start + WRITE_TIME < healed && request.end > Some(healed);
        has_waited && trace.successes().any(|at| Some(at) == request.end)
    });
    has_waiting_request_succeeded && !round.seen.lacks_write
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

/// For each two consecutive readings in this time, whether a member has sent an event between them.
fn events_between_readings(round: &Recording, during: &Range<Duration>) -> Vec<bool> {
    readings(round, during).windows(2).map(|pair| increase(pair[0], pair[1], |member| member.events) > 0).collect()
}

fn increase(earlier: &Census, later: &Census, counter: fn(&Watches) -> u64) -> u64 {
    total(later, counter).saturating_sub(total(earlier, counter))
}

fn total(census: &Census, counter: fn(&Watches) -> u64) -> u64 {
    census.watches.values().flatten().map(counter).sum()
}
