//! Finds the peers that sit behind a router or bridge on the same machine, as containers do behind their host.

use std::collections::BTreeSet;

use anyhow::Result;

use super::devices::{dead_devices, routable_addresses_of};
use crate::fault::{DeadDevices, Fault, Mac, NetnsFacts, is_single};
use crate::linux::netlink::route::Way;
use crate::linux::snapshot::{Snapshot, WantedPeer};

/// The namespaces of more peers are not searched for, because each would have to stay open.
const MAX_LINKED_PEERS: usize = 64;

/// The peers' namespaces whose whole traffic passes through this router or bridge, as that of a container does.
pub(in crate::inject) fn linked_peers(
    snapshot: &Snapshot,
    fault: &Fault,
    facts: &NetnsFacts,
) -> Result<Vec<Snapshot<'static>>> {
    let sees_forwarded_traffic = facts.joins_devices() && fault.scope.is_none() && !fault.is_share();
    if !sees_forwarded_traffic || fault.peers.len() > MAX_LINKED_PEERS {
        return Ok(Vec::new());
    }

    let named = fault.peers.iter().filter(|peer| peer.is_named() && is_single(&peer.net));
    let mut wanted: Vec<WantedPeer> = Vec::new();
    for net in named.map(|peer| peer.net).collect::<BTreeSet<_>>() {
        // A bridge needs no route to its hosts.
        if snapshot.route_to(net.addr())?.is_none_or(|route| route.way == Way::OnLink) {
            wanted.push(WantedPeer::new(net, []));
        }
    }

    let mut linked = Vec::new();
    for located in snapshot.locate(wanted)? {
        // The namespace may be disappearing.
        if has_no_other_link(snapshot, &located.snapshot).unwrap_or(false) {
            linked.push(located.snapshot);
        }
    }
    Ok(linked)
}

fn has_no_other_link(target: &Snapshot, peer: &Snapshot) -> Result<bool> {
    let to_target = target.far_ends_in(peer)?;
    for device in peer.interfaces()?.iter().filter(|device| !device.loopback && !device.is_dummy) {
        if !to_target.contains(&device) && !routable_addresses_of(peer, device)?.is_empty() {
            return Ok(false);
        }
    }
    Ok(true)
}

/// The MAC addresses of the dead devices behind this router or bridge.
pub(super) fn dead_macs(snapshot: &Snapshot, fault: &Fault, facts: &NetnsFacts) -> Result<BTreeSet<Mac>> {
    let mut macs = BTreeSet::new();
    if !fault.with.is_empty() || !fault.direction.from() {
        return Ok(macs);
    }
    for peer in linked_peers(snapshot, fault, facts)? {
        // The namespace may be disappearing.
        let Ok(DeadDevices::All) = dead_devices(&peer, &fault.peers) else { continue };
        macs.extend(snapshot.far_ends_in(&peer).unwrap_or_default().iter().filter_map(|device| device.mac));
    }
    Ok(macs)
}
