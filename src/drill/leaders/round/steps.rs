//! The steps of a pair, and the takeover with which most rounds end.
//!
//! Rules go on a copy's whole host, so its checks are cut off with it. A round that has failed goes on for as long as it
//! has one leader and a ready standby, so that the report shows how long the damage lasted.

use std::time::Duration;

use anyhow::Result;

use super::PairRound;
use super::waits::PairState;
use crate::cleanup::verb::Verb;
use crate::cluster::Snapshot;
use crate::drill::leaders::plan::{Demand, PairPlan, Step};
use crate::drill::stage::Steps;
use crate::fault::{Connections, FaultRequest, FlapSchedule, Kind, OpenConnections, PeerSpec};
use crate::inject::{FaultEvidence, Verdict};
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
        self.journal.end_fault();

        self.phase(if plan.has(Step::Heal) || plan.has(Step::Blip) {
            "healed; watching the copies"
        } else {
            "watching the copies"
        });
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
        self.journal.lock().is_complete = is_complete && !self.has_missed_victim;
        if plan.has(Step::Forget) {
            let has_given_up = self.has_given_up_connection;
            self.heal(|evidence| has_given_up && evidence.packets.is_some_and(|packets| packets.total() > 0))?;
        }
        self.await_cluster(Snapshot::is_healthy)
    }

    fn execute(&mut self, step: Step, victim: usize, ttl: Duration) -> Result<()> {
        let dead_host = self.context.setup.options.fault(Kind::DeadHost);
        match step {
            Step::CutOff => self.inject(victim, dead_host, None),
            Step::CutOffFromAll => {
                let mut peers = dead_host.peers.to_vec();
                peers.push(PeerSpec::named(&self.name(self.standby()), None));
                self.inject(victim, FaultRequest { peers: peers.into(), ..dead_host }, None)
            }
            Step::CutOffWithMember => self.cut_off_with_member(victim, ttl),
            Step::Blip => self.blip(victim, ttl),
            Step::Forget => self.forget([victim, self.standby()], ttl),
            Step::Heal => self.heal(|_| false),
            Step::Freeze => self.freeze(victim),
            Step::Thaw => self.thaw(victim),
            Step::Kill => {
                self.kill_copy(victim, self.journal.begin_fault())?;
                self.phase(&format!("killed {}", self.name(victim)));
                Ok(())
            }
            Step::Start => self.start_copy(victim),
            Step::AddCopy => self.add_copy(victim),
            Step::KillCoordinator => self.kill_coordinator(),
            Step::StartCoordinator => self.start_coordinator(),
            Step::AwaitTakeover => {
                self.await_leader()?;
                // A slow check of the former leader may not have overlapped the new term yet.
                self.watch_for(Duration::ZERO)
            }
            Step::RequireMemberUse => self.require_member_use(victim),
            Step::Outlast(ttls) => self.watch_for(ttl * ttls + BEYOND_TTL),
        }
    }

    fn blip(&mut self, copy: usize, ttl: Duration) -> Result<()> {
        let had_connection = self.copies[copy].has_lasting_connection()?;
        let refusal = self.context.setup.options.fault(Kind::DeadProcess(OpenConnections::Fin));
        let peers = self.coordinator.endpoints().into();
        self.inject(copy, FaultRequest { peers, ..refusal }, Some(BLIPS))?;
        self.copies[copy].start_counting_answers()?;
        self.watch_for(ttl * 2)?;

        // A pool replaces a closed connection between two blips, where the rules count no hit.
        let has_reconnected = !self.copies[copy].finish_counting_answers()?.is_empty();
        self.heal(|_| had_connection && has_reconnected)
    }

    /// A copy that waits on a silent connection and then gives it up has met the failure, although the rules count no hit.
    fn forget(&mut self, copies: [usize; 2], ttl: Duration) -> Result<()> {
        let dead_host = self.context.setup.options.fault(Kind::DeadHost);
        let rules = self.prepare_rules(
            self.on_copies(&copies, FaultRequest { connections: Connections::Open, ..dead_host }),
            None,
        )?;
        let title = self.journal.lock().failure.name;
        // A poll would delay the samples, and so miss a connection with a short timeout.
        let committed = self.context.faults.commit(&self.context.step, title, rules)?;
        let mut forgotten = Vec::new();
        for copy in copies {
            forgotten.push((copy, self.copies[copy].connections_silent_since(committed)?));
        }
        self.journal.lock().fault.start = self.journal.time_of(committed);
        self.journal.end_fault();
        self.phase("the open connections are silent");

        self.watch_for(ttl)?;
        // A connection can end even before the sample. The rules' counters tell at the heal whether there was one.
        self.has_given_up_connection = forgotten.iter().all(|(_, connections)| connections.is_empty());
        for (copy, connections) in forgotten {
            self.has_given_up_connection |= self.copies[copy].has_closed_any(&connections)?;
        }
        Ok(())
    }

    fn freeze(&mut self, copy: usize) -> Result<()> {
        let start = self.journal.begin_fault();
        self.journal.lock().copies[copy].begin_freeze(start);
        self.copies[copy].freeze()?;
        self.record_action(copy, Verb::Pause.name());
        self.phase(&format!("{} is frozen", self.name(copy)));
        Ok(())
    }

    fn thaw(&mut self, copy: usize) -> Result<()> {
        self.copies[copy].id.cgroups().set_frozen(false)?;
        self.record_action(copy, Verb::Resume.name());
        let end = self.journal.end_fault();
        self.journal.lock().copies[copy].end_absence(end);
        Ok(())
    }

    fn add_copy(&mut self, standby: usize) -> Result<()> {
        let copy = self.joined;
        self.joined += 1;
        self.journal.begin_fault();
        self.phase(&format!("starting {}", self.name(copy)));
        self.start_copy(copy)?;
        self.has_missed_victim = self.await_ready_pair()?.is_none_or(|leader| leader == standby);
        Ok(())
    }

    fn kill_copy(&mut self, copy: usize, now: Duration) -> Result<()> {
        self.journal.lock().copies[copy].begin_downtime(now);
        self.restarts[copy] = None;
        self.copies[copy].kill()?;
        self.record_action(copy, Verb::Kill.name());
        Ok(())
    }

    fn inject(&mut self, copy: usize, request: FaultRequest, flap: Option<FlapSchedule>) -> Result<()> {
        self.commit(self.on_copies(&[copy], request), flap)?;
        self.phase(&format!("fault active on {}", self.name(copy)));
        Ok(())
    }

    fn on_copies(&self, copies: &[usize], request: FaultRequest) -> Subject {
        let selectors = copies.iter().map(|copy| TargetSelector::Node(self.name(*copy))).collect();
        Subject::Fault { request: FaultRequest { scope: None, ..request }, selectors, seed: 0 }
    }

    pub(super) fn commit(&mut self, subject: Subject, flap: Option<FlapSchedule>) -> Result<()> {
        let title = self.journal.lock().failure.name;
        let rules = self.prepare_rules(subject, flap)?;
        let committed = self.commit_rules(title, rules)?;
        self.journal.lock().fault.start = self.journal.time_of(committed);
        Ok(())
    }

    /// `was_met` can supply the evidence for a fault without hits.
    fn heal(&mut self, was_met: impl Fn(&FaultEvidence) -> bool) -> Result<()> {
        self.journal.end_fault();
        self.remove_rules()?;

        let mut recording = self.journal.lock();
        for evidence in self.context.faults.healed_evidence() {
            match evidence.verdict() {
                Verdict::Tested => {}
                Verdict::Untested => recording.has_missed = !was_met(&evidence),
                Verdict::EndedEarly | Verdict::Lost => recording.fault_problems.extend(evidence.problems("the fault")),
            }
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
        self.kill_copy(leader, now)?;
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
