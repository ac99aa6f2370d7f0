//! Executes one round of a drill: `baseline` the one without a fault, and `warm_up` and `fault` the others.
//! `etcd` has the rounds of `--etcd`, which share one run of their service.

mod advice;
mod baseline;
mod etcd;
mod fault;
mod roles;
mod warm_up;

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, OnceLock};
use std::time::Duration;

use anyhow::{Result, anyhow, ensure};

use self::baseline::Baseline;
pub(super) use self::etcd::EtcdRounds;
use self::roles::Attempt;
use super::client::{Client, Log, Overlap, RunningService};
use super::context::RoundContext;
use super::judge::{Assume, Pace, Streak, Trace};
use crate::cluster::{Aliases, Node};
use crate::drill::spec::{Drill, Round, scope_of_current_thread};
use crate::fault::Fault;
use crate::fault::time::text;
use crate::inject::{NetnsSelector, Sockets};
use crate::linux::thread::lock;
use crate::ops::{ObserveRequest, ObserverHandle, TargetSelector};
use crate::record::{Event, Mark, RoundResult};
use crate::recorded_run::Failure;

const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// `--etcd` reports tenths of a second, and may share a small VM with the service.
const ETCD_POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Limits the polls without a decision after a pause, because on an overloaded machine each poll may be late.
const MAX_CATCH_UP_POLLS: usize = 10;
/// Less paused time in a round does not show an overloaded machine.
const NOTABLE_PAUSE: Duration = Duration::from_secs(2);
/// The timeline joins events that are closer than this.
const TIMELINE_GAP: Duration = Duration::from_millis(150);

/// What the rounds of a drill share.
#[derive(Default)]
pub(super) struct Shared {
    baseline: OnceLock<Baseline>,
    /// Held from the preparation of a fault to its commit, because a root session keeps only one prepared fault.
    injecting: Mutex<()>,
    /// The peers that no restart has made the client use.
    unused_peers: Mutex<BTreeSet<String>>,
    /// Set once a program that outlives the rounds has counted as part of the client.
    has_followed: AtomicBool,
    has_failed_round: AtomicBool,
    has_warned_of_overload: AtomicBool,
}

struct Execution<'a> {
    context: &'a RoundContext<'a>,
    drill: &'a Drill,
    round: &'a Round<'a>,
    roles: &'a Aliases,
    /// See [`FaultHistory::server_ports`](super::judge::FaultHistory::server_ports).
    server_ports: BTreeSet<u16>,
    shared: &'a Shared,
    client: &'a mut Client,
    netlink_sockets: Sockets,
    /// Points in time for the timeline, with their labels.
    marks: Vec<(Duration, &'static str)>,
    /// The periods without a success, also for the timeline.
    gaps: Vec<[Duration; 2]>,
}

impl Round<'_> {
    /// The round without a fault must run first.
    pub(super) fn run(&self, context: &RoundContext, shared: &Shared) -> Result<(), Failure> {
        let report = self.run_on_current_roles(context, shared)?;
        shared.has_failed_round.fetch_or(report.result == RoundResult::Failed, Ordering::Relaxed);
        context.record_report(report)
    }

    fn attempt(&self, context: &RoundContext, shared: &Shared, roles: &Aliases) -> Result<Attempt> {
        let drill = self.drill;
        let baseline = shared.baseline.get();
        let running_service = RunningService::prepare(context, &scope_of_current_thread())?;
        let faults = self.plan_example(context, shared)?;
        let server_ports = server_ports(context, &faults);
        let observer = self.observe(context, faults)?;
        let judge = baseline.map_or(drill.judge, |baseline| Some(baseline.judge));
        let mut client = Client::new(context, drill, judge, running_service, observer)?;
        client.log().accepts_redirects = baseline.is_none_or(|baseline| baseline.has_redirects);
        if let Some(requests) = &mut client.requests
            && drill.service.as_ref().is_some_and(|service| service.is_paced)
        {
            match baseline {
                Some(baseline) => requests.every = requests.every.max(baseline.request_interval),
                None => requests.overlap = Overlap::After(drill.down / 2),
            }
        }
        let mut execution = Execution {
            context,
            drill,
            round: self,
            roles,
            server_ports,
            shared,
            client: &mut client,
            netlink_sockets: Sockets::default(),
            marks: Vec::new(),
            gaps: Vec::new(),
        };

        execution.phase(if drill.command.is_some() { "starting the client" } else { "sending requests" });
        let result = match self.kind.zip(baseline) {
            Some((kind, baseline)) => execution.with_fault(kind, baseline.pace),
            None => execution.without_fault(drill.down).map(|(found, report)| {
                shared.baseline.get_or_init(|| found);
                Attempt::Finished(Box::new(report))
            }),
        };

        // What the client prints when it is terminated does not count.
        let trace = execution.client.log().trace.clone();
        let ended = execution.heal().and(execution.client.end());
        if !matches!(result, Ok(Attempt::RoleMoved)) {
            execution.record(&trace);
        }
        result.and_then(|attempt| ended.map(|()| attempt))
    }

    /// Prepares a fault only to resolve its peers. Returns it as it would be in each target.
    fn plan_example(&self, context: &RoundContext, shared: &Shared) -> Result<Vec<Fault>> {
        let _injecting = lock(&shared.injecting);
        let mut prepared = context.setup.prepare(self.drill, self.example_fault(), false, &mut Sockets::default())?;
        Ok(prepared.describe()?.parts.into_iter().map(|part| part.fault).collect())
    }

    fn observe(&self, RoundContext { setup, record, .. }: &RoundContext, faults: Vec<Fault>) -> Result<ObserverHandle> {
        let own = (!self.drill.is_inside).then_some(TargetSelector::Namespace(NetnsSelector::Here));
        let (observer, notes) = setup.executor.observe(ObserveRequest {
            commands: scope_of_current_thread(),
            faults,
            selectors: own.into_iter().chain(self.drill.selectors.clone()).collect(),
        })?;
        for text in notes {
            record.note(text);
        }
        Ok(observer)
    }
}

/// The ports of the peers, and those of the cluster's members.
fn server_ports(context: &RoundContext, faults: &[Fault]) -> BTreeSet<u16> {
    let mut ports: BTreeSet<_> = context.setup.executor.cluster.members().flat_map(Node::ports).collect();
    for peer in faults.iter().flat_map(|fault| &fault.peers) {
        if peer.is_named()
            && let Some(range) = peer.ports
        {
            ports.extend(range.first..=range.last);
        }
    }
    ports
}

impl Execution<'_> {
    fn heal(&self) -> Result<()> {
        self.context.faults.heal(|_| true)
    }

    /// Returns the client's streak, or `None` if it has not begun to work `timeout` after `since`.
    fn wait_until_working(
        &mut self,
        pace: Pace,
        since: Duration,
        timeout: Duration,
        mut gives_up: impl FnMut(&Log) -> bool,
    ) -> Result<Option<Streak>> {
        let mut working = None;
        self.wait(|log, now| {
            working = pace.steady_streak(&log.trace, since, now, Assume::Best);
            working.is_some() || gives_up(log) || is_overdue(&log.trace, pace, since, timeout, now, Assume::Best)
        })?;
        Ok(working)
    }

    /// Polls the client until `is_over`. Deadlines must be in unpaused time, or a pause of drill could use them up.
    fn wait(&mut self, mut is_over: impl FnMut(&Log, Duration) -> bool) -> Result<()> {
        let mut catch_up_polls = 0;
        loop {
            self.client.poll()?;
            let now = self.client.last_poll;
            let log = self.client.log();
            if self.drill.etcd.is_some() {
                self.warn_of_overload(log.trace.pauses.total(), now);
            }
            if log.trace.pauses.is_catching_up(now) && catch_up_polls < MAX_CATCH_UP_POLLS {
                catch_up_polls += 1;
            } else if is_over(&log, now) {
                return Ok(());
            } else {
                catch_up_polls = 0;
            }
            drop(log);
            self.sleep_until_next_poll()?;
        }
    }

    fn warn_of_overload(&self, paused: Duration, elapsed: Duration) {
        let is_overloaded = paused > NOTABLE_PAUSE.max(elapsed / 4);
        if is_overloaded && !self.shared.has_warned_of_overload.swap(true, Ordering::Relaxed) {
            self.context.record.note(format!(
                "this machine is overloaded: drill could not run for {} of {}, so rounds may be slow and UNTESTED",
                text(paused),
                text(elapsed)
            ));
        }
    }

    fn sleep_until_next_poll(&self) -> Result<()> {
        let interval = if self.drill.etcd.is_some() { ETCD_POLL_INTERVAL } else { POLL_INTERVAL };
        ensure!(self.context.cancel.sleep(interval), "interrupted");
        Ok(())
    }

    /// Polls the client until drill has seen what it has done so far.
    fn catch_up(&mut self) -> Result<()> {
        self.wait(|_, _| true)
    }

    /// Ends the client to get the rest of its output.
    fn not_working(&mut self, what: &str) -> anyhow::Error {
        let successes = self.client.log().trace.counts().0;
        let last_line = self.client.last_line();
        let _ = self.client.end();
        let subject = if self.drill.service.is_some() { "service" } else { "client" };
        if let Some(exit) = &self.client.log().last_exit {
            return anyhow!("the {subject} {what}: it {exit}");
        }
        let steady = if successes > 0 { "steady successes" } else { "success" };
        let timeout = text(self.drill.limits.timeout);
        let request_advice = advice::for_listening_client(&self.client.log());
        let output = if let Some(error) = self.client.last_request_error() {
            let port = self.client.log().sockets.listening_port;
            let listening = port.map(|port| format!("; the service listens on port {port}")).unwrap_or_default();
            format!("the last failed request got: {error}{listening}")
        } else if self.drill.service.is_some() {
            "its requests get no reply".into()
        } else if let Some(advice) = request_advice {
            advice
        } else if let Some(line) = last_line.or_else(|| self.client.last_line()) {
            format!("its last output was: {line}; if that is a success, match it with --ok")
        } else {
            "it printed nothing; if it writes through a pipe, make it flush each line, or use --request".into()
        };
        anyhow!("the {subject} {what}: no {steady} within {timeout} (--timeout); {output}")
    }

    fn phase(&self, text: &str) {
        self.client.log().write("playdead", text);
        self.context.record.add(Event::Phase { text: text.to_owned() });
    }

    /// Returns the name of the file with the client's output.
    fn record(&self, trace: &Trace) -> String {
        let RoundContext { record, step, .. } = self.context;
        let log = self.client.log();
        let ms = |at| record.ms(log.start + at);
        let spans = |of_errors| trace.spans(of_errors, TIMELINE_GAP).into_iter().map(|span| span.map(ms)).collect();
        let marks = self.marks.iter().map(|&(at, text)| Mark { ms: ms(at), text }).collect();
        let output = record.output(step, &log.transcript);
        record.add(Event::Client {
            begin_ms: ms(Duration::ZERO),
            successes: spans(false),
            errors: spans(true),
            gaps: self.gaps.iter().map(|gap| gap.map(ms)).collect(),
            marks,
            copies: Vec::new(),
            output: output.clone(),
        });
        output
    }
}

/// Whether `timeout` has passed since `since`, and no streak that began in time is still going on.
fn is_overdue(trace: &Trace, pace: Pace, since: Duration, timeout: Duration, now: Duration, assume: Assume) -> bool {
    let is_late = |at| trace.pauses.unpaused(since, at) > timeout;
    let stall = pace.stall().min(timeout.max(pace.period));
    is_late(now) && trace.streak(since, now, stall, assume).is_none_or(|streak| is_late(streak.first))
}
