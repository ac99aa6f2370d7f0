//! What scenarios and drills share: the start and the end of a recorded run, its faults, and its dry run.
//!
//! Both write the format `playdead-record/1`, in which a round of a drill is a step.

mod context;
mod dry_run;
mod ending;
pub(crate) mod faults;
mod real_failures;
mod start;
mod work_files;

pub(crate) use context::RunContext;
pub(crate) use dry_run::{DryRun, DryRunStep, Writes};
pub(crate) use ending::{Ended, Failure, finish};
pub(crate) use real_failures::apply_to_nodes;
pub(crate) use start::{Header, begin};
pub(crate) use work_files::WorkFiles;
