//! Behind NAT, the rules and each end's socket can have different addresses for one connection.

use std::collections::HashMap;

use super::flow::Flow;
use crate::linux::netlink::conntrack::TrackedConnection;

/// Maps each form of a NATed connection's flows to the form that its sender's socket has.
#[derive(Debug, Clone, Default)]
pub(crate) struct NatedFlows(HashMap<Flow, Flow>);

impl NatedFlows {
    pub(crate) fn add(&mut self, connections: &[TrackedConnection]) {
        for &TrackedConnection { from, to, server, client } in connections {
            if (from, to) == (client, server) {
                continue;
            }
            for (source, destination) in [(from, to), (from, server), (client, to), (client, server)] {
                let flow = Flow { source, destination };
                self.0.insert(flow, Flow { source: from, destination: to });
                self.0.insert(flow.reversed(), Flow { source: server, destination: client });
            }
        }
    }

    /// The flow as its sender's socket has it.
    pub(super) fn at_sender(&self, flow: Flow) -> Flow {
        self.0.get(&flow).copied().unwrap_or(flow)
    }

    /// The flow as its receiver's socket has it.
    pub(super) fn at_receiver(&self, flow: Flow) -> Flow {
        self.at_sender(flow.reversed()).reversed()
    }

    pub(super) fn flows(&self) -> impl Iterator<Item = Flow> {
        self.0.keys().copied()
    }
}
