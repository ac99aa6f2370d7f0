//! Prepares a plan for meeting an identical fault.

use std::cell::LazyCell;

use anyhow::Result;

use crate::fault::Fault;
use crate::inject::read::active::ActiveFault;
use crate::inject::read::survey::complete;
use crate::inject::read::tables::search;
use crate::linux::netlink::nft::Nft;

/// Whether an identical `dead-host` fault is active. It would count a ping to the peers as a hit of its own test.
pub(super) fn is_silenced(nft: &Nft, fault: &Fault) -> Result<bool> {
    if !fault.stops_machines() {
        return Ok(false);
    }
    let digest = LazyCell::new(|| fault.digest());
    let identical = search(nft, |other| other.meta.as_ref().is_some_and(|meta| meta.digest == *digest))?;
    Ok(complete(nft, identical)?.iter().any(ActiveFault::is_active))
}
