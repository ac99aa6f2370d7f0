//! Scenarios: sequences of faults, commands and expectations for a cluster.
//!
//! `file` parses a scenario and makes its random choices; `storm` generates a plan directly. `context` resolves the
//! nodes and validates the plan. `run` executes it with `steps`, which share the `state` of the run.

mod context;
mod file;
mod request;
mod run;
mod state;
mod steps;
mod storm;

pub(crate) use context::check::check;
pub(crate) use context::{Options, ScenarioContext};
pub(crate) use file::expand::step_seed;
pub use file::expand::{Plan, PlannedStep, plan};
pub use file::{Scenario, parse};
pub(crate) use request::{FaultStep, PartitionStep, ProbeStep, StepParser, StepRequest, Then};
pub(crate) use run::capture::check as check_capture;
pub(crate) use run::run;
pub(crate) use storm::{Storm, StormKind};
