//! Decides the outcome of a run. A run that was interrupted or could not clean up never passes.

use anyhow::{Error, Result, anyhow};
use derive_more::From;

use super::work_files::WorkFiles;
use crate::cleanup::cancel::CancelToken;
use crate::error::all_of;
use crate::record::{Event, Record, RunResult};

/// Why a step failed.
#[derive(From)]
pub(crate) enum Failure {
    Unmet(String),
    /// The step waits for something that can never happen.
    Deadlock(String),
    #[from]
    Error(Error),
}

impl Failure {
    /// Why a step with this result has failed, if it has.
    pub(crate) fn describe(result: &Result<(), Self>, cancel: &CancelToken) -> Option<String> {
        match result {
            // The signal has healed the faults, so the step's result means nothing.
            _ if cancel.is_cancelled() => Some("interrupted".to_owned()),
            Ok(()) => None,
            Err(Self::Unmet(reason) | Self::Deadlock(reason)) => Some(reason.clone()),
            Err(Self::Error(error)) => Some(format!("{error:#}")),
        }
    }

    /// The error, if something could not be done.
    pub(crate) fn into_error(self) -> Option<Error> {
        match self {
            Self::Error(error) => Some(error),
            Self::Unmet(_) | Self::Deadlock(_) => None,
        }
    }
}

/// How a run ended.
pub(crate) struct Ended {
    pub(crate) outcome: RunResult,
    /// One line per failure, those of steps first.
    pub(crate) failed: Vec<String>,
    /// Set if something could not be done, as opposed to an unmet expectation.
    pub(crate) error: Option<Error>,
}

/// Decides the outcome and records it. `error` is what has ended the steps early, and `failed` has one line per failure.
pub(crate) fn finish(
    record: &Record,
    error: Option<Error>,
    mut failed: Vec<String>,
    cleanup_errors: Vec<Error>,
    work_files: WorkFiles,
    cancel: &CancelToken,
) -> Ended {
    let is_interrupted = cancel.is_cancelled();
    failed.extend(cleanup_errors.iter().map(|error| format!("{error:#}")));

    let cause = if !is_interrupted {
        error
    } else if cleanup_errors.is_empty() {
        Some(anyhow!("interrupted by a signal; all faults healed"))
    } else {
        Some(anyhow!("interrupted by a signal"))
    };
    let error = all_of(cause.into_iter().chain(cleanup_errors).collect()).err();

    let outcome = match &error {
        Some(_) if is_interrupted => RunResult::Interrupted,
        Some(_) => RunResult::Broken,
        None if failed.is_empty() => RunResult::Passed,
        None => RunResult::Unmet,
    };
    if outcome != RunResult::Passed {
        work_files.save(record);
    }
    record.add(Event::Finish { outcome, failed: failed.clone() });
    Ended { outcome, failed, error }
}
