//! Scenarios: steps that happen to a distributed system, and what must then be true.
//!
//! `file` parses a scenario, and `plan` makes its random choices; `storm` and `drill` generate plans directly. `check`
//! validates a plan before anything starts, and `run` executes it. `runner` holds the state of a run; `steps`,
//! `command`, `condition`, `pick`, `restart` and `round` implement the steps on it.

mod cancel;
mod capture;
mod check;
mod claims;
mod command;
mod condition;
mod context;
mod drill;
mod faults;
mod file;
mod guard;
mod job;
mod pick;
mod plan;
mod prepare;
mod request;
mod restart;
mod restore;
mod round;
mod run;
mod runner;
mod step_processes;
mod steps;
mod storm;
mod telemetry;
mod text;
mod texts;
mod victims;

pub(crate) use cancel::CancelToken;
pub(crate) use capture::check as check_capture;
pub(crate) use check::{Writes, check};
pub(crate) use context::{Options, ScenarioContext};
pub(crate) use drill::{Drill, DrillKind, Judge, Limits, Pattern, Patterns};
pub use file::{Scenario, parse};
pub(crate) use plan::step_seed;
pub use plan::{Plan, PlannedStep, plan};
pub(crate) use request::{FaultStep, Injection, ProbeStep, StepParser, Then};
pub(crate) use restore::guard;
pub(crate) use run::{Ended, run};
pub(crate) use storm::{Storm, StormKind};
pub(crate) use text::{describe, time};
