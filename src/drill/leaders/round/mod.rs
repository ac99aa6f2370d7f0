//! Runs one round of `--leads`.
//!
//! The round's thread runs the steps and restarts a copy that exits. Each copy's `--leads` has a thread of its own, so
//! that a slow step cannot delay a check. All of them write to one [`PairRecording`], which is all that the judge sees.
//!
//! `start` brings up the pair, `steps`, `coordinator` and `no_quorum` have the failures, and `waits` what the steps wait for.

mod coordinator;
mod copy;
mod journal;
mod leads;
mod no_quorum;
mod start;
mod steps;
mod waits;

use std::thread;
use std::time::{Duration, Instant};

use anyhow::Result;

pub(super) use self::coordinator::LabCoordinator;
use self::coordinator::RunningCoordinator;
use self::copy::ServiceCopy;
use self::journal::Journal;
use self::leads::LeadsCheck;
pub(super) use self::no_quorum::TestedMembers;
use super::PairOptions;
use super::judge::{CopyRecording, PairRecording, Span};
use super::plan::PairPlan;
use crate::cleanup::cancel::CancelToken;
use crate::drill::service::{Log, MissedFreeze, ServerDown};
use crate::drill::stage::RoundContext;
use crate::linux::thread::start_in;
use crate::record::outcome::Note;
use crate::record::{CopySpans, Event, RoundReport};

struct PairRound<'a> {
    context: &'a RoundContext<'a>,
    coordinator: RunningCoordinator<'a>,
    options: &'a PairOptions,
    tested: &'a TestedMembers,
    journal: &'a Journal,
    copies: &'a mut [ServiceCopy],
    /// How many of them take part so far.
    joined: usize,
    /// Whether `three-copies` lacked a leader and two ready standbys, with its victim among those.
    has_missed_victim: bool,
    /// False if the copies have kept all connections that `both-forgotten` has silenced.
    has_given_up_connection: bool,
    /// When to start each copy that has exited by itself.
    restarts: Vec<Option<Instant>>,
    /// Has the transcript that the copies and the server share.
    log: Log,
}

/// Returns an error if the pair does not work without a fault.
pub(super) fn run(
    plan: &'static PairPlan,
    options: &PairOptions,
    coordinator: LabCoordinator,
    tested: &TestedMembers,
    context: &RoundContext,
) -> Result<RoundReport> {
    let log = Log::of_pair();

    let mut recording = PairRecording {
        failure: plan,
        coordinator: options.coordinator,
        ttl: options.ttl.unwrap_or_default(),
        limit: context.setup.options.limits.for_gaps(),
        ..PairRecording::default()
    };
    let mut copies = Vec::new();
    let mut checks = Vec::new();
    for host in context.setup.service_hosts() {
        let copy = ServiceCopy::prepare(context, options, host, &log)?;
        checks.push(LeadsCheck::new(context, options, host, &copy)?);
        copies.push(copy);
        recording.copies.push(CopyRecording::new(host.name.clone()));
    }

    let journal = &Journal::new(log.start, recording);
    let mut round = PairRound {
        context,
        coordinator: coordinator.prepare(context, &log)?,
        options,
        tested,
        journal,
        restarts: vec![None; copies.len()],
        copies: &mut copies,
        joined: 2,
        has_missed_victim: false,
        has_given_up_connection: false,
        log,
    };
    let finished = &CancelToken::new();
    let (result, mut recording) = thread::scope(|scope| -> Result<_> {
        let _stop_checks = finished.cancel_on_drop();
        for (index, check) in checks.into_iter().enumerate() {
            start_in(scope, move || journal.record_checks(index, check, finished))?;
        }
        let result = round.start_pair().and_then(|()| round.run_steps(plan));
        // The time that the checks need to end must not look like one without a leader.
        Ok((result, journal.lock().clone()))
    })?;

    let output = round.record(&recording);
    if let Err(error) = result {
        match error.downcast::<MissedFreeze>() {
            Ok(missed) => recording.fault_problems.push(missed.to_string()),
            Err(error) => recording.server_problem = Some(error.downcast::<ServerDown>()?.0),
        }
    }
    context.save_recording(plan.name, &recording)?;
    Ok(round.add_output(recording.judge(), output))
}

impl PairRound<'_> {
    fn phase(&mut self, text: &str) {
        self.log.mark(text);
        self.context.record.add(Event::Phase { text: text.to_owned() });
    }

    /// The one of the first two copies that did not lead when the failure began.
    fn standby(&self) -> usize {
        self.journal.lock().standby()
    }

    fn name(&self, copy: usize) -> String {
        self.copies[copy].name.clone()
    }

    /// Returns the name of the file with the output of both copies.
    fn record(&self, recording: &PairRecording) -> String {
        let RoundContext { record, step, .. } = self.context;
        let mut copies = Vec::new();
        for copy in &recording.copies {
            copies.push(CopySpans { name: copy.name.clone(), leads: self.in_record_time(&copy.leading_spans()) });
        }

        let output = record.output_text(step, &self.log.transcript());
        record.add(Event::Client {
            begin_ms: record.ms(self.log.start),
            successes: Vec::new(),
            errors: Vec::new(),
            // Beside the strips of both copies, a cut-off leader's time would not look like a gap.
            gaps: self.in_record_time(&recording.vacancies()),
            marks: Vec::new(),
            copies,
            output: output.clone(),
        });
        output
    }

    fn in_record_time(&self, spans: &[Span]) -> Vec<[f64; 2]> {
        let ms = |time: Duration| self.context.record.ms(self.log.start + time);
        spans.iter().map(|span| [ms(span.start), ms(span.end)]).collect()
    }

    fn add_output(&self, mut report: RoundReport, output: String) -> RoundReport {
        let has_passed = report.reasons.is_empty();
        let details = report.etcd.get_or_insert_default();
        details.log = self.context.record.is_saved().then_some(output);
        for copy in self.copies.iter().filter(|copy| copy.has_left_processes) {
            details.notes.push(Note::LeftProcesses(copy.name.clone()));
        }
        if let Some(pair) = &mut details.pair
            && !has_passed
        {
            for (reported, copy) in pair.copies.iter_mut().zip(&*self.copies) {
                reported.last_messages = copy.log().last_messages();
            }
        }
        report
    }
}
