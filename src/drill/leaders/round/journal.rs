//! The recording of a running round, which the round's thread shares with those of the checks.

use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant};

use anyhow::{Error, Result};

use super::leads::LeadsCheck;
use crate::cleanup::cancel::CancelToken;
use crate::drill::leaders::judge::{Check, PairRecording, Span};
use crate::drill::service::CheckRun;
use crate::linux::thread::{lock, on_own_thread};

const POLL_INTERVAL: Duration = Duration::from_millis(10);

pub(super) struct Journal {
    start: Instant,
    recording: Mutex<PairRecording>,
    /// Why each copy's last check did not say yes.
    last_failures: Mutex<Vec<Option<String>>>,
    /// What has ended the checks of a copy.
    error: Mutex<Option<Error>>,
}

impl Journal {
    pub(super) fn new(start: Instant, recording: PairRecording) -> Self {
        let last_failures = Mutex::new(vec![None; recording.copies.len()]);
        Self { start, recording: Mutex::new(recording), last_failures, error: Mutex::default() }
    }

    pub(super) fn now(&self) -> Duration {
        self.start.elapsed()
    }

    pub(super) fn time_of(&self, instant: Instant) -> Duration {
        instant - self.start
    }

    /// Locks the recording, and extends it to now.
    pub(super) fn lock(&self) -> MutexGuard<'_, PairRecording> {
        let mut recording = lock(&self.recording);
        recording.end = self.now();
        recording
    }

    /// Records the start of the failure, unless an earlier step has. Returns the current time.
    pub(super) fn begin_fault(&self) -> Duration {
        let mut recording = self.lock();
        recording.fault.start = recording.fault.start.min(recording.end);
        recording.end
    }

    /// The same for its end.
    pub(super) fn end_fault(&self) -> Duration {
        let mut recording = self.lock();
        recording.fault.end = recording.fault.end.min(recording.end);
        recording.end
    }

    pub(super) fn last_failure(&self, copy: usize) -> Option<String> {
        lock(&self.last_failures)[copy].clone()
    }

    pub(super) fn take_error(&self) -> Result<()> {
        lock(&self.error).take().map_or(Ok(()), Err)
    }

    /// Checks a copy whenever it is neither dead nor frozen, until `finished` is cancelled.
    pub(super) fn record_checks(&self, copy: usize, check: LeadsCheck, finished: &CancelToken) {
        // The round waits for checks, so it must also learn of a panic.
        if let Err(error) = on_own_thread("check", || self.repeat_check(copy, check, finished)) {
            lock(&self.error).get_or_insert(error);
        }
    }

    fn repeat_check(&self, copy: usize, mut check: LeadsCheck, finished: &CancelToken) -> Result<()> {
        let mut last_poll = Instant::now();
        while finished.sleep(POLL_INTERVAL) {
            self.poll(copy, &mut check)?;

            let mut recording = self.lock();
            // Before the failure, a pause only delays the round.
            if recording.has_fault_begun() {
                recording.longest_pause = recording.longest_pause.max(last_poll.elapsed());
            }
            last_poll = Instant::now();
        }
        Ok(())
    }

    fn poll(&self, copy: usize, check: &mut LeadsCheck) -> Result<()> {
        if let Some(run) = check.take_ended_run()? {
            self.add_run(copy, run);
        }
        let is_absent = self.lock().copies[copy].is_absent();
        if is_absent { Ok(()) } else { check.start_if_due() }
    }

    fn add_run(&self, copy: usize, run: CheckRun) {
        let span = Span { start: self.time_of(run.start), end: self.time_of(run.end) };
        self.lock().copies[copy].checks.push(Check { span, answer: run.answer() });
        lock(&self.last_failures)[copy] = run.failure;
    }
}
