//! The typed requests of fault, partition and probe steps.

use anyhow::Result;

use crate::fault::{FaultRequest, FlapSchedule, Name, PartitionRequest};
use crate::ops::{ProbeRequest, TargetSelector};

/// Parses the command-line syntax of scenario files. The `cli` module provides the functions.
#[derive(Clone, Copy)]
pub(crate) struct StepParser {
    /// The seed is for random choices that the text leaves open.
    pub(crate) injection: fn(text: &str, seed: u64) -> Result<StepRequest>,
    pub(crate) probe: fn(text: &str) -> Result<ProbeStep>,
}

#[derive(Debug, Clone, PartialEq)]
#[expect(clippy::large_enum_variant, reason = "a scenario has few steps")]
pub(crate) enum StepRequest {
    Fault(FaultStep),
    Partition(PartitionStep),
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct PartitionStep {
    pub(crate) request: PartitionRequest,
    pub(crate) require_hits: Option<bool>,
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct FaultStep {
    pub(crate) request: FaultRequest,
    pub(crate) flap: Option<FlapSchedule>,
    pub(crate) then: Option<Then>,
    pub(crate) selectors: Vec<TargetSelector>,
    /// The seed for choosing `a-follower`.
    pub(crate) seed: u64,
    pub(crate) require_hits: Option<bool>,
}

/// How the real process is stopped once `hush` is active.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Then {
    /// A shell command.
    Run(String),
    /// Kills this node, and starts it again at the end of the step.
    Kill(String),
}

pub(crate) struct ProbeStep {
    pub(crate) request: ProbeRequest,
    pub(crate) selectors: Vec<TargetSelector>,
}

impl StepRequest {
    pub(super) fn name(&self) -> Option<&Name> {
        match self {
            Self::Fault(step) => step.request.name.as_ref(),
            Self::Partition(step) => step.request.name.as_ref(),
        }
    }

    pub(super) fn replaces(&self) -> bool {
        match self {
            Self::Fault(step) => step.request.replace,
            Self::Partition(step) => step.request.overrides.replace,
        }
    }

    /// The step's own `--require-hits` or `--no-require-hits`.
    pub(super) fn require_hits(&self) -> Option<bool> {
        match self {
            Self::Fault(step) => step.require_hits,
            Self::Partition(step) => step.require_hits,
        }
    }

    pub(super) fn then(&self) -> Option<&Then> {
        if let Self::Fault(step) = self { step.then.as_ref() } else { None }
    }
}
