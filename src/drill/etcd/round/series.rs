//! `in-a-row`: one run of the service gets each kind of failure briefly, because jobs spread those over several runs.
//!
//! It looks only for damage that builds up. The other rounds show that the failures reach the service.

use std::time::{Duration, Instant};

use super::warm_up::{MAX_STRAY_ERRORS, majority_without};
use super::{Stop, Turn};
use crate::drill::etcd::plan::{Demand, Effect, Plan, Victims};
use crate::inject::Verdict;
use crate::record::RoundReport;
use crate::record::outcome::{Outcome, seconds};

/// A failure lasts for `--down` divided by this, or until the service has failed over if that takes longer.
const DOWN_DIVISOR: u32 = 3;
/// The next victim is the member with the most traffic in this time.
const RECENT: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The first success may belong to a request from before the change.
const SUCCESSES: u64 = 2;

impl Turn<'_, '_> {
    pub(super) fn run_series(&mut self) -> Result<RoundReport, Stop> {
        let series = self.plan;
        let working_since = self.warm_up()?;
        self.expected_counts()?;

        let mut failures = Vec::new();
        let mut damage = None;
        for plan in self.state.options.series(&self.execution.options.gate) {
            failures.push(plan.name);
            self.plan = plan;
            let result = self.fail_briefly(working_since);
            self.plan = series;
            damage = result?;
            if damage.is_some() {
                break;
            }
        }
        if damage.is_none() {
            damage = self.find_lasting_damage(working_since)?;
        }
        self.state.previous = series.name;

        let outcome = match damage {
            Some(damage) => Outcome::WornOut { failures, damage },
            None => Outcome::Endured(failures.len()),
        };
        Ok(RoundReport::default().with_outcome(outcome))
    }

    /// Returns the damage, if any.
    fn fail_briefly(&mut self, working_since: Duration) -> Result<Option<String>, Stop> {
        let plan = self.plan;
        let limits = self.execution.options.limits;
        let victims = &self.choose_victims(plan);
        self.execution.phase(&format!("{} on {}", plan.name, victims.join(", ")));
        for &step in plan.preparations {
            self.execute(step, victims)?;
        }
        self.steer_checks_away_from(victims)?;
        let rules = self.prepare_failure(victims)?;
        self.cause_failure(rules, victims)?;

        let start = self.execution.client.now();
        if plan.fault_kind().is_some() {
            self.await_hit()?;
        }
        let has_failed_over = plan.demand != Demand::Failover || self.await_successes(limits.for_gaps())?;
        let end = start + self.execution.options.down / DOWN_DIVISOR;
        self.execution.wait(|_, now| now > end)?;
        for &step in plan.end {
            self.execute(step, victims)?;
        }
        self.require_lasting_faults()?;
        if !has_failed_over {
            let limit = seconds(limits.for_gaps());
            return Ok(Some(format!("the service did not work without {} for {limit}", victims.join(", "))));
        }

        if plan.effect().is_real() && plan.effect() != Effect::Rolling {
            self.state.disturbed = Instant::now();
            if self.wait_for_steady_cluster()?.is_none() {
                return Err(Outcome::Unhealthy(self.state.health.summary()).into());
            }
        }
        self.state.usage.forget_before(victims, Instant::now());
        self.execution.client.set_healthy_endpoints(self.state.etcd.endpoints_without(&[]));
        if plan.demand != Demand::Failover && !self.await_successes(limits.for_recovery())? {
            return Ok(Some(format!("the service did not recover: {}", self.last_error())));
        }
        if limits.allows_restart {
            self.state.forgive_always(self.execution.client);
        }
        Ok(self.find_late_damage(working_since))
    }

    /// A service that rarely uses etcd would miss a brief fault. One that misses it anyway is left to the other rounds.
    fn await_hit(&mut self) -> Result<(), Stop> {
        let options = self.execution.options;
        let name = options.request.name.as_ref().map_or_default(ToString::to_string);
        let deadline = self.execution.client.now() + options.down;
        while self.execution.context.faults.hits(&name)?.packets.total() == 0 && self.execution.client.now() < deadline
        {
            self.observe_for(POLL_INTERVAL)?;
        }
        Ok(())
    }

    fn require_lasting_faults(&self) -> Result<(), Stop> {
        for evidence in self.execution.context.faults.healed_evidence() {
            if matches!(evidence.verdict(), Verdict::EndedEarly | Verdict::Lost) {
                return Err(Outcome::Inconclusive { reasons: evidence.problems("the fault"), hint: None }.into());
            }
        }
        Ok(())
    }

    fn choose_victims(&mut self, plan: &Plan) -> Vec<String> {
        let members = self.state.etcd.names();
        let log = self.execution.client.log();
        let recently = self.execution.client.now().saturating_sub(RECENT);
        let in_use =
            self.state.usage.members(self.state.etcd, &log, recently, self.execution.options.down).members_in_use;
        let busiest = in_use.first().unwrap_or(&members[0]).clone();
        match plan.victims {
            Victims::All if plan.effect() != Effect::Rolling => members,
            Victims::Majority => majority_without(members, &busiest),
            _ => vec![busiest],
        }
    }

    /// Returns whether the service begins to work within `limit`. One that may exit also gets the time for a start.
    fn await_successes(&mut self, mut limit: Duration) -> Result<bool, Stop> {
        let limits = self.execution.options.limits;
        if limits.allows_restart {
            limit += limits.timeout;
        }
        let start = self.execution.client.now();
        loop {
            self.observe_for(POLL_INTERVAL)?;
            self.abandon_request_without_quorum();

            let log = self.log();
            let last_success = log.trace.successes().next_back().unwrap_or_default().max(start);
            if log.trace.count_successes(start) >= SUCCESSES {
                return Ok(true);
            }
            if log.trace.pauses.unpaused(last_success, self.execution.client.last_poll) > limit {
                return Ok(false);
            }
        }
    }

    /// Watches the service for as long as after the last turn of any other job.
    fn find_lasting_damage(&mut self, working_since: Duration) -> Result<Option<String>, Stop> {
        self.execution.phase("healed; watching the service");
        let limits = self.execution.options.limits;
        let now = self.execution.client.now();
        let is_steady = self.wait_until_working(now, limits.for_recovery())?.is_some();
        let (_, earlier_errors) = self.log().trace.counts();
        self.observe_for(limits.for_gaps())?;
        if let Some(damage) = self.find_late_damage(working_since) {
            return Ok(Some(damage));
        }

        let errors = self.log().trace.counts().1 - earlier_errors;
        if errors > MAX_STRAY_ERRORS {
            return Ok(Some(format!("the service had {errors} errors without a fault: {}", self.last_error())));
        }
        if !is_steady || !self.await_successes(limits.for_gaps())? {
            return Ok(Some(format!("the service stopped working: {}", self.last_error())));
        }
        let has_all = self.wait_for_counts(limits.for_recovery())?;
        Ok(if has_all { None } else { Some("the service has fewer watches or keys than before".into()) })
    }
}
