//! The typed requests of fault, partition and probe steps.

use anyhow::Result;

use crate::cluster::Cluster;
use crate::fault::{FaultRequest, FlapSchedule, Name, PartitionRequest, Sides};
use crate::ops::{self, Place, ProbeRequest};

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
    Partition(PartitionRequest),
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct FaultStep {
    pub(crate) request: FaultRequest,
    pub(crate) flap: Option<FlapSchedule>,
    pub(crate) then: Option<Then>,
    pub(crate) places: Vec<Place>,
    /// The seed for choosing `a-follower`.
    pub(crate) seed: u64,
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
    pub(crate) places: Vec<Place>,
}

impl FaultStep {
    pub(super) fn has_roles(&self, cluster: &Cluster) -> bool {
        !ops::roles(cluster, &self.request, &self.places).is_empty()
    }
}

impl StepRequest {
    /// Whether the rules depend on the state of the cluster at the time of the step.
    pub(super) fn depends_on_cluster(&self, cluster: &Cluster) -> bool {
        match self {
            Self::Fault(step) => step.request.is_live() || step.has_roles(cluster),
            Self::Partition(request) => matches!(&request.sides, Sides::Isolate(name) if cluster.role(name).is_some()),
        }
    }

    pub(super) fn name(&self) -> Option<&Name> {
        match self {
            Self::Fault(step) => step.request.name.as_ref(),
            Self::Partition(request) => request.name.as_ref(),
        }
    }

    pub(super) fn then(&self) -> Option<&Then> {
        if let Self::Fault(step) = self { step.then.as_ref() } else { None }
    }
}
