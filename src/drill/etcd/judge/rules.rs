//! The rules that fail a round. `docs/drills.md` summarizes them, so change both.
//!
//! The service's usual pace is no limit. It may slow down as long as it meets the limits that the user has set.

use std::ops::Range;
use std::time::Duration;

use super::{Case, FailedCheck, Recording, counts};
use crate::drill::etcd::plan::Demand;
use crate::drill::evidence::{
    Assume, Evidence, FaultHistory, MARGIN, Observed, Pace, Stall, Stalled, Streak, describe,
};
use crate::inject::Flow;
use crate::record::outcome::{Breach, Lapse, Moment, Outcome};

/// Shorter waits also occur on a busy machine.
const LONG_WAIT: Duration = Duration::from_secs(4);
/// gRPC reconnects in the background, and gives each attempt 20 s.
const RECONNECT_TIME: Duration = Duration::from_secs(21);
/// A new connection on which the service has written no more than this carries only an HTTP/2 preface.
const PREFACE_BYTES: u64 = 64;

pub(super) fn is_any_broken(case: Case) -> bool {
    exited(case).is_some()
        || check_failed(case.round).is_some()
        || disrupted(case).is_some()
        || not_recovered(case).is_some()
        || not_reconnected(case).is_some()
}

pub(super) fn exited(Case { round, evidence }: Case) -> Option<Outcome> {
    if evidence.limits.allows_restart {
        return None;
    }
    let exit = evidence.trace.since(round.fault.requested).iter().find(|event| {
        matches!(event.observed, Observed::Exit(_)) && !round.grace.is_some_and(|grace| grace.covers(event.at))
    })?;
    Some(Outcome::Exited { when: moment(evidence.fault, exit.at), exit: exit.error()?.to_owned() })
}

pub(super) fn check_failed(round: &Recording) -> Option<Outcome> {
    let FailedCheck { check, at, message } = round.seen.failed_check.clone()?;
    let has_lost_keys = counts::has_lost_keys(round);
    Some(Outcome::CheckFailed { when: moment(&round.fault, at), check, message, has_lost_keys })
}

fn moment(fault: &FaultHistory, at: Duration) -> Moment {
    match fault.healed.and_then(|healed| at.checked_sub(healed)) {
        Some(time) => Moment::AfterHeal(time),
        None => Moment::IntoFailure(at.saturating_sub(fault.injected)),
    }
}

/// The rules that apply while the service has a member left.
pub(super) fn disrupted(case: Case) -> Option<Breach> {
    let breach = match case.round.demand {
        Demand::Failover => gap(case).or_else(|| late_error(case)).or_else(|| long_waits(case)),
        Demand::ShortGaps => gap(case),
        Demand::Recovery => None,
    };
    let breach = breach.or_else(|| stuck(case).first().map(|_| Breach::Stuck))?;

    // A request that drill stops at the limit breaks several rules, and a short pause must not choose among them.
    let whole_gap = gap(Case { evidence: case.evidence.assuming(Assume::Worst), ..case });
    Some(whole_gap.unwrap_or(breach))
}

fn gap(case: Case) -> Option<Breach> {
    let gap = case.evidence.longest_gap_until(case.round.fault.ended());
    (gap > case.limit()).then_some(Breach::Gap(gap))
}

fn late_error(case @ Case { evidence, .. }: Case) -> Option<Breach> {
    let (at, message) = evidence.trace.first_error(evidence.errors_during_fault().pop()?)?;
    let after = evidence.since_injection(at);
    let keeps_returning = evidence.do_errors_keep_returning();
    if after <= case.limit() {
        return None;
    }
    Some(Breach::LateError { after, message: message.to_owned(), keeps_returning })
}

/// A request that waits for the victim and then succeeds on another member has no error, and may meet the limit. One
/// such wait is a failover. A service that keeps waiting has not left the victim.
fn long_waits(case: Case) -> Option<Breach> {
    let threshold = long_wait(case);
    let waits = waits_for_victim(case, threshold);
    let last_end = case.evidence.since_injection(waits.last()?.end);
    if waits.len() <= 1 || last_end <= case.limit() {
        return None;
    }
    Some(Breach::LongWaits { count: waits.len(), threshold, last_end })
}

/// Uses the warm-up's median request, because one that was slow while the leadership moved must not excuse later waits.
pub(super) fn long_wait(case: Case) -> Duration {
    let Evidence { trace, fault, pace, .. } = case.evidence;
    let mut lengths = Vec::new();
    for operation in trace.operations().iter().filter(|operation| operation.start >= fault.working_since) {
        if let Some(end) = operation.end.filter(|end| *end < fault.requested) {
            lengths.push(end.saturating_sub(operation.start));
        }
    }
    lengths.sort();
    let median = lengths.get(lengths.len().saturating_sub(1) / 2).copied().unwrap_or_default();

    let period = pace.period.max(median);
    LONG_WAIT.max(case.limit() / 4).max(Pace { period, ..pace }.stall() * 2)
}

/// The gaps and requests under the failure that took longer than `threshold`, and in which the service contacted a
/// victim. Of those that overlap, only the first to end counts.
pub(super) fn waits_for_victim(case: Case, threshold: Duration) -> Vec<Range<Duration>> {
    let Evidence { trace, fault, assume, .. } = case.evidence;
    let end = fault.ended();
    let mut times = vec![fault.injected];
    times.extend(trace.successes().filter(|at| (fault.injected..end).contains(at)).chain([end]));
    let mut waits: Vec<_> = times.windows(2).map(|pair| pair[0]..pair[1]).collect();
    waits.extend(trace.operations().iter().map(|one| one.start.max(fault.injected)..one.end.unwrap_or(end).min(end)));

    waits.retain(|wait| trace.elapsed(wait.start, wait.end, assume) > threshold);
    waits.retain(|wait| case.contacts(Flow::Sent, wait.clone()).any(|exchange| exchange.is_peer));
    waits.sort_by_key(|wait| wait.end);
    waits.dedup_by(|later, earlier| later.start < earlier.end);
    waits
}

/// The requests and connections that have waited too long under the failure.
pub(super) fn stuck(case: Case<'_>) -> Vec<Stall<'_>> {
    let mut stalls = stalls(case);
    stalls.retain(|stall| !is_new(case, stall) || stall.length() > RECONNECT_TIME);
    case.evidence.limits_during_fault().overdue(&stalls)
}

/// The requests and connections that wait under the failure. A new connection counts only if it carries a request.
pub(super) fn stalls(case @ Case { round, evidence }: Case<'_>) -> Vec<Stall<'_>> {
    if round.demand == Demand::Recovery {
        return Vec::new();
    }
    let mut stalls = evidence.stalls_during_fault();
    let end = evidence.fault.ended();
    for connection in &evidence.sockets.connections {
        let Some(wait) = connection.waits.iter().rfind(|wait| wait.from < end) else { continue };
        let written: u64 = connection.transfers(Duration::ZERO, end).iter().map(|one| one.bytes_written).sum();
        let is_open = wait.until >= end.min(evidence.sockets.last_sample());
        let until = wait.from + evidence.trace.pauses.unpaused(wait.from, wait.until.min(end));
        let stall = Stall { subject: Stalled::Connection(connection), from: wait.from, until, is_open };
        if is_new(case, &stall) && written > PREFACE_BYTES {
            stalls.push(stall);
        }
    }
    without_abandoned(case, stalls)
}

fn is_new(case: Case, stall: &Stall) -> bool {
    stall.connection().is_some_and(|connection| connection.first_seen > case.evidence.old_connection_cutoff())
}

/// A gRPC client leaves a member that still answers by cancelling its streams. That gets no reply, and the connection
/// stays open. So only a watch that has not moved is stuck there.
fn without_abandoned<'a>(case: Case, mut stalls: Vec<Stall<'a>>) -> Vec<Stall<'a>> {
    if case.round.effect.still_answers() {
        let FaultHistory { working_since, requested, .. } = case.round.fault;
        let has_moved = case.round.has_watch_moved();
        stalls.retain(|stall| match stall.connection() {
            Some(one) => {
                !has_moved && case.evidence.is_stream(one) && one.has_frequent_events(working_since, requested)
            }
            None => true,
        });
    }
    stalls
}

pub(super) fn not_recovered(case @ Case { evidence, .. }: Case) -> Option<Lapse> {
    let healed = evidence.fault.healed?;
    let limit = evidence.limits.for_recovery();
    let after = time_until_working(case);
    let lapse = if after > limit {
        let last_error = evidence.trace.last_error().filter(|(at, _)| *at > healed);
        let last_success = evidence.trace.successes().next_back().and_then(|at| at.checked_sub(healed));
        Lapse::NotWorking { after, last_success, last_error: last_error.map(|(_, message)| message.to_owned()) }
    } else if case.round.demand != Demand::Recovery && evidence.longest_gap() > case.limit() {
        Lapse::Gap { length: evidence.longest_gap(), limit: case.limit() }
    } else {
        Lapse::Stuck(describe(&stuck_after_heal(case))?)
    };
    Some(lapse)
}

/// A service that only answers from its cache has not recovered either.
pub(super) fn not_reconnected(case @ Case { round, evidence }: Case) -> Option<Lapse> {
    let mut limit = evidence.limits.for_recovery();
    if round.demand != Demand::Recovery {
        limit = limit.max(case.limit());
    }
    let is_late = [round.fault.healed?, end_of_errors(case)].into_iter().any(|since| {
        let until = first_data_after(case, since).unwrap_or(round.fault.end);
        evidence.trace.elapsed(since, until, evidence.assume) > limit
    });
    is_late.then_some(Lapse::NoData { limit })
}

/// The successes since the heal that no error and no gap above the limit has followed.
pub(super) fn recovery_streak(case: Case) -> Option<Streak> {
    let Evidence { trace, fault, assume, .. } = case.evidence;
    trace.streak(fault.healed?, fault.end, case.limit(), assume)
}

/// From the heal until the service worked for good, or until now if it does not work.
pub(super) fn time_until_working(case: Case) -> Duration {
    let Evidence { trace, fault, assume, .. } = case.evidence;
    if case.round.demand == Demand::Recovery {
        return case.evidence.since_recovery_start(recovery_streak(case).map_or(fault.end, |streak| streak.first));
    }
    let streak = trace.streak(fault.active, fault.end, case.limit(), assume);
    trace.elapsed(fault.ended(), streak.map_or(fault.end, |streak| streak.first), assume)
}

/// The heal, or the last error after it. Earlier data proves nothing, because that error may have made the service give
/// up etcd.
pub(super) fn end_of_errors(Case { evidence, .. }: Case) -> Duration {
    let last_error = evidence.trace.last_error().map_or(Duration::ZERO, |(at, _)| at + MARGIN);
    last_error.max(evidence.fault.ended())
}

pub(super) fn first_data_after(Case { evidence, .. }: Case, since: Duration) -> Option<Duration> {
    evidence.sockets.exchanges(Flow::Received).map(|timed| timed.before).find(|at| *at > since)
}

pub(super) fn stalls_after_heal(case: Case<'_>) -> Vec<Stall<'_>> {
    let pace = Pace { period: case.limit(), ..case.round.pace };
    without_abandoned(case, Evidence { pace, ..case.evidence }.stalls_after_fault())
}

pub(super) fn stuck_after_heal(case: Case<'_>) -> Vec<Stall<'_>> {
    case.evidence.limits_after_fault().overdue(&stalls_after_heal(case))
}
