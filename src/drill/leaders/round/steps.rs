//! The steps of a pair, and the takeover with which most rounds end.
//!
//! Rules go on a copy's whole host, so its checks are cut off with it. A round that has failed goes on for as long as it
//! has one leader and a ready standby, so that the report shows how long the damage lasted.

use std::time::Duration;

use anyhow::Result;

use super::PairRound;
use super::waits::PairState;
use crate::cleanup::verb::Verb;
use crate::cluster::{Snapshot, poll_health};
use crate::drill::lab::History;
use crate::drill::leaders::judge::other;
use crate::drill::leaders::plan::{Demand, PairPlan, Step};
use crate::drill::stage::Steps;
use crate::fault::{FaultRequest, FlapSchedule, Kind, OpenConnections, PeerSpec};
use crate::inject::Verdict;
use crate::ops::{Subject, TargetSelector};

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
    pub(super) fn run_steps(&mut self, plan: &PairPlan) -> Result<()> {
        let victim = self.journal.lock().victim();
        let ttl = self.journal.lock().ttl;
        for &step in plan.steps {
            self.execute(step, victim, ttl)?;
        }

        self.phase("healed; watching both copies");
        let is_complete = if plan.demand == Demand::NoTakeover {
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

    fn execute(&mut self, step: Step, victim: usize, ttl: Duration) -> Result<()> {
        match step {
            Step::CutOff => self.inject(victim, Kind::DeadHost, &[], None),
            Step::CutOffFromAll => {
                self.inject(victim, Kind::DeadHost, &[PeerSpec::named(&self.name(other(victim)), None)], None)
            }
            Step::CutOffWithMember => self.cut_off_with_member(victim, ttl),
            Step::Blip => self.inject(victim, Kind::DeadProcess(OpenConnections::Fin), &[], Some(BLIPS)),
            Step::Heal => self.heal(),
            Step::Freeze => self.freeze(victim),
            Step::Thaw => self.thaw(victim),
            Step::KillEtcd => self.kill_etcd(),
            Step::StartEtcd => self.start_etcd(),
            Step::AwaitTakeover => {
                self.await_leader()?;
                // A slow check of the former leader may not have overlapped the new term yet.
                self.watch_for(Duration::ZERO)
            }
            Step::RequireMemberUse => self.require_member_use(victim),
            Step::Watch(ttls) => self.watch_for(ttl * ttls),
            Step::Outlast(ttls) => self.watch_for(ttl * ttls + BEYOND_TTL),
        }
    }

    fn freeze(&mut self, copy: usize) -> Result<()> {
        let start = self.journal.now();
        self.journal.lock().fault.start = start;
        self.journal.lock().copies[copy].begin_freeze(start);
        self.copies[copy].id.cgroups().set_frozen(true)?;
        self.record_action(copy, Verb::Pause.name());
        self.phase(&format!("{} is frozen", self.name(copy)));
        Ok(())
    }

    fn thaw(&mut self, copy: usize) -> Result<()> {
        self.copies[copy].id.cgroups().set_frozen(false)?;
        self.record_action(copy, Verb::Resume.name());
        let end = self.journal.now();
        self.journal.lock().fault.end = end;
        self.journal.lock().copies[copy].end_absence(end);
        Ok(())
    }

    /// The fault's peers are the members and `other_peers`.
    fn inject(&mut self, copy: usize, kind: Kind, other_peers: &[PeerSpec], flap: Option<FlapSchedule>) -> Result<()> {
        let on_etcd = self.context.setup.options.fault(kind);
        let request = FaultRequest { peers: [&on_etcd.peers, other_peers].concat().into(), scope: None, ..on_etcd };
        let selectors = vec![TargetSelector::Node(self.name(copy))];
        self.commit(Subject::Fault { request, selectors, seed: 0 }, flap)?;
        self.phase(&format!("fault active on {}", self.name(copy)));
        Ok(())
    }

    pub(super) fn commit(&mut self, subject: Subject, flap: Option<FlapSchedule>) -> Result<()> {
        let title = self.journal.lock().failure.name;
        let rules = self.prepare_rules(subject, flap)?;
        let committed = self.commit_rules(title, rules)?;
        self.journal.lock().fault.start = self.journal.time_of(committed);
        Ok(())
    }

    fn heal(&mut self) -> Result<()> {
        self.journal.lock().fault.end = self.journal.now();
        self.remove_rules()?;

        let mut recording = self.journal.lock();
        for evidence in self.context.faults.healed_evidence() {
            match evidence.verdict() {
                Verdict::Tested => {}
                Verdict::Untested => recording.has_missed = true,
                Verdict::EndedEarly | Verdict::Lost => recording.fault_problems.extend(evidence.problems("the fault")),
            }
        }
        Ok(())
    }

    fn kill_etcd(&mut self) -> Result<()> {
        if self.etcd.is_lab_with_auth() {
            let history = History::of(self.etcd)?;
            self.while_polling(|| history.flush_logins())?;
        }
        self.journal.lock().fault.start = self.journal.now();
        self.apply_to_members(self.etcd, Verb::Kill, &self.etcd.names())?;
        self.phase("etcd is down");
        Ok(())
    }

    fn start_etcd(&mut self) -> Result<()> {
        self.apply_to_members(self.etcd, Verb::Start, &self.etcd.names())?;
        self.await_cluster(|snapshot| snapshot.leader().is_some())?;
        self.journal.lock().fault.end = self.journal.now();
        Ok(())
    }

    /// Records the cluster's state if it does not become as `is_wanted` requires.
    fn await_cluster(&mut self, is_wanted: fn(&Snapshot) -> bool) -> Result<()> {
        let etcd = self.etcd;
        let timeout = self.context.setup.options.limits.timeout;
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
        self.copies[leader].service.kill()?;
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
