//! What a [`FaultHandle`](crate::ops::FaultHandle) needs from the holder of a fault, and how this process provides it.

use std::borrow::Cow;

use anyhow::{Error, Result};
use jiff::Timestamp;

use crate::inject::{CommitResult, FaultEvidence, FlapEvent, Handle, HealedFault, Injected, InjectedPart};

/// This process, sessions on remote nodes, or the root session. [`Handle`] documents the methods.
pub(crate) trait Backend: Send {
    fn injected(&self) -> Injected<'_>;
    fn notes(&self) -> Vec<String>;
    fn evidence(&self) -> Result<FaultEvidence>;
    /// Whether nothing is left to hold, because flapping is over or the fault was replaced.
    fn has_ended(&self) -> bool;
    fn remove_rules(&mut self);
    fn heal(&mut self) -> HealedFault;
    fn roll_back(self: Box<Self>, cause: Error) -> Error;

    fn start_flapping(&mut self, _listener: Box<dyn Fn(FlapEvent) + Send>) -> Result<()> {
        Ok(())
    }

    /// Gives up the namespaces in which a newer fault of the same holder has replaced this one.
    fn yield_to(&mut self, _newer: &Injected) {}

    /// Whether a lease or flap has reached its planned end. Cheap enough to poll.
    fn check_planned_end(&mut self) -> bool {
        false
    }

    fn has_successor(&self) -> bool {
        false
    }

    fn is_held(&self) -> bool {
        false
    }
}

impl Backend for Handle {
    fn injected(&self) -> Injected<'_> {
        let parts = self.local().parts.iter().map(|part| InjectedPart {
            place: part.plan.place.label.clone(),
            namespace: part.plan.place.ns.global_id().ok(),
            fault: Cow::Borrowed(&part.plan.fault),
            has_rules: part.plan.has_rules(),
            commit: Some(CommitResult {
                took: part.took,
                closed: part.closed.clone(),
                replaced: part.replaced_counts(),
            }),
        });
        let spread_ms = Some(self.local().spread.as_secs_f64() * 1e3);
        let committed = self.local().last_commit.and_then(|at| Timestamp::now().checked_sub(at.elapsed()).ok());
        Injected { parts: parts.collect(), spread_ms, committed, hosts: Vec::new(), partition: None }
    }

    fn notes(&self) -> Vec<String> {
        self.local().notes()
    }

    fn evidence(&self) -> Result<FaultEvidence> {
        self.evidence()
    }

    fn has_ended(&self) -> bool {
        (self.is_flapping() && self.has_run_out()) || self.local().active_parts().next().is_none()
    }

    fn remove_rules(&mut self) {
        self.remove_rules();
    }

    fn heal(&mut self) -> HealedFault {
        self.heal()
    }

    fn roll_back(self: Box<Self>, cause: Error) -> Error {
        Self::roll_back(*self, cause)
    }

    fn start_flapping(&mut self, listener: Box<dyn Fn(FlapEvent) + Send>) -> Result<()> {
        self.start_flapping(listener)
    }

    fn yield_to(&mut self, newer: &Injected) {
        self.drop_replaced_parts(|part| {
            newer.final_count_of(&part.plan.fault.name, || part.plan.place.ns.global_id().ok())
        });
    }

    fn check_planned_end(&mut self) -> bool {
        self.check_planned_end()
    }

    fn has_successor(&self) -> bool {
        self.has_successor()
    }

    fn is_held(&self) -> bool {
        self.is_held()
    }
}
