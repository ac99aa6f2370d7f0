//! The ways in which a round of `--etcd` can prove nothing.
//!
//! Many requests never need etcd, such as a health check or a read from a cache. A round with such requests passes only
//! if the service's own traffic has moved to another member.

use std::net::SocketAddr;
use std::time::Duration;

use super::{Case, Recording, catch_up, counts, rules};
use crate::drill::etcd::plan::{Demand, Effect};
use crate::drill::evidence::{Evidence, MARGIN, Pace};
use crate::inject::{Flow, Verdict};
use crate::linux::netlink::sockets::TcpTimer;
use crate::record::outcome::{CacheSign, Outcome};

/// Go's HTTP client and Netty give a connect 30 s, even after its request has timed out.
const CONNECT_TIME: Duration = Duration::from_secs(31);

/// Why the failure may not have reached the service.
pub(super) fn about_failure(case @ Case { round, evidence }: Case) -> Option<Outcome> {
    let fault = &round.fault;
    let reasons = evidence.untested(None, fault.missed_error.as_ref());
    if !reasons.is_empty() {
        return Some(Outcome::Inconclusive {
            reasons,
            hint: fault.missed_error.as_ref().and(evidence.untested_hint(None)),
        });
    }
    if let Err(health) = &round.confirmed {
        return Some(Outcome::NotConfirmed(health.clone()));
    }
    if let Some(server) = unknown_server(round) {
        return Some(Outcome::UnknownAddress(server));
    }
    if was_affected(case) {
        return None;
    }

    let has_worked = !rules::is_any_broken(case);
    match about_missing_parts(case) {
        Some(missing) if has_worked => Some(missing),
        _ => Some(Outcome::NotAffected { has_worked }),
    }
}

pub(super) fn has_failure_reached_service(case @ Case { round, evidence }: Case) -> bool {
    evidence.has_fault_held() && round.confirmed.is_ok() && unknown_server(round).is_none() && was_affected(case)
}

/// A server on a client port may be a member at an address that no fault covers.
fn unknown_server(Recording { before, fault, seen, .. }: &Recording) -> Option<SocketAddr> {
    let servers = seen.sockets.other_servers_since(fault.working_since);
    servers.difference(&before.excepted).copied().find(|server| fault.server_ports.contains(&server.port()))
}

/// What the service's own results and sockets show. The traffic of members and checks is not among them.
fn was_affected(case @ Case { round, evidence }: Case) -> bool {
    let fault = &round.fault;
    let has_sent = evidence.has_sent_to_peer_during_fault();
    let mut connections = evidence.sockets.connections.iter();
    match round.effect {
        Effect::Blocked | Effect::Flapping => {
            fault.evidence.verdict() != Verdict::Untested
                && (has_sent || has_reacted(evidence) || !rules::stuck(case).is_empty())
        }
        Effect::Isolated | Effect::Down | Effect::MajorityDown | Effect::Rolling => {
            has_sent
                || connections.any(|one| one.first_seen <= fault.injected && one.last_established >= fault.requested)
        }
        // An election affects every member, and its round starts only if the service uses one.
        Effect::Deposed => true,
    }
}

fn has_reacted(evidence @ Evidence { trace, fault, pace, assume, .. }: Evidence) -> bool {
    // An earlier round may have slowed the service down.
    let period = pace.period.max(trace.longest_gap(fault.working_since, fault.requested, assume));
    let has_waited = trace.longest_gap(evidence.injection(), fault.ended(), assume) > Pace { period, ..pace }.stall();
    has_waited || !evidence.errors_during_fault().is_empty()
}

/// Why the successes under the failure may have come from a cache.
pub(super) fn about_successes(case @ Case { round, evidence }: Case) -> Option<Outcome> {
    if round.demand == Demand::Recovery || round.limits.allows_offline {
        return None;
    }
    let fault = &round.fault;
    let sign = match evidence.longest_time_without(case.data_from_healthy(), fault.active) {
        None => CacheSign::NoData(fault.ended().saturating_sub(fault.active)),
        Some(time) if time > case.limit() + MARGIN => CacheSign::NoData(time),
        Some(_) if has_reacted(evidence) || round.has_events() => return None,
        Some(time) if time > round.pace.stall() && !has_traffic_moved(case) => CacheSign::NotMoved,
        Some(_) => {
            let before = fault.working_since..fault.requested;
            let sockets = &round.seen.sockets;
            CacheSign::LeftBehind(sockets.process_left_behind(
                &round.before.failing,
                &before,
                &round.unusable(),
                &round.working_time(),
            )?)
        }
    };
    Some(Outcome::Cached(sign))
}

/// The evidence for a failover if the requests do not need etcd. Data from a member that was in use anyway may be a
/// lease or a ping, and a connection that stays with the victim may be a watch.
fn has_traffic_moved(case @ Case { round, .. }: Case) -> bool {
    if !case.must_move() || round.has_watch_moved() {
        return true;
    }
    let unused = &round.before.unused;
    let has_new_member =
        unused.is_empty() || case.data_from_healthy().any(|timed| unused.contains(&timed.exchange.contact.endpoint));
    let late = round.fault.injected + case.limit()..round.fault.ended();
    let still_polls_victim = case.contacts(Flow::Received, late).any(|exchange| exchange.is_peer);
    has_new_member && case.kept_connections().next().is_none() && !still_polls_victim
}

/// What the requests may not have noticed.
pub(super) fn about_missing_parts(case @ Case { round, .. }: Case) -> Option<Outcome> {
    let lacks_check = round.seen.awaited_check.map(Outcome::CheckNotRun);
    if round.limits.allows_offline {
        return lacks_check;
    }
    if has_lost_watch_on_shared_cluster(case) {
        return Some(Outcome::WatchesMissing(None));
    }
    if catch_up::has_cancelled_watch(round) {
        return Some(Outcome::WatchCancelled);
    }
    if catch_up::lacks_events(round) {
        return Some(Outcome::NoEvents);
    }
    let endless_connect = longest_pending_connect(case).filter(|time| *time > connect_limit(case));
    counts::missing(round).or(endless_connect.map(Outcome::EndlessConnect)).or(lacks_check)
}

/// Of the connects that began within `--down`, and that a victim has left unanswered until the end of the failure. A
/// thread that is blocked in one looks like a harmless reconnect in the background.
pub(super) fn longest_pending_connect(Case { round, evidence }: Case) -> Option<Duration> {
    let fault = &round.fault;
    if round.demand != Demand::Failover {
        return None;
    }
    let connect = evidence.sockets.connections.iter().find(|one| {
        let has_lasted = one.closed.is_none_or(|closed| closed > fault.ended());
        let is_retransmitting = matches!(one.timer_at(fault.ended()), Some((TcpTimer::Retransmission, _)));
        one.first_seen <= fault.planned_end
            && has_lasted
            && is_retransmitting
            && one.transfers(Duration::ZERO, fault.ended()).is_empty()
    })?;
    Some(evidence.trace.pauses.unpaused(connect.first_seen, fault.ended()))
}

pub(super) fn connect_limit(case: Case) -> Duration {
    CONNECT_TIME.max(case.round.limits.stuck.unwrap_or(case.limit()))
}

/// Beside other clients, the counts show only that some watch is new. So one watch that resumes is enough.
pub(super) fn has_lost_watch_on_shared_cluster(case @ Case { round, evidence }: Case) -> bool {
    let Recording { before, fault, .. } = round;
    if !before.is_shared || round.has_events() {
        return false;
    }
    let had_events = !before.roles.watched_members.is_empty()
        || case.kept_connections().any(|one| one.has_frequent_events(fault.working_since, fault.requested));
    // A watch that does not need to move continues on a connection that has outlasted the failure.
    let may_have_survived = round.demand != Demand::Failover
        && evidence
            .sockets
            .open_connections()
            .any(|one| one.first_seen <= fault.injected && one.last.tcp.is_established());
    had_events || (before.has_watch_on_victim && !may_have_survived && !counts::has_new_watch(round))
}
