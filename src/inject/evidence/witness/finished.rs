//! Finds the connections whose clients were not kept waiting by a FIN that `hush` has dropped.
//!
//! `hush` also drops the FIN that ends an ordinary request, before the server stops or after it has restarted. The
//! server's socket shows that. It must be read before the heal, because it disappears once a repeated FIN arrives.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::Result;

use super::listeners::Listeners;
use super::recording::Flow;
use crate::linux::namespaces;
use crate::linux::netns::NetNs;
use crate::linux::snapshot::Snapshot;

/// A client that closes this soon after the last data has finished its request. One that closes later has given up.
const MAX_SILENCE: Duration = Duration::from_millis(50);

/// Returns the flows from the servers.
pub(super) fn finished_connections(target: &NetNs, listeners: &Listeners) -> Result<BTreeSet<Flow>> {
    let mut flows = finished_in(target)?;
    for id in &listeners.namespaces {
        // The namespace may have ended with its server.
        if let Ok(found) = namespaces::with_id(*id).and_then(|ns| finished_in(&ns)) {
            flows.extend(found);
        }
    }
    Ok(flows)
}

fn finished_in(ns: &NetNs) -> Result<BTreeSet<Flow>> {
    let mut flows = BTreeSet::new();
    for socket in Snapshot::of(ns).closing()? {
        let has_client_waited = socket.has_undelivered_data || socket.silence > MAX_SILENCE;
        if !socket.has_closed_first || !has_client_waited {
            flows.insert(Flow::of_socket(socket.ends));
        }
    }
    Ok(flows)
}
