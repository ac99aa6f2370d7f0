//! A backend without a kernel, which logs the calls that would cost time.

use std::sync::{Arc, Mutex};
use std::time::Instant;

use anyhow::{Error, Result, ensure};

use super::backend::Backend;
use super::commit_report::Injected;
use super::state::HealedFault;
use super::{FaultContext, FaultHandle};
use crate::fault::{Name, Note, ResolvedPeer};
use crate::inject::evidence::escape::{LocatedNode, Nodes};
use crate::inject::evidence::shared::SharedReadings;
use crate::inject::evidence::verdict::{Cause, EarlyEnd, FaultEvidence};
use crate::linux::thread::lock;

/// The calls of several backends, in order.
#[derive(Clone, Default)]
pub(crate) struct Calls(Arc<Mutex<Vec<String>>>);

impl Calls {
    /// A local fault that has matched one packet.
    pub(crate) fn backend(&self, name: &'static str) -> FakeBackend {
        FakeBackend { name, calls: self.clone(), ..FakeBackend::default() }
    }

    pub(crate) fn take(&self) -> String {
        std::mem::take(&mut *lock(&self.0)).join(", ")
    }
}

/// What a test changes after the commit.
#[derive(Default)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub(crate) struct Kernel {
    pub(crate) defect: Option<Cause>,
    pub(crate) is_unreadable: bool,
    pub(crate) has_run_out: bool,
    pub(crate) has_successor: bool,
    pub(crate) has_new_namespace: bool,
    /// Whether the node that the fault has left out is running.
    pub(crate) has_new_node: bool,
}

#[derive(Clone, Default)]
pub(crate) struct FakeBackend {
    pub(crate) name: &'static str,
    pub(crate) replaces: Option<&'static str>,
    pub(crate) is_remote: bool,
    pub(crate) is_held_locally: bool,
    pub(crate) due: Option<Instant>,
    pub(crate) calls: Calls,
    pub(crate) kernel: Arc<Mutex<Kernel>>,
}

impl FakeBackend {
    /// Each run of the detectors that look up nodes is logged as `check`.
    pub(crate) fn into_handle(self) -> FaultHandle<Self> {
        let left_out = vec!["stopped".to_owned()];
        let context = FaultContext { nodes: Some(Arc::new(self.clone())), left_out, ..FaultContext::default() };
        FaultHandle::new(Box::new(self), context)
    }

    pub(crate) fn change(&self, change: impl FnOnce(&mut Kernel)) {
        change(&mut lock(&self.kernel));
    }

    fn log(&self, call: &str) {
        lock(&self.calls.0).push(format!("{call} {}", self.name));
    }

    fn evidence(&self) -> FaultEvidence {
        let early_ends = lock(&self.kernel).defect.iter().map(|cause| cause.with("")).collect();
        FaultEvidence { early_ends, ..FaultEvidence::with_witness(Some([1, 0])) }
    }
}

impl Backend for FakeBackend {
    fn injected(&self) -> Injected<'_> {
        Injected { parts: Vec::new(), partition: None, spread_ms: None, committed: None, hosts: Vec::new() }
    }

    fn notes(&self) -> Vec<Note> {
        Vec::new()
    }

    fn read(&self) -> Result<FaultEvidence> {
        self.log("read");
        ensure!(!lock(&self.kernel).is_unreadable, "unreadable");
        Ok(self.evidence())
    }

    fn remove(&mut self) -> HealedFault {
        self.log("remove");
        HealedFault { evidence: self.evidence(), ..HealedFault::default() }
    }

    fn roll_back(self: Box<Self>, cause: Error) -> Error {
        cause
    }

    fn has_ended(&self) -> bool {
        false
    }

    fn yield_to(&mut self, _: &Injected) -> FaultEvidence {
        self.log("yield");
        FaultEvidence::default()
    }

    fn has_run_out(&self) -> bool {
        lock(&self.kernel).has_run_out
    }

    fn next_check(&self) -> Option<Instant> {
        self.due
    }

    fn watch(&self, _: &SharedReadings) -> Vec<EarlyEnd> {
        self.log("watch");
        if lock(&self.kernel).has_new_namespace { vec![Cause::Restarted.with("")] } else { Vec::new() }
    }

    fn has_successor(&self) -> bool {
        lock(&self.kernel).has_successor
    }

    fn is_held_locally(&self) -> bool {
        self.is_held_locally
    }

    fn is_remote(&self) -> bool {
        self.is_remote
    }

    fn has_name(&self, name: &Name) -> bool {
        name.as_str() == self.name
    }

    fn replaced_names(&self) -> Vec<Name> {
        self.replaces.iter().map(|name| name.parse().unwrap()).collect()
    }
}

impl Nodes for FakeBackend {
    fn locate(&self, _: &[ResolvedPeer]) -> Vec<LocatedNode> {
        Vec::new()
    }

    fn is_running(&self, _: &str) -> Result<bool> {
        self.log("check");
        Ok(lock(&self.kernel).has_new_node)
    }

    fn can_change_host(&self) -> bool {
        false
    }
}
