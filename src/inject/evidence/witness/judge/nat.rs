//! Behind NAT, the rules can record a flow with addresses that none of its sockets has.

use std::collections::HashMap;
use std::time::Duration;

use super::sockets::{ACK_DELAY, Flow};
use crate::fault::Fault;
use crate::linux::netlink::conntrack::TrackedConnection;

/// Maps each form of a NATed connection's flows to the form that its sender's socket has.
#[derive(Debug, Default)]
pub(crate) struct NatedFlows(HashMap<Flow, Flow>);

impl NatedFlows {
    pub(crate) fn of(connections: &[TrackedConnection]) -> Self {
        let mut flows = HashMap::new();
        for &TrackedConnection { from, to, server, client } in connections {
            if (from, to) == (client, server) {
                continue;
            }
            for (source, destination) in [(from, to), (from, server), (client, to), (client, server)] {
                let flow = Flow { source, destination };
                flows.insert(flow, Flow { source: from, destination: to });
                flows.insert(flow.reversed(), Flow { source: server, destination: client });
            }
        }
        Self(flows)
    }

    pub(crate) fn extend(&mut self, more: Self) {
        self.0.extend(more.0);
    }

    /// How long it may take until the data on the fault's connections is acknowledged. Their sockets may not be visible.
    pub(crate) fn time_until_acknowledged(&self, fault: &Fault) -> Duration {
        let is_affected = self.0.keys().any(|flow| fault.is_about(flow.source, flow.destination));
        if is_affected { ACK_DELAY } else { Duration::ZERO }
    }

    /// `None` unless the flow belongs to a NATed connection.
    pub(super) fn at_sender(&self, flow: Flow) -> Option<Flow> {
        self.0.get(&flow).copied()
    }
}
