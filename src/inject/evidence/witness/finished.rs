//! Finds the connections whose clients were not kept waiting by a FIN that `hush` has dropped.
//!
//! `hush` also drops the FIN that ends an ordinary request, before the server stops or after it has restarted. The
//! sockets show that. They must be read before the heal, because they disappear once a repeated FIN arrives.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::Result;

use super::listeners::Listeners;
use super::recording::Flow;
use super::sockets::{Phase, SocketTable};
use crate::inject::evidence::surroundings::Surroundings;
use crate::inject::fault_plan::FaultPlan;
use crate::linux::namespaces;
use crate::linux::netns::NetNs;
use crate::linux::snapshot::Snapshot;

/// A client that closes this soon after the last data has finished its request. One that closes later has given up.
const MAX_SILENCE: Duration = Duration::from_millis(50);

/// Returns the flows from the servers.
pub(super) fn finished_connections(plan: &FaultPlan, listeners: &Listeners) -> Result<BTreeSet<Flow>> {
    let mut flows = finished_in(&plan.place.ns)?;
    for id in &listeners.namespaces {
        // The namespace may have ended with its server.
        if let Ok(found) = namespaces::with_id(*id).and_then(|ns| finished_in(&ns)) {
            flows.extend(found);
        }
    }

    // A client that has only shut down its sending side is still waiting.
    let sockets = SocketTable::read_with_clients(&plan.fault, &Surroundings::of(plan))?;
    flows.retain(|flow| sockets.get(flow.reversed()).is_none_or(|client| client.phase != Phase::SentFin));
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
