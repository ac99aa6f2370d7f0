//! Decides which devices of a namespace die with a `dead-host` fault on its addresses.

use std::net::IpAddr;

use anyhow::Result;

use crate::fault::partition::shares::is_routable;
use crate::fault::{DeadDevices, ResolvedPeer, has_host};
use crate::linux::netlink::route::{Address, Interface};
use crate::linux::snapshot::Snapshot;

/// An address that stands beside others is only an alias, and so is one on a loopback or dummy device.
pub(super) fn dead_devices(snapshot: &Snapshot, peers: &[ResolvedPeer]) -> Result<DeadDevices> {
    let mut dead = Vec::new();
    let mut has_live_device = false;
    for device in snapshot.interfaces()?.iter().filter(|device| !device.loopback) {
        let addresses = routable_addresses_of(snapshot, device)?;
        if !addresses.iter().all(|address| has_host(peers, *address)) {
            has_live_device = true;
        } else if !addresses.is_empty() && !device.is_dummy {
            dead.push(device.index);
        }
    }
    Ok(if has_live_device || dead.is_empty() { DeadDevices::Listed(dead) } else { DeadDevices::All })
}

pub(super) fn routable_addresses_of(snapshot: &Snapshot, device: &Interface) -> Result<Vec<IpAddr>> {
    let addresses = snapshot.addresses()?.iter().filter(|address| address.device == device.index);
    Ok(addresses.map(Address::ip).filter(is_routable).collect())
}
