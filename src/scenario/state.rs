//! The state of a run, and what all kinds of steps need from it.

use std::collections::BTreeMap;

use anyhow::Result;

use super::context::ScenarioContext;
use crate::cleanup::cancel::CancelToken;
use crate::cleanup::guard::Guard;
use crate::cluster::{Evidence, Snapshot, stateful_set_deadlock};
use crate::id::ProcessId;
use crate::record::Record;
use crate::recorded_run::faults::Faults;

/// A description of what was observed: `Ok` if it meets the condition.
pub(super) type Verdict = Result<String, String>;

pub(super) struct Runner<'a> {
    pub(super) context: &'a ScenarioContext,
    pub(super) record: &'a Record,
    pub(super) cancel: &'a CancelToken,
    pub(super) faults: &'a Faults<'a>,
    pub(super) guard: &'a Guard,
    /// The number of the current step.
    pub(super) step: String,
    /// The values of `{{NAME}}` that were picked during the run.
    pub(super) picked: BTreeMap<String, String>,
    /// The step and the shell of each `keeps-running` command. The shell is a child that is reaped after the steps.
    pub(super) must_keep_running: Vec<(String, ProcessId)>,
}

impl Runner<'_> {
    /// Whether the node comes from `--kube`.
    pub(super) fn is_pod(&self, node: &str) -> bool {
        self.context.cluster.node(node).is_ok_and(|node| node.pod.is_some())
    }

    /// Describes the deadlock of a StatefulSet, if that is why the cluster has no quorum.
    pub(super) fn stateful_set_deadlock(&self) -> Option<String> {
        let cluster = &self.context.cluster;
        if !cluster.has_kube_pods() {
            return None;
        }
        let snapshot = self.check_health(Evidence::Active, &[]).ok()?;
        stateful_set_deadlock(cluster, &snapshot)
    }

    pub(super) fn check_health(&self, evidence: Evidence, from: &[String]) -> Result<Snapshot> {
        self.context.check_health(evidence, from, self.context.verdict_timeout(), self.cancel)
    }
}
