//! Prepares a plan for meeting an identical fault.

use std::cell::LazyCell;

use anyhow::Result;

use crate::fault::{Fault, Name};
use crate::inject::read::active::ActiveFault;
use crate::inject::read::survey::complete;
use crate::inject::read::tables::search;
use crate::linux::netlink::nft::Nft;

/// Who chooses the name of a fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::inject) enum Naming {
    /// The user has named the fault, or wants to replace the fault that has its name.
    Fixed,
    /// The commit may add a suffix.
    Derived,
    /// The same, but only until the name is reported to a controller.
    DerivedUntilReady,
    /// A controller knows the derived name, and starts again if it is taken.
    Agreed,
}

impl Naming {
    pub(in crate::inject) fn of(name: Option<&Name>, replaces: bool) -> Self {
        if name.is_some() || replaces { Self::Fixed } else { Self::Derived }
    }
}

/// Whether an identical `dead-host` fault is active. It would count a ping to the peers as a hit of its own test.
pub(super) fn is_silenced(nft: &Nft, fault: &Fault) -> Result<bool> {
    if !fault.stops_machines() {
        return Ok(false);
    }
    let digest = LazyCell::new(|| fault.digest());
    let identical = search(nft, |other| other.meta.as_ref().is_some_and(|meta| meta.digest == *digest))?;
    Ok(complete(nft, identical)?.iter().any(ActiveFault::is_active))
}
