//! The rounds of `--etcd`. The service runs through all of them, so each round finds the members that it uses now, and
//! what an earlier round has broken must not be blamed on a later one, nor be lost.
//!
//! `warm_up` waits for a steady cluster and a working service, `turn` holds and heals one failure, and `failure` applies
//! it to the members.

mod checks;
mod failure;
mod turn;
mod usage;
mod warm_up;
mod watches;

use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail};

use self::usage::Usage;
use self::warm_up::WarmUp;
use self::watches::ServiceWatches;
use super::{Execution, Shared, record_report, server_ports};
use crate::cluster::Aliases;
use crate::drill::client::{Check, Client, Overlap};
use crate::drill::context::RoundContext;
use crate::drill::etcd::{Etcd, HealthLog, WatchLog};
use crate::drill::judge::Pace;
use crate::drill::spec::{Drill, DrillKind, EtcdPlan, Round, Victims};
use crate::error;
use crate::fault::ProgramScope;
use crate::id::ProcessId;
use crate::inject::Sockets;
use crate::linux::process::table::ProcessTable;
use crate::linux::process::{Stat, cgroup};
use crate::record::{EtcdRound, RoundReport, RoundResult};
use crate::recorded_run::Failure;

/// For how long the round without a fault observes the working service.
const BASELINE: Duration = Duration::from_secs(5);
/// No later round would notice damage that appears soon after the last one.
const FINAL_SETTLE: Duration = Duration::from_secs(5);
/// Maximum number of times that a round starts, if the service has an error before its fault.
const MAX_ATTEMPTS: usize = 3;

/// What the rounds share.
pub(in crate::drill) struct EtcdRounds<'a> {
    client: Option<Client>,
    state: State<'a>,
}

struct State<'a> {
    etcd: &'a Etcd,
    health: &'a HealthLog,
    watches: ServiceWatches<'a>,
    /// Set by the round without a fault.
    pace: Option<Pace>,
    usage: Usage,
    /// When the members last returned from a failure.
    disturbed: Instant,
    /// The last round that had a fault.
    previous: &'static str,
    /// Whether a failure of the service would be news. After a round that has not passed, it may stay broken.
    was_working: bool,
    /// The number of runs of `--always` that have been judged.
    judged_runs: usize,
    /// Why the service is gone for good.
    lost: Option<String>,
    turns: Turns,
}

/// The members that get a turn in the current round.
#[derive(Default)]
struct Turns {
    kind: Option<DrillKind>,
    pending: Vec<String>,
    done: Vec<String>,
    has_passed: bool,
}

/// One turn of a round.
struct Turn<'a, 'b> {
    execution: Execution<'a>,
    state: &'a mut State<'b>,
    kind: DrillKind,
    plan: EtcdPlan,
    pace: Pace,
    /// For how long the service must work after the heal.
    settle: Duration,
}

impl<'a> EtcdRounds<'a> {
    pub(in crate::drill) fn new(etcd: &'a Etcd, health: &'a HealthLog, watches: &'a WatchLog) -> Self {
        let state = State {
            etcd,
            health,
            watches: ServiceWatches::new(watches),
            pace: None,
            usage: Usage::new(),
            disturbed: Instant::now(),
            previous: "the round without a fault",
            was_working: true,
            judged_runs: 0,
            lost: None,
            turns: Turns::default(),
        };
        Self { client: None, state }
    }

    /// Whether the round that has just run needs another turn, for another member that the service uses.
    pub(in crate::drill) fn has_pending_turn(&self) -> bool {
        !self.state.turns.pending.is_empty()
    }

    /// Runs one turn. The round without a fault must run first.
    pub(in crate::drill) fn run(
        &mut self,
        round: &Round,
        context: &RoundContext,
        shared: &Shared,
    ) -> Result<(), Failure> {
        let client = match &mut self.client {
            Some(client) => client,
            none => none.insert(start_client(round, context, shared, self.state.etcd)?),
        };
        let roles = Aliases::default();
        let execution = Execution {
            context,
            drill: round.drill,
            round,
            roles: &roles,
            server_ports: server_ports(context, &[]),
            shared,
            client,
            netlink_sockets: Sockets::default(),
            marks: Vec::new(),
        };

        let state = &mut self.state;
        let report = match (round.kind, state.pace) {
            (Some(kind), Some(pace)) => {
                let plan = kind.etcd_plan().context("internal error: not a round of --etcd")?;
                let is_last = round.number == round.drill.rounds().len();
                let settle = if is_last { pace.settle.max(FINAL_SETTLE) } else { pace.settle };
                Turn { execution, state, kind, plan, pace, settle }.run()
            }
            _ => state.without_fault(execution),
        };
        if report.is_err() {
            state.turns = Turns::default();
        }
        record_report(context, report?)
    }

    /// Ends the service, if drill has started it.
    pub(in crate::drill) fn end(mut self) -> Result<()> {
        self.client.as_mut().map_or(Ok(()), Client::end)
    }
}

fn start_client(round: &Round, context: &RoundContext, shared: &Shared, etcd: &Etcd) -> Result<Client> {
    let drill = round.drill;
    let observer = round.observe(context, round.plan_example(context, shared)?)?;
    let mut client = Client::new(context, drill, drill.judge, observer)?;

    let limit = drill.limits.notice.unwrap_or(drill.down);
    if let Some(requests) = &mut client.requests {
        requests.overlap = Overlap::StopAfter(limit);
    }
    if let Some(checks) = &drill.etcd {
        client.always = checks.always.as_ref().map(|command| Check::new("--always", command, limit));
        client.when_alone = checks.when_alone.as_ref().map(|command| Check::new("--when-alone", command, limit));
    }

    let endpoints = Vec::from_iter(etcd.endpoints_of(&etcd.names()));
    if drill.request.scope.is_none() && !client.include_targets(&endpoints)? {
        let text = "the target shares its network with playdead or a member; name the service with --scope pid:PID";
        bail!(error::Usage(text.into()));
    }
    client.main_process = oldest(&running_processes(context, drill)?);
    Ok(client)
}

/// The processes of a service that drill has not started.
fn running_processes(context: &RoundContext, drill: &Drill) -> Result<Vec<ProcessId>> {
    match (&drill.request.scope, drill.selectors.first()) {
        (Some(ProgramScope::Pid(pid)), _) => Ok(vec![*pid]),
        (Some(ProgramScope::Unit(unit)), _) => cgroup::processes_of(unit),
        (None, Some(target)) => {
            let namespace = target.open(&context.setup.executor.cluster)?.ns.id()?;
            Ok(ProcessTable::default().in_netns(namespace))
        }
        (Some(ProgramScope::Command(_)), _) | (None, None) => Ok(Vec::new()),
    }
}

fn oldest(pids: &[ProcessId]) -> Option<(ProcessId, Stat)> {
    pids.iter().filter_map(|pid| Some((*pid, Stat::of(*pid)?))).min_by_key(|(pid, stat)| (stat.started, *pid))
}

impl State<'_> {
    /// Leaves the runs of `--always` so far unjudged.
    fn forgive_always(&mut self, client: &Client) {
        self.judged_runs = client.always.as_ref().map_or(0, |always| always.runs.len());
    }

    fn without_fault(&mut self, mut execution: Execution) -> Result<RoundReport> {
        let report = self.observe(&mut execution);
        let trace = execution.client.log().trace.clone();
        execution.record(&trace);
        if execution.context.record.is_saved() || execution.context.cancel.is_cancelled() {
            return report;
        }
        report.map_err(|error| anyhow!("{error:#}; --out DIR saves all output"))
    }

    fn observe(&mut self, execution: &mut Execution) -> Result<RoundReport> {
        execution.phase(if execution.drill.command.is_some() { "starting the service" } else { "sending requests" });
        let length = BASELINE.min(execution.drill.down);
        let mut attempt = 1;
        let (baseline, report) = loop {
            match execution.without_fault(length) {
                Err(_) if attempt < MAX_ATTEMPTS && execution.has_stray_error() => attempt += 1,
                result => break result?,
            }
            execution.phase("the service had an error; starting the round again");
            execution.client.start_new_log()?;
        };
        execution.client.log().accepts_redirects = baseline.has_redirects;
        execution.client.log().judge = Some(baseline.judge);
        self.pace = Some(baseline.pace);
        execution.start_always()?;
        self.forgive_always(execution.client);

        let log = execution.client.log();
        let since = log.sockets.last_sample().saturating_sub(length);
        self.usage.forget_before(&self.etcd.names(), log.start + since);
        let used = self.usage.members(self.etcd, &log, since, length);
        self.usage.assume_connections_are_used(self.etcd, &log);
        Ok(RoundReport { etcd: Some(used), ..report })
    }
}

impl Execution<'_> {
    /// Whether the service is still running and has had errors as well as successes.
    fn has_stray_error(&self) -> bool {
        let log = self.client.log();
        let (successes, errors) = log.trace.counts();
        successes > errors && errors > 0 && log.last_exit.is_none() && !self.context.cancel.is_cancelled()
    }

    /// Starts `--always`, and waits for its first success.
    fn start_always(&mut self) -> Result<()> {
        let start = Instant::now();
        let Some(always) = &mut self.client.always else { return Ok(()) };
        always.start_at(start);

        let timeout = self.drill.limits.timeout;
        let last_run = |client: &Client| Some(client.always.as_ref()?.runs.last()?.failure.clone());
        self.wait_for_client(|client| {
            last_run(client).is_some_and(|failure| failure.is_none() || start.elapsed() > timeout)
        })?;
        match last_run(self.client).flatten() {
            Some(failure) => bail!("--always fails without a fault: {failure}"),
            None => Ok(()),
        }
    }

    /// Like [`wait`](Self::wait), for a condition on more than the log.
    fn wait_for_client(&mut self, mut is_over: impl FnMut(&Client) -> bool) -> Result<()> {
        loop {
            self.catch_up()?;
            if is_over(self.client) {
                return Ok(());
            }
            self.sleep_until_next_poll()?;
        }
    }
}

impl Turn<'_, '_> {
    fn run(mut self) -> Result<RoundReport> {
        if self.state.turns.kind != Some(self.kind) {
            self.state.turns = Turns { kind: Some(self.kind), ..Turns::default() };
        }
        if let Some(obstacle) = self.state.etcd.obstacle(self.plan) {
            return Ok(self.unavailable(obstacle));
        }
        if let Some(reason) = self.state.lost.clone() {
            let hint = "restart the service, and select the remaining rounds with --kinds";
            return Ok(RoundReport {
                hint: Some(hint.into()),
                ..self.not_run(RoundResult::Untested, "the service is down", reason)
            });
        }

        let report = self.run_attempts();
        let trace = self.execution.client.log().trace.clone();
        let healed = self.execution.heal();
        self.execution.record(&trace);
        let report = report?;
        healed?;
        Ok(self.state.turns.conclude(report))
    }

    fn run_attempts(&mut self) -> Result<RoundReport> {
        for _ in 0..MAX_ATTEMPTS {
            let old = self.execution.client.start_new_log()?;
            self.state.usage.remember(self.state.etcd, &old);
            let report = match self.warm_up()? {
                WarmUp::Ready(ready) => self.test(&ready)?,
                WarmUp::Ended(report) => Some(*report),
            };
            if let Some(report) = report {
                return Ok(report);
            }
            self.execution.phase("the service or the cluster was unsteady before the fault; starting the round again");
        }
        let last_error = self.last_error();
        let reason = format!(
            "in all {MAX_ATTEMPTS} attempts, the service had an error or changed members before the fault, or the leader changed; last error: {last_error}"
        );
        Ok(self.not_run(RoundResult::Untested, "unsteady before the fault", reason))
    }

    /// The report of a turn that has not reached its fault.
    fn not_run(&self, result: RoundResult, summary: &str, reason: String) -> RoundReport {
        let etcd = EtcdRound { summary: summary.into(), ..EtcdRound::default() };
        RoundReport {
            kind: self.kind.name(),
            result,
            reasons: vec![reason],
            etcd: Some(etcd),
            ..RoundReport::default()
        }
    }

    fn unavailable(&self, reason: String) -> RoundReport {
        let mut report = self.not_run(RoundResult::Untested, "not possible with this cluster", reason);
        report.etcd.get_or_insert_default().unavailable = true;
        report
    }

    /// Chooses the members that fail now. Empty if the service no longer uses a member that has not had its turn.
    fn choose_victims(&self, used: &EtcdRound, leader: &str) -> Vec<String> {
        let turns = &self.state.turns;
        match self.plan.victims {
            Victims::All => self.state.etcd.names(),
            Victims::Leader => vec![leader.to_owned()],
            Victims::InUse => {
                let mut untested = used.members_in_use.iter().filter(|member| !turns.done.contains(member));
                let pending = untested.clone().find(|member| turns.pending.contains(member));
                pending.or(untested.next()).cloned().into_iter().collect()
            }
        }
    }
}

impl Turns {
    /// Plans the next turn. The first one finds the members in use, and a turn that does not pass is the last.
    fn conclude(&mut self, report: RoundReport) -> RoundReport {
        let Some(etcd) = &report.etcd else { return report };
        let has_turns = self.kind.and_then(DrillKind::etcd_plan).is_some_and(|plan| plan.victims == Victims::InUse);
        if has_turns && self.done.is_empty() {
            self.pending.clone_from(&etcd.members_in_use);
        }
        // A member that has taken the place of a pending one also takes its turn.
        let position = self.pending.iter().position(|member| etcd.members.contains(member));
        if !self.pending.is_empty() {
            self.pending.remove(position.unwrap_or_default());
        }
        self.done.extend_from_slice(&etcd.members);

        if etcd.was_missed && (self.has_passed || !self.pending.is_empty()) {
            let etcd = EtcdRound { summary: "the service did not use it".into(), ..etcd.clone() };
            return RoundReport {
                result: RoundResult::Skipped,
                reasons: Vec::new(),
                hint: None,
                etcd: Some(etcd),
                ..report
            };
        }
        self.has_passed = report.result == RoundResult::Passed;
        if !self.has_passed {
            self.pending.clear();
        }
        report
    }
}
