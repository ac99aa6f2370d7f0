//! Scenarios: sequences of faults, commands and expectations for a cluster.
//!
//! `file` parses a scenario and makes its random choices; `storm` and `drill_spec` generate plans directly. `context`
//! resolves the nodes and validates the plan. `run` executes it with `steps`, which share the `state` of the run.
//! `drill` executes the plan of a drill instead.

mod context;
mod drill;
mod drill_spec;
mod file;
mod request;
mod run;
mod state;
mod steps;
mod storm;

pub(crate) use context::check::check;
pub(crate) use context::{Options, ScenarioContext};
pub(crate) use drill::{DRILL_NAME, Setup, check as check_drill, run as run_drill};
pub(crate) use drill_spec::{Drill, DrillKind, Judge, Limits, Pattern, Patterns, Request, Service};
pub(crate) use file::expand::step_seed;
pub use file::expand::{Plan, PlannedStep, plan};
pub use file::{Scenario, parse};
pub(crate) use request::{FaultStep, ProbeStep, StepParser, StepRequest, Then};
pub(crate) use run::capture::check as check_capture;
pub(crate) use run::run;
pub(crate) use storm::{Storm, StormKind};
