//! Tells from the service's traffic why it may have failed a round. No result depends on these guesses.

use super::{Case, catch_up, counts, rules};
use crate::drill::etcd::plan::{Complication, Effect};
use crate::drill::evidence::{Evidence, MARGIN, Stall, Stalled, describe};
use crate::inject::Flow;
use crate::record::outcome::{Breach, Cause, Lapse, Outcome};

/// The size of an HTTP/2 ping: plain, with TLS 1.3, and with TLS 1.2.
const PING_BYTES: [u64; 3] = [17, 39, 46];

pub(super) fn explain_disruption(case: Case, breach: Breach) -> Outcome {
    let Evidence { fault, .. } = case.evidence;
    let suspects = suspects(case);
    let is_recurring = matches!(breach, Breach::LongWaits { .. } | Breach::LateError { keeps_returning: true, .. });
    let late_failover = case.failover_time().filter(|after| *after + case.round.pace.stall() > case.limit());
    let recent: Vec<_> = case.contacts(Flow::Sent, (fault.active + fault.ended()) / 2..fault.ended()).collect();
    let uses_victim = recent.iter().any(|exchange| exchange.is_peer) || case.kept_connections().next().is_some();
    let has_tried_others = case.contacts(Flow::Sent, fault.active..fault.ended()).any(|exchange| !exchange.is_peer);
    let avoided = &case.round.before.avoided;

    let guess = if case.round.is_start() && !is_recurring {
        Cause::NeedsFirstMember
    } else if case.round.effect == Effect::Rolling {
        Cause::GracefulStop
    } else if case.round.effect == Effect::Isolated && uses_victim {
        Cause::IgnoresLeader { uses_v2: uses_v2(case) }
    } else if let Some(guess) = of_silent_connections(case, &suspects) {
        guess
    } else if is_recurring && uses_victim {
        Cause::KeepsTrying
    } else if !has_tried_others && !avoided.is_empty() {
        Cause::NotReturned(avoided.clone())
    } else if recent.is_empty() {
        Cause::Silent
    } else if late_failover.is_some() {
        Cause::Slow
    } else if uses_victim {
        Cause::Pinned
    } else {
        Cause::NotCaughtUp
    };
    let has_connection = suspects.iter().any(|stall| stall.connection().is_some());
    let stuck = if has_connection || breach == Breach::Stuck { describe(&suspects) } else { None };
    Outcome::Disrupted { breach, limit: case.limit(), cause: guess, late_failover, stuck }
}

pub(super) fn explain_lapse(case: Case, lapse: Lapse) -> Outcome {
    let guess = match (case.round.complication, of_failed_recovery(case)) {
        (Some(Complication::Restore), _) => Cause::Restored,
        (Some(Complication::Compaction), _) if catch_up::may_have_had_cancellation(case.round) => Cause::Compacted,
        (None, guess) | (_, guess @ Cause::Slow) => guess,
        (Some(Complication::Compaction), _) => Cause::Compacted,
        (Some(Complication::Start), _) => Cause::NeedsEtcdToStart,
    };
    Outcome::NotRecovered { lapse, limit: case.round.limits.for_recovery(), cause: guess }
}

fn of_failed_recovery(case: Case) -> Cause {
    let fault = case.evidence.fault;
    let middle = (fault.ended() + fault.end) / 2;
    let has_traffic =
        [Flow::Sent, Flow::Received].iter().any(|flow| case.contacts(*flow, middle..fault.end).next().is_some());
    if let Some(guess) = of_silent_connections(case, &rules::stuck_after_heal(case)) {
        guess
    } else if !has_traffic {
        Cause::Silent
    } else if case.contacts(Flow::Received, fault.ended()..middle).next().is_some() || lacks_watch_after_return(case) {
        Cause::NotCaughtUp
    } else {
        Cause::Slow
    }
}

/// Whether the service has had time to watch again since it reached etcd, and has not done so.
fn lacks_watch_after_return(case @ Case { round, .. }: Case) -> bool {
    let Some(reconnected) = rules::first_data_after(case, round.fault.ended()) else { return false };
    counts::lacks_watch_after(round, reconnected + round.pace.stall())
}

fn of_silent_connections(case: Case, stalls: &[Stall]) -> Option<Cause> {
    let mut guess = None;
    for stall in stalls {
        let Some(connection) = stall.connection() else { continue };
        let writes = connection.transfers(case.round.fault.active + MARGIN, stall.until);
        if writes.iter().any(|transfer| PING_BYTES.contains(&transfer.bytes_written)) {
            return Some(Cause::SlowKeepalive);
        }
        if stall.is_open {
            guess = Some(Cause::NoTimeout { uses_v2: uses_v2(case) });
        }
    }
    guess
}

fn uses_v2(Case { round, .. }: Case) -> bool {
    round.seen.censuses.iter().any(|(_, census)| census.has_v2_client())
}

/// What was stuck, followed by the connections in use that have then been silent for half of the limit. One of those
/// may explain a failure, even if it carries both a watch and requests and so shows no stall.
pub(super) fn suspects(case: Case<'_>) -> Vec<Stall<'_>> {
    let Evidence { sockets, fault, .. } = case.evidence;
    let mut stalls = rules::stuck(case);
    for connection in &sockets.connections {
        let last_receipt = connection.receipts.iter().rfind(|at| **at < fault.ended());
        let last_use = last_receipt.copied().unwrap_or(connection.first_seen);
        let from = last_use.max(fault.injected);
        let was_connected = connection.last.tcp.written > 0;
        let until = if was_connected { connection.last_established } else { connection.last_seen }.min(fault.ended());
        if last_use > fault.working_since && until > from + case.limit() / 2 {
            let is_open = until + MARGIN >= fault.ended();
            stalls.push(Stall { subject: Stalled::Connection(connection), from, until, is_open });
        }
    }
    stalls
}
