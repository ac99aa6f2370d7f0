//! What the rounds of all drills run on: the scheduler, the steps, and the client with its round without a fault.
//!
//! Steps are numbered as in a serial drill, and name the files of the record, so no two jobs may use the same step.

mod accepted;
mod advice;
mod baseline;
mod capacity;
mod context;
mod details;
mod diagnosis;
mod execution;
mod follow;
mod jobs;
mod results;
mod review;
mod server;
mod steps;
mod turns;

pub(super) use self::accepted::describe_accepted;
pub(super) use self::baseline::Baseline;
pub(super) use self::context::RoundContext;
pub(super) use self::details::{indented, sections};
pub(super) use self::diagnosis::Symptoms;
pub(super) use self::execution::{Execution, MAX_STARTS, is_overdue};
pub(super) use self::jobs::{Job, Jobs};
pub(super) use self::results::{Stage, Step, StepEnd};
pub(super) use self::review::Conclusive;
pub(super) use self::steps::Steps;
pub(super) use self::turns::RoundEnd;
