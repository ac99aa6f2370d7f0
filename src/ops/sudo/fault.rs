//! A fault that the root session holds for this process. A held one ends when either process does.

use anyhow::{Error, Result};
use jiff::Timestamp;
use serde::de::DeserializeOwned;

use super::{Call, FaultCall, Sudo};
use crate::error::ErrorReport;
use crate::fault::Lifetime;
use crate::inject::{FaultEvidence, FlapEvent, HealedFault, Injected};
use crate::ops::handle::backend::Backend;

pub(in crate::ops) struct SudoFault {
    sudo: Sudo,
    id: usize,
    injected: Injected<'static>,
    notes: Vec<String>,
    healed: Option<HealedFault>,
}

impl SudoFault {
    /// Commits the prepared fault. `lifetime` is that of its request.
    pub(in crate::ops) fn commit(sudo: Sudo, at: Option<Timestamp>, lifetime: Lifetime) -> Result<Self> {
        sudo.0.begin_holding();
        let committed = sudo.call(&Call::Commit { at }).inspect_err(|_| sudo.0.end_holding());
        let (id, mut injected, notes): (_, Injected, _) = committed?;
        // JSON has one value for "held" and "until healed".
        injected.parts.iter_mut().for_each(|part| part.fault.to_mut().lifetime = lifetime);
        Ok(Self { sudo, id, injected, notes, healed: None })
    }

    fn call<T: DeserializeOwned>(&self, call: FaultCall) -> Result<T> {
        self.sudo.call(&Call::Fault { id: self.id, call })
    }
}

impl Drop for SudoFault {
    fn drop(&mut self) {
        if self.healed.is_none() {
            self.sudo.0.end_holding();
        }
    }
}

/// The root session handles successors and replacements itself.
impl Backend for SudoFault {
    fn injected(&self) -> Injected<'_> {
        self.injected.clone()
    }

    fn notes(&self) -> Vec<String> {
        self.notes.clone()
    }

    /// The root session reports the end of a flap with a wake signal, and no transitions.
    fn start_flapping(&mut self, _: Box<dyn Fn(FlapEvent) + Send>) -> Result<()> {
        self.call(FaultCall::StartFlapping)
    }

    fn evidence(&self) -> Result<FaultEvidence> {
        self.call(FaultCall::Evidence)
    }

    fn has_ended(&self) -> bool {
        self.call(FaultCall::HasEnded).unwrap_or(true)
    }

    fn remove_rules(&mut self) {
        if self.healed.is_none() {
            self.sudo.0.end_holding();
            let failed = |error| HealedFault { errors: vec![ErrorReport::from(&error)], ..HealedFault::default() };
            self.healed = Some(self.call(FaultCall::Heal).unwrap_or_else(failed));
        }
    }

    fn heal(&mut self) -> HealedFault {
        self.remove_rules();
        self.healed.clone().unwrap_or_default()
    }

    fn roll_back(self: Box<Self>, cause: Error) -> Error {
        self.call::<()>(FaultCall::RollBack { cause: format!("{cause:#}") }).err().unwrap_or(cause)
    }
}
