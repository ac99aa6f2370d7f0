//! The failures of a pair, and the takeover with which most rounds end.
//!
//! Rules go on a copy's whole host, so its checks are cut off with it. A round that has failed goes on for as long as it
//! has one leader and a ready standby, so that the report shows how long the damage lasted.

use std::time::Duration;

use anyhow::Result;

use super::PairRound;
use super::waits::PairState;
use crate::cleanup::verb::Verb;
use crate::cluster::{Snapshot, poll_health};
use crate::drill::context::RoundContext;
use crate::drill::etcd::History;
use crate::drill::judge::pair::other;
use crate::drill::spec::PairFailure;
use crate::fault::{FaultRequest, FlapSchedule, Kind, Lifetime, OpenConnections, PeerSpec};
use crate::inject::{Sockets, Verdict, apply_flap};
use crate::ops::{Injection, Subject, TargetSelector};
use crate::recorded_run::apply_to_nodes;

/// An outage lasts this much longer than the TTLs that it must exceed.
const BEYOND_TTL: Duration = Duration::from_secs(5);
/// After the heal, the pair is watched for this much longer than the TTL. A second leader can appear that late.
const WATCH_BEYOND_TTL: Duration = Duration::from_secs(10);
const WATCH_AFTER_REJOIN: Duration = Duration::from_secs(7);
/// With a period of whole seconds, a client that polls every second would always miss the blips.
const BLIPS: FlapSchedule = FlapSchedule {
    down: Duration::from_millis(200),
    up: Duration::from_millis(2600),
    jitter: 0,
    seed: 0,
    cycles: None,
    total: None,
};

impl PairRound<'_> {
    pub(super) fn run_steps(&mut self, failure: PairFailure) -> Result<()> {
        let leader = self.journal.lock().leader;
        let ttl = self.journal.lock().ttl;
        match failure {
            PairFailure::LeaderCutOff => self.cut_off_leader(leader)?,
            PairFailure::LeaderNoQuorum => self.cut_off_with_member(leader, ttl)?,
            PairFailure::LeaderFrozen => self.freeze(leader)?,
            PairFailure::StandbyCutOff => self.cut_off_standby(other(leader), ttl + BEYOND_TTL)?,
            PairFailure::BothAlone => self.stop_etcd(ttl * 2 + BEYOND_TTL)?,
            PairFailure::LeaderBlips => self.blip(leader, ttl * 2)?,
        }

        self.phase("healed; watching both copies");
        let is_complete = if failure == PairFailure::LeaderBlips {
            // The last blip may have cost a renewal.
            self.watch_for(ttl)?;
            self.await_leader()?
        } else {
            self.watch_for(ttl + WATCH_BEYOND_TTL)?;
            // A member that was cut off rejoins only after TCP's backoff, and the takeover may depend on it.
            self.await_cluster(Snapshot::is_healthy)?;
            self.replace_leader()?
        };
        self.journal.lock().is_complete = is_complete;
        self.await_cluster(Snapshot::is_healthy)
    }

    fn cut_off_leader(&mut self, leader: usize) -> Result<()> {
        let mut request = self.fault_on_etcd(Kind::DeadHost);
        let standby = PeerSpec::named(&self.name(other(leader)), None);
        request.peers = [&request.peers[..], &[standby]].concat().into();
        self.inject(leader, request, None)?;
        self.hold_until_takeover()?;
        self.heal()
    }

    fn freeze(&mut self, leader: usize) -> Result<()> {
        let start = self.journal.now();
        self.journal.lock().fault.start = start;
        self.journal.lock().copies[leader].begin_freeze(start);
        self.copies[leader].set_frozen(true)?;
        self.record_action(leader, Verb::Pause.name());
        self.phase(&format!("{} is frozen", self.name(leader)));
        self.hold_until_takeover()?;

        self.copies[leader].set_frozen(false)?;
        self.record_action(leader, Verb::Resume.name());
        let end = self.journal.now();
        self.journal.lock().fault.end = end;
        self.journal.lock().copies[leader].end_absence(end);
        Ok(())
    }

    pub(super) fn hold_until_takeover(&mut self) -> Result<()> {
        self.await_leader()?;
        // A slow check of the former leader may not have overlapped the new term yet.
        self.watch_for(Duration::ZERO)
    }

    fn cut_off_standby(&mut self, standby: usize, time: Duration) -> Result<()> {
        self.inject(standby, self.fault_on_etcd(Kind::DeadHost), None)?;
        self.watch_for(time)?;
        self.heal()
    }

    fn blip(&mut self, leader: usize, time: Duration) -> Result<()> {
        let mut request = self.fault_on_etcd(Kind::DeadProcess(OpenConnections::Fin));
        let flap = apply_flap(BLIPS, &mut request.lifetime)?;
        self.inject(leader, request, Some(flap))?;
        self.watch_for(time)?;
        self.heal()
    }

    fn fault_on_etcd(&self, kind: Kind) -> FaultRequest {
        let usual = &self.context.setup.drill.request;
        let connects_to = if kind.needs_port() { usual.connects_to.clone() } else { None };
        FaultRequest { kind, connects_to, scope: None, lifetime: Lifetime::Held, ..usual.clone() }
    }

    fn inject(&mut self, copy: usize, request: FaultRequest, flap: Option<FlapSchedule>) -> Result<()> {
        let selectors = vec![TargetSelector::Node(self.name(copy))];
        self.commit(&Injection { subject: Subject::Fault { request, selectors, seed: 0 }, flap })?;
        self.phase(&format!("fault active on {}", self.name(copy)));
        Ok(())
    }

    pub(super) fn commit(&mut self, injection: &Injection) -> Result<()> {
        let RoundContext { setup, faults, step, .. } = self.context;
        let title = self.journal.lock().failure.name();
        let committed = self.while_polling(|| {
            let prepared = setup.prepare_injection(injection, false, &mut Sockets::default())?;
            faults.commit(step, title, prepared)
        })?;
        self.journal.lock().fault.start = self.journal.time_of(committed);
        Ok(())
    }

    pub(super) fn heal(&mut self) -> Result<()> {
        let faults = self.context.faults;
        self.journal.lock().fault.end = self.journal.now();
        self.while_polling(|| faults.heal(|_| true))?;

        let mut recording = self.journal.lock();
        for evidence in faults.healed_evidence() {
            match evidence.verdict() {
                Verdict::Tested => {}
                Verdict::Untested => recording.has_missed = true,
                Verdict::EndedEarly | Verdict::Lost => recording.fault_problems.extend(evidence.problems("the fault")),
            }
        }
        Ok(())
    }

    fn stop_etcd(&mut self, time: Duration) -> Result<()> {
        if self.etcd.is_lab_with_auth() {
            let history = History::of(self.etcd)?;
            self.while_polling(|| history.flush_logins())?;
        }
        self.journal.lock().fault.start = self.journal.now();
        self.apply_to_members(Verb::Kill)?;
        self.phase("etcd is down");
        self.watch_for(time)?;

        self.apply_to_members(Verb::Start)?;
        self.await_cluster(|snapshot| snapshot.leader().is_some())?;
        self.journal.lock().fault.end = self.journal.now();
        Ok(())
    }

    fn apply_to_members(&mut self, verb: Verb) -> Result<()> {
        let &RoundContext { guard, record, cancel, .. } = self.context;
        let members = self.etcd.names();
        let actions = self.etcd.actions(verb, &members)?;
        self.while_polling(|| apply_to_nodes(verb, &members, &actions, guard, record, cancel))
    }

    /// Records the cluster's state if it does not become as `is_wanted` requires.
    fn await_cluster(&mut self, is_wanted: fn(&Snapshot) -> bool) -> Result<()> {
        let etcd = self.etcd;
        let timeout = self.context.setup.drill.limits.timeout;
        let cancel = self.context.cancel;
        let is_over = |snapshot: &Snapshot| is_wanted(snapshot) || cancel.is_cancelled();
        let snapshot = self.while_polling(|| poll_health(timeout, || etcd.check_health(), is_over))?;
        if !is_wanted(&snapshot) {
            self.journal.lock().unhealthy_cluster = Some(snapshot.summary());
        }
        Ok(())
    }

    /// Kills the leader, and starts it again after the takeover. Returns false if a step could not run.
    fn replace_leader(&mut self) -> Result<bool> {
        if !self.await_leader()? {
            return Ok(false);
        }
        let Some(leader) = self.await_ready_pair()? else { return Ok(false) };
        let now = self.journal.now();
        self.journal.lock().kill.start = now;
        self.journal.lock().copies[leader].begin_downtime(now);
        self.copies[leader].kill()?;
        self.record_action(leader, Verb::Kill.name());
        self.phase(&format!("killed the leader {}; waiting for the takeover", self.name(leader)));
        if !self.await_leader()? {
            return Ok(false);
        }

        self.phase(&format!("starting {} again", self.name(leader)));
        self.journal.lock().kill.end = self.journal.now();
        self.start_copy(leader)?;
        let has_rejoined = self.await_ready_pair()?.is_some();
        self.watch_for(WATCH_AFTER_REJOIN)?;
        Ok(self.await_leader()? && has_rejoined)
    }

    /// Returns the leader.
    fn await_ready_pair(&mut self) -> Result<Option<usize>> {
        match self.await_pair(|_| Ok(()))? {
            PairState::Ready { leader } => return Ok(Some(leader)),
            PairState::NotReady(not_ready) => self.journal.lock().not_ready = Some(not_ready),
            PairState::TwoLeaders | PairState::NoLeader => {}
        }
        Ok(None)
    }
}
