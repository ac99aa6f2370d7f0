//! What all jobs of a drill share: the numbers of the steps, and how those have ended.

use std::collections::BTreeMap;
use std::mem::take;
use std::sync::Mutex;
use std::sync::atomic::AtomicBool;

use anyhow::{Error, Result};

use crate::cleanup::cancel::CancelToken;
use crate::cleanup::guard::Guard;
use crate::cleanup::restore::execute_pending;
use crate::drill::service::Setup;
use crate::linux::thread::lock;
use crate::record::{Record, step_order};
use crate::recorded_run::{Ended, WorkFiles, finish};

pub(crate) struct Stage<'a> {
    pub(crate) record: &'a Record,
    pub(crate) cancel: &'a CancelToken,
    /// There is only one, and so also one marker.
    pub(crate) guard: &'a Guard,
    pub(super) noticed: Noticed,
    results: Mutex<Results>,
}

/// What any round of the drill has noticed so far.
#[derive(Default)]
pub(crate) struct Noticed {
    /// Set once a program that outlives the rounds has counted as part of the client.
    pub(crate) has_followed: AtomicBool,
    pub(super) is_overloaded: AtomicBool,
}

#[derive(Default)]
struct Results {
    /// Set after an error in any job. No job starts another step then.
    is_broken: bool,
    /// The number of steps that each round has begun.
    turns: BTreeMap<usize, usize>,
    ends: Vec<StepEnd>,
    cleanup_errors: Vec<Error>,
    work_files: WorkFiles,
}

/// One turn of a round.
pub(crate) struct Step {
    /// Those of round 2 are 2, 2.2 and so on.
    pub(crate) id: String,
    pub(crate) kind: &'static str,
    pub(crate) title: String,
}

#[derive(Default)]
pub(crate) struct StepEnd {
    pub(crate) step: String,
    /// Its line in the list of failures.
    pub(crate) failed: Option<String>,
    pub(crate) error: Option<Error>,
    pub(crate) has_pending_turn: bool,
    pub(crate) is_set_aside: bool,
}

impl Step {
    /// For a step whose lab could not be created.
    pub(crate) fn end_with(&self, error: Error) -> StepEnd {
        StepEnd { step: self.id.clone(), error: Some(error), ..StepEnd::default() }
    }
}

impl<'a> Stage<'a> {
    pub(crate) fn new(record: &'a Record, cancel: &'a CancelToken, guard: &'a Guard) -> Self {
        Self { record, cancel, guard, noticed: Noticed::default(), results: Mutex::default() }
    }

    /// Reserves the next step of a round.
    pub(crate) fn next_step(&self, round: usize, kind: &'static str, title: String) -> Step {
        let mut results = lock(&self.results);
        let turn = results.turns.entry(round).or_default();
        *turn += 1;
        let id = if *turn == 1 { round.to_string() } else { format!("{round}.{turn}") };
        Step { id, kind, title }
    }

    pub(crate) fn add(&self, end: StepEnd) {
        let mut results = lock(&self.results);
        results.is_broken |= end.error.is_some();
        results.ends.push(end);
    }

    pub(super) fn add_cleanup(&self, result: Result<()>) {
        lock(&self.results).cleanup_errors.extend(result.err());
    }

    /// No job starts another step.
    pub(super) fn stop(&self) {
        lock(&self.results).is_broken = true;
    }

    pub(super) fn has_ended(&self) -> bool {
        self.cancel.is_cancelled() || lock(&self.results).is_broken
    }

    /// Saves the setup's work files in the record. Those without a directory replace all earlier ones.
    pub(crate) fn keep_work_files(&self, setup: &Setup, directory: Option<&str>) {
        let files = WorkFiles::open(&setup.work, &setup.privilege, self.record);
        match directory {
            Some(directory) => lock(&self.results).work_files.add_directory(directory, files),
            None => lock(&self.results).work_files = files,
        }
    }

    /// Ends what the commands have left running, and completes the record.
    pub(crate) fn finish(self) -> Ended {
        let Results { mut ends, mut cleanup_errors, work_files, .. } = take(&mut *lock(&self.results));
        ends.sort_by_key(|end| step_order(&end.step));
        let failed = ends.iter().filter_map(|end| end.failed.clone()).collect();
        let first_error = ends.into_iter().find_map(|end| end.error);

        match execute_pending(self.guard, &self.cancel.second()) {
            Ok(results) => cleanup_errors.extend(results.into_iter().filter_map(|(_, result)| result.err())),
            Err(error) => cleanup_errors.push(error),
        }
        finish(self.record, first_error, failed, cleanup_errors, work_files, self.cancel)
    }
}
