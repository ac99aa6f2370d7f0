//! What a [`FaultHandle`](super::FaultHandle) needs from whatever has committed the rules.

use std::time::Instant;

use anyhow::{Error, Result};

use super::commit_report::Injected;
use super::state::HealedFault;
use crate::fault::{Name, Note};
use crate::inject::evidence::escape::FaultView;
use crate::inject::evidence::shared::SharedReadings;
use crate::inject::evidence::verdict::{EarlyEnd, FaultEvidence};
use crate::inject::flap::FlapEvent;

/// This process, sessions on remote nodes, or the root session.
///
/// A backend tracks its own lease or flap, but the handle decides which evidence counts. The handle calls
/// [`remove`](Self::remove) at most once, and neither reads nor polls afterwards.
pub(crate) trait Backend: Send {
    fn injected(&self) -> Injected<'_>;

    /// Warnings about the commit.
    fn notes(&self) -> Vec<Note>;

    /// Reads the counters, and reads the rules back.
    fn read(&self) -> Result<FaultEvidence>;

    /// Like [`read`](Self::read), during a pass over all faults of the holder. It may leave out the counters.
    fn read_in_pass(&self, _shared: &SharedReadings) -> Result<FaultEvidence> {
        self.read()
    }

    /// Reads the evidence a last time, and removes the rules wherever they can be reached.
    fn remove(&mut self) -> HealedFault;

    /// Undoes the commit. Returns `cause` with the result added.
    fn roll_back(self: Box<Self>, cause: Error) -> Error;

    /// Whether nothing is left to hold, because flapping is over or the fault was replaced.
    fn has_ended(&self) -> bool;

    /// What the escape detectors of this process can examine.
    fn view(&self) -> FaultView<'_> {
        FaultView::default()
    }

    /// Starts the schedule of a flapping fault, and fails if its first transition does. Does nothing for other faults.
    fn start_flapping(&mut self, _listener: Box<dyn Fn(FlapEvent) + Send>) -> Result<()> {
        Ok(())
    }

    /// Gives up the parts that a newer fault of the same holder has replaced. Returns their final evidence.
    fn yield_to(&mut self, _newer: &Injected) -> FaultEvidence {
        FaultEvidence::default()
    }

    /// Whether a lease or flap has reached its planned end. Must be cheap enough to poll.
    fn has_run_out(&self) -> bool {
        false
    }

    /// When [`has_run_out`](Self::has_run_out) must be called next.
    fn next_check(&self) -> Option<Instant> {
        None
    }

    /// Whether [`watch`](Self::watch) can find anything.
    fn needs_watch(&self) -> bool {
        false
    }

    /// Reports the targets that have a new namespace right now, and leaks.
    fn watch(&self, _shared: &SharedReadings) -> Vec<EarlyEnd> {
        Vec::new()
    }

    /// Whether another process is waiting to replace the fault.
    fn has_successor(&self) -> bool {
        false
    }

    /// Whether this process has committed the rules itself, and they end with it.
    ///
    /// False for other held faults. A remote one expires once this process stops renewing its lease, and the root
    /// session removes its own when this process closes the session.
    fn is_held_locally(&self) -> bool {
        false
    }

    /// Whether the rules are on other hosts, which the fault itself may have cut off. Such a host takes its own evidence
    /// at the end of its lease.
    fn is_remote(&self) -> bool {
        false
    }

    /// Whether the rules in any namespace have this name.
    fn has_name(&self, name: &Name) -> bool {
        self.injected().faults().iter().any(|fault| fault.name == *name)
    }

    /// The faults that the commit has replaced.
    fn replaced_names(&self) -> Vec<Name> {
        let injected = self.injected();
        injected.commits().flat_map(|(_, commit)| &commit.replaced).map(|(name, _)| name.clone()).collect()
    }
}
