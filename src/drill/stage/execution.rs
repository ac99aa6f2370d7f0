//! Polls the client of a drill with one copy, and adds what it does to the record.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::time::Duration;

use anyhow::{Result, anyhow, ensure};

use super::advice;
use super::context::RoundContext;
use super::steps::Steps;
use crate::cluster::Node;
use crate::drill::evidence::{Assume, FaultHistory, Pace, Streak, Trace};
use crate::drill::options::{Limits, Options};
use crate::drill::service::{Client, Log};
use crate::fault::Fault;
use crate::fault::time::text;
use crate::record::{Event, Mark, RoundReport};

/// Maximum number of client starts per round. With three servers, all of them miss the peer in 0.03% of the rounds.
pub(crate) const MAX_STARTS: usize = 20;
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// `--etcd` reports tenths of a second, and may share a small VM with the service.
const ETCD_POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Limits the polls without a decision after a pause, because on an overloaded machine each poll may be late.
const MAX_CATCH_UP_POLLS: usize = 10;
/// Less paused time in a round does not show an overloaded machine.
const NOTABLE_PAUSE: Duration = Duration::from_secs(2);
/// The timeline joins events that are closer than this.
const TIMELINE_GAP: Duration = Duration::from_millis(150);

pub(crate) struct Execution<'a> {
    pub(crate) context: &'a RoundContext<'a>,
    /// They have nodes in place of their roles.
    pub(crate) options: &'a Options,
    /// The ports of the peers, and those of the cluster's members.
    pub(crate) server_ports: BTreeSet<u16>,
    pub(crate) client: &'a mut Client,
    /// Points in time for the timeline, with their labels.
    pub(crate) marks: Vec<(Duration, &'static str)>,
    /// The periods without a success, also for the timeline.
    gaps: Vec<[Duration; 2]>,
}

impl<'a> Steps<'a> for Execution<'a> {
    fn context(&self) -> &'a RoundContext<'a> {
        self.context
    }

    fn poll_until(&mut self, mut is_over: impl FnMut() -> bool) -> Result<()> {
        self.wait(|_, _| is_over())
    }
}

impl<'a> Execution<'a> {
    pub(crate) fn new(
        context: &'a RoundContext<'a>,
        options: &'a Options,
        client: &'a mut Client,
        faults: &[Fault],
    ) -> Self {
        let mut server_ports: BTreeSet<_> = context.setup.executor.cluster.members().flat_map(Node::ports).collect();
        for peer in faults.iter().flat_map(|fault| &fault.peers) {
            if peer.is_named()
                && let Some(range) = peer.ports
            {
                server_ports.extend(range.first..=range.last);
            }
        }
        Self { context, options, server_ports, client, marks: Vec::new(), gaps: Vec::new() }
    }

    /// Returns the client's streak, or `None` if it has not begun to work `timeout` after `since`.
    pub(crate) fn wait_until_working(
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
    pub(crate) fn wait(&mut self, mut is_over: impl FnMut(&Log, Duration) -> bool) -> Result<()> {
        let mut catch_up_polls = 0;
        loop {
            self.client.poll()?;
            let now = self.client.last_poll;
            let log = self.client.log();
            if self.context.setup.etcd.is_some() {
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
        if is_overloaded && !self.context.noticed.is_overloaded.swap(true, Ordering::Relaxed) {
            self.context.record.note(format!(
                "this machine is overloaded: drill could not run for {} of {}, so rounds may be slow and UNTESTED",
                text(paused),
                text(elapsed)
            ));
        }
    }

    pub(crate) fn sleep_until_next_poll(&self) -> Result<()> {
        let interval = if self.context.setup.etcd.is_some() { ETCD_POLL_INTERVAL } else { POLL_INTERVAL };
        ensure!(self.context.cancel.sleep(interval), "interrupted");
        Ok(())
    }

    /// Polls the client until drill has seen what it has done so far.
    pub(crate) fn catch_up(&mut self) -> Result<()> {
        self.wait(|_, _| true)
    }

    /// Ends the client to get the rest of its output.
    pub(crate) fn not_working(&mut self, what: &str) -> anyhow::Error {
        let successes = self.client.log().trace.counts().0;
        let last_line = self.client.last_line();
        let _ = self.client.end();
        let subject = if self.options.service.is_some() { "service" } else { "client" };
        if let Some(exit) = &self.client.log().last_exit {
            return anyhow!("the {subject} {what}: it {exit}");
        }
        let steady = if successes > 0 { "steady successes" } else { "success" };
        let timeout = text(self.options.limits.timeout);
        let request_advice = advice::for_listening_client(&self.client.log());
        let output = if let Some(error) = self.client.last_request_error() {
            let port = self.client.log().sockets.listening_port;
            let listening = port.map_or_default(|port| format!("; the service listens on port {port}"));
            format!("the last failed request got: {error}{listening}")
        } else if self.options.service.is_some() {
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

    pub(crate) fn phase(&self, text: &str) {
        self.client.log().mark(text);
        self.context.record.add(Event::Phase { text: text.to_owned() });
    }

    /// Returns the name of the file with the client's output.
    pub(crate) fn record(&self, trace: &Trace) -> String {
        let RoundContext { record, step, .. } = self.context;
        let log = self.client.log();
        let ms = |at| record.ms(log.start + at);
        let spans = |of_errors| trace.spans(of_errors, TIMELINE_GAP).into_iter().map(|span| span.map(ms)).collect();
        let marks = self.marks.iter().map(|&(at, text)| Mark { ms: ms(at), text }).collect();
        let output = record.output_text(step, &log.transcript());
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

    /// Adds the gaps, the limits and the recovery to the timeline.
    pub(crate) fn mark(&mut self, fault: &FaultHistory, pace: Pace, limits: Limits, report: &RoundReport) {
        self.gaps = self.client.log().trace.gaps(fault.requested, fault.end, pace.stall());

        let start = fault.recovery_start();
        let marks = [
            (Some(fault.injected + limits.notice), "notice limit"),
            (limits.recover.map(|limit| start + limit), "recovery limit"),
            (report.recovery_ms.map(|ms| start + Duration::from_secs_f64(ms / 1e3)), "recovered"),
        ];
        self.marks.extend(marks.into_iter().filter_map(|(at, text)| Some((at?, text))));
    }
}

/// Whether `timeout` has passed since `since`, and no streak that began in time is still going on.
pub(crate) fn is_overdue(
    trace: &Trace,
    pace: Pace,
    since: Duration,
    timeout: Duration,
    now: Duration,
    assume: Assume,
) -> bool {
    let is_late = |at| trace.pauses.unpaused(since, at) > timeout;
    let stall = pace.stall().min(timeout.max(pace.period));
    is_late(now) && trace.streak(since, now, stall, assume).is_none_or(|streak| is_late(streak.first))
}
