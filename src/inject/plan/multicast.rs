//! Planning step: decides where `dead-host --with` can stop broadcasts and multicasts.
//!
//! Such a packet has many receivers, so only the host of a receiver can drop it for that host alone.

use anyhow::Result;

use crate::fault::{Fault, NetnsFacts, Note, short_list};
use crate::linux::snapshot::Snapshot;

/// See [`NetnsFacts::is_with_host`].
pub(super) fn is_with_host(snapshot: &Snapshot, fault: &Fault, facts: &NetnsFacts) -> Result<bool> {
    if !has_limited_receivers(fault) || !facts.here.is_empty() {
        return Ok(false);
    }
    Ok(snapshot.ips()?.iter().any(|own| fault.with.iter().any(|with| with.contains(own))))
}

/// Warns if the target is a peer whose programs use multicast.
pub(super) fn note(snapshot: &Snapshot, fault: &Fault, facts: &NetnsFacts) -> Result<Option<Note>> {
    if !has_limited_receivers(fault) || facts.devices_of_peers.is_empty() {
        return Ok(None);
    }
    let groups = snapshot.multicast_groups()?;
    if groups.is_empty() {
        return Ok(None);
    }
    Ok(Some(Note::gap(format!(
        "rules on the peer cannot keep its multicasts ({}) from the --with hosts; inject the fault on those hosts, or \
         use `playdead partition`",
        short_list(groups)
    ))))
}

fn has_limited_receivers(fault: &Fault) -> bool {
    fault.stops_machines() && fault.direction.from() && !fault.with.is_empty() && fault.scope.is_none()
}
