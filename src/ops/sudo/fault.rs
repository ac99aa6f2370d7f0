//! A fault that the root session holds for this process. A held one ends when either process does.

use std::sync::Arc;

use anyhow::{Error, Result};
use jiff::Timestamp;
use serde::de::DeserializeOwned;

use super::{Call, FaultCall, Sudo};
use crate::fault::Note;
use crate::inject::{Backend, EarlyEnd, FaultEvidence, FlapEvent, HealedFault, Injected, SharedReadings};
use crate::session::sudo::RootSession;

pub(in crate::ops) struct SudoFault {
    sudo: Sudo,
    id: usize,
    injected: Injected<'static>,
    notes: Vec<Note>,
    holding: Option<Holding>,
}

/// While this exists, the client of the root session counts a fault as held.
struct Holding {
    session: Arc<RootSession>,
}

impl Holding {
    fn begin(sudo: &Sudo) -> Self {
        let session = Arc::clone(&sudo.0);
        session.begin_holding();
        Self { session }
    }
}

impl Drop for Holding {
    fn drop(&mut self) {
        self.session.end_holding();
    }
}

impl SudoFault {
    /// Commits the prepared fault.
    pub(in crate::ops) fn commit(sudo: Sudo, at: Option<Timestamp>) -> Result<Self> {
        let holding = Some(Holding::begin(&sudo));
        let (id, injected, notes) = sudo.call(&Call::Commit { at })?;
        Ok(Self { sudo, id, injected, notes, holding })
    }

    fn call<T: DeserializeOwned>(&self, call: FaultCall) -> Result<T> {
        self.sudo.call(&Call::Fault { id: self.id, call })
    }
}

/// The root session runs the detectors, and handles leases, successors and replacements itself.
impl Backend for SudoFault {
    fn injected(&self) -> Injected<'_> {
        self.injected.clone()
    }

    fn notes(&self) -> Vec<Note> {
        self.notes.clone()
    }

    /// The root session reports the end of a flap with a wake signal, and no transitions.
    fn start_flapping(&mut self, _: Box<dyn Fn(FlapEvent) + Send>) -> Result<()> {
        self.call(FaultCall::StartFlapping)
    }

    fn read(&self) -> Result<FaultEvidence> {
        self.call(FaultCall::Evidence)
    }

    fn has_ended(&self) -> bool {
        self.call(FaultCall::HasEnded).unwrap_or(true)
    }

    fn needs_watch(&self) -> bool {
        true
    }

    /// The root session records what it finds. It can query the container engines only during a call.
    fn watch(&self, _: &SharedReadings) -> Vec<EarlyEnd> {
        // The heal reports a session that has failed.
        let _ = self.call::<()>(FaultCall::WatchIfDueSoon);
        Vec::new()
    }

    fn remove(&mut self) -> HealedFault {
        self.holding = None;
        self.call(FaultCall::Heal).unwrap_or_else(|error| HealedFault::failed(&error))
    }

    fn roll_back(self: Box<Self>, cause: Error) -> Error {
        self.call::<()>(FaultCall::RollBack { cause: format!("{cause:#}") }).err().unwrap_or(cause)
    }
}
