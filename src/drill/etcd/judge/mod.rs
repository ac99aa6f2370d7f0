//! Judges the recording of one failure of `--etcd`.
//!
//! `rules` has what fails a round, `doubts`, `counts` and `catch_up` what leaves it untested, and `causes` what selects
//! a hint. `timing` tells the runner whether something is still undecided.

mod catch_up;
mod causes;
mod counts;
mod doubts;
mod grace;
mod rules;
mod strip;
mod timing;
mod watch_owners;

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::ops::Range;
use std::time::Duration;

use serde::{Deserialize, Serialize};

pub(super) use self::catch_up::WRITE_TIME;
pub(crate) use self::counts::{Census, Counts};
pub(super) use self::counts::{MAX_TTL, are_leases_renewed};
pub(crate) use self::grace::Grace;
pub(super) use self::watch_owners::{OpenWatches, WatchOwners};
use super::plan::{Complication, Demand, Effect};
use crate::drill::evidence::{
    Activity, Assume, Connection, Evidence, FaultHistory, Findings, MARGIN, MAX_STUCK, Measured, Pace, TimedExchange,
    Trace, stuck_connections,
};
use crate::drill::options::Limits;
use crate::fault::time::ms;
use crate::inject::{Exchange, Flow};
use crate::record::outcome::{CheckKind, Note, Outcome};
use crate::record::{EtcdRound, EvidenceKind, MemberRoles, RoundReport, RoundResult};

/// A shorter pause of drill does not let a pool close its idle connections.
const POOL_TIMEOUT: Duration = Duration::from_secs(1);

/// Packets per second. Services that pause between their attempts send a third of this at most.
const FLOOD_RATE: u64 = 100;

/// All that the verdict depends on. Times count from the start of the round.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Recording {
    pub(crate) demand: Demand,
    pub(crate) effect: Effect,
    pub(crate) complication: Option<Complication>,
    /// They include the extra time of a grace period.
    pub(crate) limits: Limits,
    pub(crate) grace: Option<Grace>,
    pub(crate) pace: Pace,
    pub(crate) before: BeforeFailure,
    pub(crate) fault: FaultHistory,
    /// When the failure was known to be in effect, or else what the health checks have found instead.
    pub(crate) confirmed: Result<Duration, String>,
    pub(crate) seen: Observations,
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct BeforeFailure {
    pub(crate) roles: MemberRoles,
    /// The endpoints of the victims.
    pub(crate) failing: BTreeSet<SocketAddr>,
    /// The endpoints of the members that sent the service no data.
    pub(crate) unused: BTreeSet<SocketAddr>,
    /// The servers that `--except` declares not to be members, such as those of a second cluster.
    pub(crate) excepted: BTreeSet<SocketAddr>,
    /// The members that the service has left in earlier rounds, and does not use now.
    pub(crate) avoided: Vec<String>,
    pub(crate) counts: Counts,
    /// In a start round, this refers to the service's old run.
    pub(crate) working_since: Duration,
    /// Whether `--setup` has written keys to the private cluster.
    pub(crate) has_setup_keys: bool,
    /// Whether etcd's counts include other clients.
    pub(crate) is_shared: bool,
    /// The watches that are known to belong to other clients.
    pub(crate) foreign_watches: u64,
    pub(crate) has_watch_on_victim: bool,
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Observations {
    pub(crate) trace: Trace,
    /// Every member is a peer.
    pub(crate) sockets: Activity,
    pub(crate) censuses: Vec<(Duration, Census)>,
    pub(crate) failed_check: Option<FailedCheck>,
    /// A check that has not had a run that counts.
    pub(crate) awaited_check: Option<CheckKind>,
    /// Whether the request that drill started just before the heal has written nothing to etcd.
    pub(crate) lacks_write: bool,
    /// Set if drill has revoked the service's leases after the round, to see whether it watches their keys.
    pub(crate) after_revocation: Option<Changes>,
    #[serde(skip)]
    pub(crate) notes: Vec<Note>,
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct FailedCheck {
    pub(crate) check: CheckKind,
    pub(crate) at: Duration,
    pub(crate) message: String,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Changes {
    /// How often a key was written or deleted.
    pub(crate) keys: u64,
    /// The events that etcd has sent for those changes.
    pub(crate) events: u64,
}

/// A recording under one assumption about drill's pauses.
#[derive(Clone, Copy)]
struct Case<'a> {
    round: &'a Recording,
    /// Its sockets show only the traffic with members, and only the victims are peers.
    evidence: Evidence<'a>,
}

impl Recording {
    /// A failure must hold in the best case that drill's pauses allow, and a pass in the worst.
    pub(crate) fn judge(&self) -> RoundReport {
        let sockets = self.seen.sockets.focused_on(&self.before.failing);
        let best = self.case(&sockets, Assume::Best);
        let worst = self.case(&sockets, Assume::Worst);
        let at_best = best.outcome();
        let at_worst = worst.outcome();

        let paused = Outcome::Paused(self.seen.trace.pauses.total());
        match (at_best.result(), at_worst.result()) {
            (RoundResult::Failed, RoundResult::Failed) => best.report(at_best),
            _ if self.is_overloaded() || best.may_have_missed_connections() => worst.report(paused),
            (one, other) if one == other => worst.report(at_worst),
            _ => worst.report(paused),
        }
    }

    fn case<'a>(&'a self, sockets: &'a Activity, assume: Assume) -> Case<'a> {
        let &Self { ref fault, pace, limits, .. } = self;
        Case { round: self, evidence: Evidence { trace: &self.seen.trace, sockets, fault, pace, limits, assume } }
    }

    /// Where the service sent packets during the failure, for a round without a scope's rules to record that.
    fn contacted(&self) -> serde_json::Value {
        let failure = self.fault.injected..self.fault.ended();
        let sent = self.seen.sockets.exchanges(Flow::Sent).filter(|timed| failure.contains(&timed.before));
        let contacts: BTreeSet<_> = sent.map(|timed| timed.exchange.contact).collect();
        serde_json::json!(contacts)
    }

    fn is_start(&self) -> bool {
        self.complication == Some(Complication::Start)
    }

    fn has_watch_moved(&self) -> bool {
        (self.before.has_watch_on_victim && counts::has_new_watch(self)) || self.has_events()
    }

    fn has_events(&self) -> bool {
        self.seen.sockets.has_events(&self.working_time(), &self.unusable())
    }

    fn unusable(&self) -> BTreeSet<SocketAddr> {
        if self.demand == Demand::Failover { self.before.failing.clone() } else { BTreeSet::new() }
    }

    /// How much of the working time may pass before the service works.
    fn limit_to_work(&self) -> Duration {
        if self.demand == Demand::Recovery { self.limits.for_recovery() } else { self.limits.for_gaps() }
    }

    /// The time in which the service must show that it uses etcd: the failure, or the recovery from a total outage.
    fn working_time(&self) -> Range<Duration> {
        let fault = &self.fault;
        if self.demand == Demand::Recovery { fault.ended()..fault.end } else { fault.active..fault.ended() }
    }
}

impl<'a> Case<'a> {
    fn outcome(self) -> Outcome {
        rules::exited(self)
            .or_else(|| rules::check_failed(self.round))
            .or_else(|| doubts::about_failure(self))
            .or_else(|| Some(causes::explain_disruption(self, rules::disrupted(self)?)))
            .or_else(|| Some(causes::explain_lapse(self, rules::not_recovered(self)?)))
            .or_else(|| doubts::about_successes(self))
            .or_else(|| Some(causes::explain_lapse(self, rules::not_reconnected(self)?)))
            .or_else(|| doubts::about_missing_parts(self))
            .or_else(|| catch_up::unproven(self))
            .or_else(|| catch_up::missed_first_write(self.round))
            .unwrap_or_else(|| self.pass())
    }

    /// Call this only after `rules::exited`, which has failed any exit that was not allowed.
    fn has_restarted(self) -> bool {
        self.round.grace.is_some() && self.evidence.exit().is_some()
    }

    fn pass(self) -> Outcome {
        let is_start = self.round.is_start();
        if self.has_restarted() {
            return Outcome::Restarted { is_start };
        }
        if self.round.demand == Demand::Recovery {
            return Outcome::Recovered(self.recovery_time().unwrap_or_default());
        }
        if is_start {
            let first = self.round.working_streak().map_or(self.round.fault.ended(), |streak| streak.first);
            return Outcome::Started(self.evidence.since_injection(first));
        }
        match self.failover_time() {
            Some(after) if after <= self.limit() => Outcome::FailedOver(after),
            _ if self.data_from_healthy().next().is_none() => Outcome::WorkedOffline,
            _ => Outcome::KeptWorking(self.evidence.longest_gap()),
        }
    }

    fn report(self, outcome: Outcome) -> RoundReport {
        let evidence = &self.evidence;
        let mut report = evidence.measurements(&Measured::new(evidence), &Findings::default());
        let mut roles = self.round.before.roles.clone();
        report.missing_evidence = None;
        report.evidence = Some(EvidenceKind::Sockets);
        report.down_throughout = evidence.is_down_throughout();
        report.recovery_ms = self.recovery_time().map(ms);
        report.recovery_successes =
            rules::recovery_streak(self).map(|streak| evidence.trace.count_successes(streak.first));
        report.contacted.get_or_insert_with(|| self.round.contacted());

        if outcome.result() == RoundResult::Passed {
            report.moved_to = self.data_from_healthy().next_back().map(|timed| timed.exchange.contact.endpoint);
            if self.kept_connections().next().is_some() {
                roles.idle_members.retain(|member| !roles.members.contains(member));
                roles.idle_members.extend_from_slice(&roles.members);
            }
        } else if outcome.result() == RoundResult::Failed {
            let after = rules::stuck_after_heal(self);
            report.hung = !rules::stuck(self).is_empty();
            report.partial_recovery = report.recovery_ms.is_some() && !after.is_empty();
            report.stuck = stuck_connections(&[after, causes::suspects(self)].concat());
            report.stuck.truncate(MAX_STUCK);
        }
        let notes = self.notes();
        report.etcd =
            Some(EtcdRound { roles, notes, each_second: strip::each_second(evidence), ..EtcdRound::default() });

        let mut report = report.with_outcome(outcome);
        // An exit, a failed check or a missing key is reported even if the failure has missed the service.
        report.is_due_to_client &= doubts::has_failure_reached_service(self);
        report
    }

    fn notes(self) -> Vec<Note> {
        let fault = &self.round.fault;
        let mut notes = self.round.seen.notes.clone();

        // A refused attempt is one packet. A silent member gets far fewer, because each attempt waits.
        let [packets, _]: [u64; 2] = fault.evidence.hits().unwrap_or_default().into();
        let per_second = packets / fault.ended().saturating_sub(fault.injected).as_secs().max(1);
        if self.round.effect == Effect::Blocked && per_second >= FLOOD_RATE {
            notes.push(Note::Flood { per_second });
        }
        notes
    }

    fn limit(self) -> Duration {
        self.round.limits.for_gaps()
    }

    fn may_have_missed_connections(self) -> bool {
        let Evidence { trace, fault, .. } = self.evidence;
        let longest = trace.pauses.longest(fault.requested.saturating_sub(POOL_TIMEOUT), fault.active + POOL_TIMEOUT);
        longest >= POOL_TIMEOUT && self.evidence.may_have_emptied_pool()
    }

    /// The data that can have provided a success under the failure.
    fn data_from_healthy(self) -> impl DoubleEndedIterator<Item = &'a TimedExchange> {
        let fault = self.evidence.fault;
        self.evidence.sockets.exchanges(Flow::Received).filter(move |timed| {
            let is_healthy = !timed.exchange.is_peer || self.round.effect.is_intermittent();
            is_healthy && timed.before > fault.active && timed.after < fault.ended()
        })
    }

    /// The exchanges with members in this time. Those with a victim have `is_peer` set.
    fn contacts(self, flow: Flow, during: Range<Duration>) -> impl Iterator<Item = Exchange> {
        let exchanges = self.evidence.sockets.exchanges(flow);
        exchanges.filter(move |timed| during.contains(&timed.before)).map(|timed| timed.exchange)
    }

    /// The connections that the service has held throughout to a member that it had to leave. Each may be a watch.
    fn kept_connections(self) -> impl Iterator<Item = &'a Connection> {
        let fault = self.evidence.fault;
        let must_leave = self.round.demand == Demand::Failover;
        self.evidence.sockets.connections.iter().filter(move |one| {
            must_leave && one.first_seen <= fault.injected && one.last_established + MARGIN >= fault.ended()
        })
    }

    fn must_move(self) -> bool {
        let MemberRoles { members, members_in_use, .. } = &self.round.before.roles;
        self.round.demand == Demand::Failover
            && !self.round.is_start()
            && members.iter().any(|member| members_in_use.contains(member))
    }

    /// From the injection until the last sign of trouble with the victim. `None` if that lasted until the heal.
    fn failover_time(self) -> Option<Duration> {
        let Evidence { trace, fault, pace, assume, .. } = self.evidence;
        let first_data = self.data_from_healthy().next()?.before;
        let streak = trace.streak(fault.active, fault.ended(), self.limit(), assume)?;
        let last_wait = rules::waits_for_victim(self, pace.stall()).pop().unwrap_or_default();
        let end = first_data.max(streak.first).max(last_wait.end);
        if !self.must_move() || end >= fault.ended() {
            return None;
        }
        Some(self.evidence.since_injection(end))
    }

    /// From the heal until the service worked for good, and after a total outage until it had data from etcd.
    fn recovery_time(self) -> Option<Duration> {
        rules::recovery_streak(self)?;
        let working = rules::time_until_working(self);
        if self.round.demand != Demand::Recovery || self.round.limits.allows_offline {
            return Some(working);
        }
        Some(working.max(self.evidence.since_recovery_start(rules::first_data_after(self, self.round.fault.ended())?)))
    }
}
