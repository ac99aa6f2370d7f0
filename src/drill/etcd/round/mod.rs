//! The rounds of `--etcd`. The service runs through all of them, so each round finds the members that it uses now, and
//! what an earlier round has broken must not be blamed on a later one, nor be lost.
//!
//! `warm_up` waits for a steady cluster and a working service, `turn` records one failure, and `steps` acts on the
//! members. `history` has the steps on etcd's data, and `starts` those that restart the service.
//! `missed_write` keeps a request waiting through the heal, and `watches` finds where the service watches.
//! `series` is the round `in-a-row`.

mod baseline;
mod checks;
mod history;
mod missed_write;
mod series;
mod starts;
mod steps;
mod turn;
mod usage;
mod warm_up;
mod watches;

use std::collections::BTreeMap;
use std::sync::MutexGuard;
use std::time::{Duration, Instant};

use anyhow::Result;

use self::starts::UsualStart;
use self::usage::Usage;
use super::EtcdOptions;
use super::census::CensusLog;
use super::health::HealthLog;
use super::judge::{Counts, Grace, WatchOwners};
use super::plan::Plan;
use crate::drill::evidence::Pace;
use crate::drill::lab::{Etcd, GrantedLease, LeaseId};
use crate::drill::options::BASELINE_KIND;
use crate::drill::service::{Client, Log, NotStopped, ResourceUse};
use crate::drill::stage::{Execution, RoundContext};
use crate::record::outcome::{Note, Outcome};
use crate::record::{RoundReport, RoundResult};

/// Maximum number of times that a round starts, if the service has an error before its fault.
const MAX_ATTEMPTS: usize = 3;

/// What the rounds share.
pub(crate) struct EtcdRounds<'a> {
    client: Option<Client>,
    state: State<'a>,
}

struct State<'a> {
    options: &'a EtcdOptions,
    /// The rounds of this job.
    plans: Vec<&'static Plan>,
    etcd: &'a Etcd,
    health: &'a HealthLog,
    census: &'a CensusLog,
    /// Set by the round without a fault.
    pace: Pace,
    /// Also from that round.
    usual_resources: Option<ResourceUse>,
    /// The private cluster's counts before the first fault.
    counts: Option<Counts>,
    /// The leases of `--setup`, which do not belong to the service.
    setup_leases: Vec<LeaseId>,
    has_setup_keys: bool,
    /// The leases at the start of `long-outage`. A later one belongs to a request or a check.
    leases_at_outage: Vec<GrantedLease>,
    /// Zero until the first start round has measured it.
    usual_start: UsualStart,
    usage: Usage,
    /// Only for the user's cluster.
    owners: WatchOwners,
    /// The members that the service has left during their failure, each with the time of the heal.
    left: BTreeMap<String, Instant>,
    /// When the members last returned from a failure.
    disturbed: Instant,
    /// The last round that had a fault.
    previous: &'static str,
    service: Condition,
    /// The number of runs of `--always` that have been judged.
    judged_runs: usize,
    turns: Turns,
}

#[derive(PartialEq)]
enum Condition {
    Sound,
    /// A round has reported a problem, which may still be there.
    Damaged,
    /// With the outcome of all remaining rounds.
    Lost(Box<Outcome>),
}

/// The members that get a turn in the current round.
#[derive(Clone, Default)]
struct Turns {
    round: &'static str,
    pending: Vec<String>,
    done: Vec<String>,
    has_passed: bool,
}

/// One turn of a round.
struct Turn<'a, 'b> {
    execution: Execution<'a>,
    state: &'a mut State<'b>,
    plan: &'static Plan,
}

/// What a step adds to the recording.
#[derive(Default)]
struct Executed {
    /// When it took effect.
    at: Duration,
    grace: Option<Grace>,
    note: Option<Note>,
}

/// Why an attempt at a turn has no recording to report.
enum Stop {
    /// The service or the cluster was unsteady, so the turn starts again.
    Retry,
    Outcome(Box<Outcome>),
    Error(anyhow::Error),
}

impl From<anyhow::Error> for Stop {
    fn from(error: anyhow::Error) -> Self {
        match error.downcast_ref::<NotStopped>() {
            Some(cause) => Outcome::NotStopped(cause.to_string()).into(),
            None => Self::Error(error),
        }
    }
}

impl From<Outcome> for Stop {
    fn from(outcome: Outcome) -> Self {
        Self::Outcome(Box::new(outcome))
    }
}

impl<'a> EtcdRounds<'a> {
    pub(crate) fn new(options: &'a EtcdOptions, etcd: &'a Etcd, health: &'a HealthLog, census: &'a CensusLog) -> Self {
        let state = State {
            options,
            plans: Vec::new(),
            etcd,
            health,
            census,
            pace: Pace::default(),
            usual_resources: None,
            counts: None,
            setup_leases: Vec::new(),
            has_setup_keys: false,
            leases_at_outage: Vec::new(),
            usual_start: UsualStart::default(),
            usage: Usage::new(),
            owners: WatchOwners::default(),
            left: BTreeMap::new(),
            disturbed: Instant::now(),
            previous: BASELINE_KIND,
            service: Condition::Sound,
            judged_runs: 0,
            turns: Turns::default(),
        };
        Self { client: None, state }
    }

    /// Call this before the first round with a fault.
    pub(crate) fn assign(&mut self, plans: Vec<&'static Plan>) {
        self.state.plans = plans;
    }

    /// Runs one turn. The round without a fault has no plan, and must run first.
    pub(crate) fn run(&mut self, plan: Option<&'static Plan>, context: &RoundContext) -> Result<RoundReport> {
        let client = match &mut self.client {
            Some(client) => client,
            none => none.insert(self.state.start_client(context)?),
        };
        // A round can also end after `conclude`, because it was starved.
        let round = plan.map_or(BASELINE_KIND, |plan| plan.name);
        if self.state.turns.round != round {
            self.state.turns = Turns { round, ..Turns::default() };
        }

        let execution = Execution::new(context, &context.setup.options, client, &[]);
        let report = match plan {
            Some(plan) => Turn { execution, state: &mut self.state, plan }.run()?,
            None => self.state.without_fault(execution)?,
        };
        Ok(self.state.turns.conclude(report, plan.is_some_and(Plan::needs_every_turn)))
    }

    /// Ends the service, if drill has started it.
    pub(crate) fn end(mut self) -> Result<()> {
        self.client.as_mut().map_or(Ok(()), Client::end)
    }
}

impl Turn<'_, '_> {
    fn log(&self) -> MutexGuard<'_, Log> {
        self.execution.client.log()
    }

    fn run(mut self) -> Result<RoundReport> {
        let report = RoundReport { kind: self.plan.name, ..self.run_and_record()? };
        // The service may have failed because the cluster broke, and there may be no later round to notice that.
        let is_blamed = report.is_due_to_client || self.execution.options.gate.waives(&report);
        if is_blamed
            && self.state.etcd.find_damage().is_none()
            && self.wait_for_steady_cluster_after(Instant::now())?.is_none()
        {
            return Ok(report.with_outcome(Outcome::Unhealthy(self.state.health.summary())));
        }
        Ok(report)
    }

    fn run_and_record(&mut self) -> Result<RoundReport> {
        if let Some(outcome) = self.state.etcd.left_out(self.plan) {
            return Ok(RoundReport::default().with_outcome(outcome));
        }
        if let Err(obstacle) = self.state.etcd.check_needs(self.plan) {
            return Ok(RoundReport::default().with_outcome(Outcome::Unavailable(format!("{obstacle:#}"))));
        }
        if let Some(damage) = self.state.etcd.find_damage() {
            return Ok(RoundReport::default().with_outcome(Outcome::BrokenLab(damage)));
        }
        if let Condition::Lost(outcome) = &self.state.service {
            return Ok(RoundReport::default().with_outcome(*outcome.clone()));
        }

        let report = self.run_attempts();
        self.execution.client.may_exit = false;
        self.spare_requests_for(Duration::ZERO);
        let trace = self.log().trace.clone();
        let healed = self.execution.context.heal();
        let log = self.execution.record(&trace);
        let mut report = report?;
        healed?;

        let details = report.etcd.get_or_insert_default();
        details.log = self.execution.context.record.is_saved().then_some(log);
        let has_not_recovered = report.packets.is_some() && report.recovery_ms.is_none();
        self.state.service = match details.outcome {
            Outcome::ServiceDown { .. } => Condition::Lost(Box::new(Outcome::NotRun)),
            Outcome::StartsOnlyOnce(_) | Outcome::NotStopped(_) | Outcome::BrokenAfterRestart(_) => {
                Condition::Lost(Box::new(details.outcome.clone()))
            }
            Outcome::NotStaged(_)
            | Outcome::NeverTried(_)
            | Outcome::NotConfirmed(_)
            | Outcome::WatchesMissing(_)
            | Outcome::NoEvents
            | Outcome::WatchCancelled
            | Outcome::KeysMissing(_)
            | Outcome::Unhealthy(_)
            | Outcome::Paused(_) => Condition::Damaged,
            _ if has_not_recovered || report.result == RoundResult::Failed => Condition::Damaged,
            _ => return Ok(report),
        };
        details.first_message = self.log().first_message();
        details.last_messages = self.log().last_messages();
        if details.last_messages.iter().any(|message| message.contains("invalid auth token")) {
            details.notes.push(Note::TokenRejected);
        }
        Ok(report)
    }

    fn run_attempts(&mut self) -> Result<RoundReport> {
        let turns = self.state.turns.clone();
        for _ in 0..MAX_ATTEMPTS {
            self.execution.marks.clear();
            let old = self.execution.client.start_new_log();
            self.state.usage.remember(self.state.etcd, &old);
            let result = if self.plan.is_series() { self.run_series() } else { self.attempt() };
            match result {
                Ok(report) => return Ok(report),
                Err(Stop::Outcome(outcome)) => return Ok(RoundReport::default().with_outcome(*outcome)),
                Err(Stop::Error(error)) => return Err(error),
                Err(Stop::Retry) => self.state.turns = turns.clone(),
            }
            self.execution.phase("the service or the cluster was unsteady before the fault; starting the round again");
        }
        Ok(RoundReport::default().with_outcome(Outcome::Unsteady { last_error: self.last_error() }))
    }
}

impl Turns {
    /// Chooses the next member. The first turn finds those in use, and `in_use` is never empty.
    fn take(&mut self, in_use: &[String]) -> String {
        if self.done.is_empty() {
            self.pending = in_use.to_vec();
        }
        let position = self.pending.iter().position(|member| in_use.contains(member));
        let mut member = self.pending.remove(position.unwrap_or_default());
        // A member that has taken the place of a pending one also takes its turn.
        if position.is_none()
            && let Some(successor) = in_use.iter().find(|member| !self.done.contains(member))
        {
            member.clone_from(successor);
        }
        self.done.push(member.clone());
        member
    }

    /// The service may move during the first turn, so the second takes the member that is the busiest by then.
    fn take_unused_then_busiest(&mut self, unused: Option<String>, busiest: String) -> String {
        let is_second_turn = self.pending.pop().is_some();
        match unused {
            Some(member) if !is_second_turn => {
                self.pending.push(busiest);
                member
            }
            _ => busiest,
        }
    }

    /// A turn that has not affected a working service is skipped if another one tests the round. Any other turn that
    /// does not pass is the last.
    fn conclude(&mut self, mut report: RoundReport, needs_every_turn: bool) -> RoundReport {
        if is_harmless_miss(&report) && (self.has_passed || !self.pending.is_empty()) {
            report = report.with_outcome(Outcome::NotUsed);
        }
        self.has_passed |= report.result == RoundResult::Passed;
        let is_complete = self.pending.is_empty() || (self.has_passed && !needs_every_turn);
        if is_complete || matches!(report.result, RoundResult::Failed | RoundResult::Untested) {
            *self = Self::default();
        }
        report.has_pending_turn = !self.pending.is_empty();
        report
    }
}

fn is_harmless_miss(report: &RoundReport) -> bool {
    report.etcd.as_ref().is_some_and(|etcd| etcd.outcome == Outcome::NotAffected { has_worked: true })
}
