//! Records one failure: begins it, holds it, ends it and waits for the recovery. The judge sees only the recording.

use std::ops::RangeInclusive;
use std::time::{Duration, Instant};

use anyhow::Result;

use super::usage::connected;
use super::{Executed, Stop, Turn, is_harmless_miss};
use crate::drill::etcd::judge::{BeforeFailure, Observations, Recording};
use crate::drill::etcd::plan::{Demand, Effect, Failure, Step, Victims};
use crate::drill::evidence::FaultHistory;
use crate::drill::options::DrillKind;
use crate::inject::Cause;
use crate::record::{RoundReport, RoundResult};

/// Limits how often the judge is asked.
const JUDGE_INTERVAL: Duration = Duration::from_millis(200);

impl Turn<'_, '_> {
    pub(super) fn attempt(&mut self) -> Result<RoundReport, Stop> {
        let mut working_since = self.warm_up()?;
        if self.plan.starts_service() && self.state.usual_start.time.is_zero() {
            working_since = self.measure_start(working_since)?;
        }
        let before = self.survey(working_since)?;
        let prints_error_words_normally = self.log().missed_error.is_some();

        let mut round = self.begin_failure(before, working_since)?;
        self.hold_failure(&mut round)?;
        self.note_resources(&mut round);
        self.learn_watch_owners(&mut round);
        let missed_write = if round.complication.is_some() { self.keep_missed_write(&mut round)? } else { None };
        self.end_failure(&mut round)?;
        self.await_recovery(&mut round, missed_write)?;
        if !prints_error_words_normally {
            round.fault.missed_error.clone_from(&self.log().missed_error);
        }
        self.revoke_leases_and_count_events(&mut round)?;

        self.execution.context.save_recording(self.plan.name, &round)?;
        let report = round.judge();
        self.state.previous = self.plan.name;
        if is_harmless_miss(&report) && self.uses_new_member(&round) {
            // The service has changed members by itself, just before the fault.
            return Err(Stop::Retry);
        }
        if report.result == RoundResult::Passed
            && round.demand == Demand::Failover
            && !self.is_turn_of_unused_member(&round)
        {
            let healed = self.log().start + round.fault.recovery_start();
            self.state.left.extend(round.before.roles.members.into_iter().map(|member| (member, healed)));
        }
        self.execution.mark(&round.fault, round.pace, self.execution.options.limits, &report);
        Ok(report)
    }

    /// Whether this is the turn of `election` for a member that the service does not use, and so cannot leave.
    fn is_turn_of_unused_member(&self, round: &Recording) -> bool {
        let roles = &round.before.roles;
        self.plan.victims == Victims::UnusedThenBusiest
            && !roles.members.iter().any(|member| roles.members_in_use.contains(member))
    }

    fn begin_failure(&mut self, before: BeforeFailure, working_since: Duration) -> Result<Recording, Stop> {
        let victims = &before.roles.members;
        for &step in self.plan.preparations {
            self.execute(step, victims)?;
        }
        self.steer_checks_away_from(victims)?;
        let rules = self.prepare_failure(victims)?;
        self.require_steady_start(victims, working_since)?;

        self.log().keep_next_message();
        let requested = self.execution.client.sample()?;
        let executed = self.cause_failure(rules, victims)?;
        let completed = self.execution.client.sample()?;
        if self.plan.end.contains(&Step::EndLeases) {
            self.remember_leases()?;
        }

        let mut fault = self.fault_history(working_since, [requested, executed.at.max(requested), completed]);
        fault.server_ports = self.state.etcd.client_ports();
        let mut round = Recording {
            demand: self.plan.demand,
            effect: self.plan.effect(),
            complication: self.plan.complication(),
            limits: self.execution.options.limits,
            grace: None,
            pace: self.state.pace,
            before,
            fault,
            confirmed: Ok(completed),
            seen: Observations::default(),
        };
        executed.add_to(&mut round);
        Ok(round)
    }

    /// `times` are when the failure began, took effect and ended. A restart already tests the service before its end.
    fn fault_history(&self, working_since: Duration, times: [Duration; 3]) -> FaultHistory {
        let [_, at, completed] = times;
        let options = self.execution.options;
        // To the measurements, every failure is like a dead host: it ends, and the peer keeps its connections.
        let fault = FaultHistory::new(DrillKind::DeadHost, working_since, options.down, times);
        match self.plan.failure {
            Failure::Roll => FaultHistory { active: at, planned_end: completed.max(at + options.down), ..fault },
            Failure::StartUnder(_) => {
                // The times count from the start of the service, but `--down` only from the end of that start.
                let planned_end = fault.planned_end.max(at + self.state.usual_start.time + options.limits.for_gaps());
                FaultHistory { working_since: at, requested: at, active: at, planned_end, ..fault }
            }
            _ => fault,
        }
    }

    /// A check that still had a failing member among its endpoints could fail through no fault of the service.
    pub(super) fn steer_checks_away_from(&mut self, victims: &[String]) -> Result<()> {
        self.execution.client.set_healthy_endpoints(self.state.etcd.endpoints_without(victims));
        let now = Instant::now();
        self.execution.wait_for_client(|client| !client.has_check_from_before(now))
    }

    fn require_steady_start(&mut self, victims: &[String], working_since: Duration) -> Result<(), Stop> {
        let leader = self.wait_for_steady_cluster()?.ok_or(Stop::Retry)?;
        self.require_no_late_damage(working_since)?;
        let has_error = self.log().trace.first_error(working_since).is_some();
        let has_wrong_leader = if victims.contains(&leader) {
            self.plan.preparations.contains(&Step::MoveLeader)
        } else {
            self.plan.effect() == Effect::Deposed
        };
        if has_error || has_wrong_leader { Err(Stop::Retry) } else { Ok(()) }
    }

    fn hold_failure(&mut self, round: &mut Recording) -> Result<()> {
        let limit = self.log().start + round.fault.injected + round.limits.for_gaps();
        if self.plan.leaves_service_alone()
            && let Some(check) = &mut self.execution.client.when_alone
        {
            check.start_at(limit);
        }
        if round.effect != Effect::Rolling {
            self.execution.phase(&format!("fault active on {}", round.before.roles.members.join(", ")));
        }
        self.observe_until_decided(round)?;
        if let Some(check) = &mut self.execution.client.when_alone {
            check.stop();
        }
        Ok(())
    }

    fn note_resources(&self, round: &mut Recording) {
        let log = self.log();
        // A service that keeps being restarted is busy for that reason.
        if log.last_exit.is_none()
            && let Some(usual) = self.state.usual_resources
        {
            let start_time = round.grace.unwrap_or_default().start_time;
            round.seen.notes.extend(log.resources.notes(round.fault.active + start_time, usual));
        }
    }

    fn end_failure(&mut self, round: &mut Recording) -> Result<(), Stop> {
        let victims = &round.before.roles.members.clone();
        let etcd = self.state.etcd;
        let ended = self.log().sockets.ended_connections();
        if etcd.is_private()
            && let Err(error) = etcd.drop_connections(victims, &ended)
        {
            self.execution.context.record.note(format!("etcd may count watches that have ended: {error:#}"));
        }

        let connected = connected(etcd, &self.log());
        for member in &round.before.roles.members_in_use {
            if victims.contains(member) && !connected.contains(member) {
                self.state.left.insert(member.clone(), Instant::now());
            }
        }

        for &step in self.plan.end {
            let executed = self.execute(step, victims)?;
            round.fault.healed = Some(executed.at);
            executed.add_to(round);
        }
        for part in self.execution.context.faults.healed_evidence() {
            round.fault.evidence.add(part);
        }
        if round.effect.is_real() {
            self.state.disturbed = Instant::now();
        } else if self.has_rules_on_host() && self.log().has_new_address {
            let text = "the container restarted with another address; give it a fixed one";
            round.fault.evidence.early_ends.insert(Cause::Restarted.with(text));
        }
        self.state.usage.forget_before(victims, Instant::now());
        Ok(())
    }

    fn await_recovery(&mut self, round: &mut Recording, missed_write: Option<RangeInclusive<i64>>) -> Result<()> {
        self.execution.phase("healed; waiting for recovery");
        self.spare_requests_for(round.limits.for_recovery() + JUDGE_INTERVAL * 2);
        if let Some(revisions) = missed_write {
            self.abandon_request_if_overwritten(&revisions, round)?;
        }

        let unchecked_failure = round.seen.awaited_check;
        self.observe_until_decided(round)?;
        if self.is_last_turn_of_this_run() {
            // No later round would notice damage that appears soon after this one.
            round.pace.settle += self.execution.options.limits.for_gaps();
            self.observe_until_decided(round)?;
        }
        round.seen.awaited_check = unchecked_failure.or(round.seen.awaited_check);
        Ok(())
    }

    /// Whether drill stops the service next.
    fn is_last_turn_of_this_run(&self) -> bool {
        let plans = self.state.plans.iter();
        let mut later = plans.skip_while(|plan| plan.name != self.plan.name).skip(1);
        let next =
            later.find(|plan| self.state.etcd.check_needs(plan).is_ok() && self.state.etcd.left_out(plan).is_none());
        let has_next_turn = self.plan.needs_every_turn() && !self.state.turns.pending.is_empty();
        !has_next_turn && next.is_none_or(|plan| plan.starts_service())
    }

    pub(super) fn spare_requests_for(&mut self, time: Duration) {
        if let Some(requests) = &mut self.execution.client.requests {
            requests.spared_until = Instant::now() + time;
        }
    }

    pub(super) fn observe_for(&mut self, time: Duration) -> Result<()> {
        let end = self.execution.client.now() + time;
        self.execution.wait(|_, now| now > end)
    }

    fn observe_until_decided(&mut self, round: &mut Recording) -> Result<()> {
        loop {
            self.observe_for(JUDGE_INTERVAL)?;
            if round.effect.is_real() {
                self.follow_cluster(round);
            }
            if round.is_in_grace() || self.execution.client.last_poll >= round.fault.planned_end {
                self.copy_observations(round);
            }
            if round.is_in_grace() {
                self.update_grace(round);
            }
            if !round.is_in_grace() {
                self.update_checks(round);
            }
            if !round.is_undecided() {
                return Ok(());
            }
        }
    }

    fn copy_observations(&self, round: &mut Recording) {
        let log = self.log();
        round.fault.end = self.execution.client.last_poll;
        round.seen.trace = log.trace.clone();
        round.seen.sockets = log.sockets.clone();
        round.seen.censuses = self.state.census.since(log.start);
    }

    fn follow_cluster(&mut self, round: &mut Recording) {
        let health = self.state.health;
        // A rolling restart has confirmed each of its stops.
        if round.fault.healed.is_none() && round.effect != Effect::Rolling {
            let start = self.log().start;
            let confirmed = health.confirmation(round.effect, &round.before.roles.members, start + round.fault.active);
            round.confirmed = confirmed.map(|at| at - start).ok_or_else(|| health.summary());
        }
        self.abandon_request_without_quorum();
    }

    /// A script whose write has failed for lack of a quorum may wait for that write forever.
    pub(super) fn abandon_request_without_quorum(&mut self) {
        let client = &mut *self.execution.client;
        if client.request_running_since().is_some_and(|started| self.state.health.has_regained_quorum(started)) {
            client.abandon_requests();
        }
    }

    fn uses_new_member(&mut self, Recording { fault, before, .. }: &Recording) -> bool {
        let now =
            self.state.usage.members(self.state.etcd, &self.execution.client.log(), fault.working_since, fault.down);
        now.members_in_use.iter().any(|member| !before.roles.members_in_use.contains(member))
    }
}

impl Executed {
    fn add_to(self, round: &mut Recording) {
        round.seen.notes.extend(self.note);
        if let Some(grace) = self.grace {
            round.begin_grace(grace);
        }
    }
}
