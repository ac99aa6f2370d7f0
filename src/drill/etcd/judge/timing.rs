//! Tells the runner whether the verdict needs more time. That can make a failure last longer than `--down`, but never
//! shorter. Every wait ends, because what it waits for either happens or exceeds its limit.

use std::time::Duration;

use super::{Case, Recording, catch_up, counts, doubts, rules};
use crate::drill::etcd::plan::Demand;
use crate::drill::evidence::{Assume, Evidence, MARGIN, have_stopped};

/// Errors and long waits have not stopped unless there has been none for this long.
const QUIET: Duration = Duration::from_secs(5);
/// With a slow request, `--settle` alone would accept a service that fails every third one.
const RECOVERY_SUCCESSES: u64 = 5;

impl Recording {
    /// Whether to hold the failure, or after the heal to keep observing.
    pub(crate) fn is_undecided(&self) -> bool {
        let fault = &self.fault;
        if fault.end < fault.planned_end {
            return true;
        }
        let sockets = self.seen.sockets.focused_on(&self.before.failing);
        let case = self.case(&sockets, Assume::Best);
        if self.is_overloaded() || rules::is_any_broken(case) {
            return false;
        }
        if self.is_in_grace() && !self.working_time().is_empty() {
            return true;
        }
        // A run of a check takes at most `--down`, and the one before it may not have counted.
        let end_of_grace = self.grace.and_then(|grace| grace.until).unwrap_or_default();
        let awaited_since = fault.healed.unwrap_or(fault.planned_end).max(end_of_grace);
        if self.seen.awaited_check.is_some() && fault.end < awaited_since + fault.down * 2 {
            return true;
        }
        if fault.healed.is_some() { is_recovery_undecided(case) } else { is_failure_undecided(case) }
    }

    /// Paused time counts towards no limit, so it needs its own.
    pub(super) fn is_overloaded(&self) -> bool {
        self.seen.trace.pauses.total() > self.limits.timeout
    }
}

/// Whether something that was waiting at the end of `--down` still is.
fn is_failure_undecided(case @ Case { round, evidence }: Case) -> bool {
    let Evidence { trace, fault, .. } = evidence;
    if trace.pauses.unpaused(fault.active, fault.end) < fault.least_observation() {
        return true;
    }
    if round.demand == Demand::Recovery {
        return false;
    }

    let awaits_success = !trace.successes().any(|at| at > fault.planned_end);
    let last_data = case.data_from_healthy().next_back().map_or(fault.active, |timed| timed.before);
    let awaits_data =
        last_data <= fault.planned_end && trace.pauses.unpaused(last_data, fault.end) <= case.limit() + MARGIN;
    let awaits_reply = rules::stalls(case).iter().any(|stall| stall.is_open && stall.from <= fault.planned_end);
    let awaits_connect = doubts::longest_pending_connect(case).is_some_and(|time| time <= doubts::connect_limit(case));
    // A watch that has moved just within the limit is not in etcd's counts yet.
    let awaits_watch = trace.pauses.unpaused(fault.injected, fault.end) <= case.limit() + QUIET
        && doubts::has_lost_watch_on_shared_cluster(case);
    awaits_success
        || awaits_watch
        || awaits_data
        || awaits_reply
        || awaits_connect
        || may_trouble_return(case)
        || counts::are_undecided(round)
}

/// Whether the next of a series of errors or long waits may still be due.
fn may_trouble_return(case @ Case { round, evidence }: Case) -> bool {
    let waits: Vec<_> = rules::waits_for_victim(case, rules::long_wait(case)).iter().map(|wait| wait.end).collect();
    let is_quiet =
        [evidence.errors_during_fault(), waits].iter().all(|times| have_stopped(times, QUIET, round.fault.end));
    round.demand == Demand::Failover && !is_quiet
}

fn is_recovery_undecided(case @ Case { round, evidence }: Case) -> bool {
    let Evidence { trace, fault, .. } = evidence;
    let Some(streak) = rules::recovery_streak(case) else { return true };
    let after_first_success = trace.since(fault.ended()).iter().skip_while(|event| event.error().is_some());
    let relapses: Vec<_> = after_first_success.filter(|event| event.error().is_some()).map(|event| event.at).collect();
    let is_steady = trace.pauses.unpaused(streak.first, streak.last) >= round.pace.settle
        && trace.count_successes(streak.first) >= RECOVERY_SUCCESSES
        && have_stopped(&relapses, QUIET, streak.last);

    let has_time = trace.pauses.unpaused(fault.ended(), fault.end) <= round.limits.for_recovery();
    let lacks_watch = doubts::has_lost_watch_on_shared_cluster(case) || catch_up::is_undecided(case);
    let awaits_watch = has_time && round.demand == Demand::Recovery && lacks_watch;
    let awaits_data = rules::first_data_after(case, rules::end_of_errors(case)).is_none();
    let awaits_reply = rules::stalls_after_heal(case).iter().any(|stall| stall.is_open);
    !is_steady || awaits_watch || awaits_data || awaits_reply || counts::are_undecided(round)
}
