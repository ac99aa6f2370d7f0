//! Reads what a fault's rules have recorded. It is gone once their tables are deleted.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

use anyhow::Result;
use serde::{Deserialize, Serialize};

use crate::inject::fault_plan::FaultPlan;
use crate::inject::read::survey::elements;
use crate::linux::netlink::nft::Nft;
use crate::linux::netlink::sockets::Ends;
use crate::nft::{Recorded, read_address};

/// One direction of a connection. For a protocol without ports, the ports are meaningless.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(super) struct Flow {
    pub(super) source: SocketAddr,
    pub(super) destination: SocketAddr,
}

impl Flow {
    /// What a socket sends. A packet does not have the zone of a link-local address.
    pub(super) fn of_socket((local, remote): Ends) -> Self {
        let without_zone = |end: SocketAddr| SocketAddr::new(end.ip(), end.port());
        Self { source: without_zone(local), destination: without_zone(remote) }
    }

    pub(super) fn reversed(self) -> Self {
        Self { source: self.destination, destination: self.source }
    }
}

/// The flows and hosts of each [`Recorded`].
#[derive(Debug, Default)]
pub(in crate::inject) struct Recording {
    pub(super) new_flows: BTreeSet<Flow>,
    pub(super) data: BTreeSet<Flow>,
    pub(super) closes: BTreeSet<Flow>,
    pub(super) bare_acks: BTreeSet<Flow>,
    pub(super) neighbour_requests: BTreeSet<IpAddr>,
    pub(super) health_checks: BTreeSet<IpAddr>,
    /// Under `hush`, the connections whose clients did not wait for the server's FIN.
    pub(super) finished: BTreeSet<Flow>,
}

impl Recording {
    /// Adds what the plan's tables have recorded.
    pub(in crate::inject) fn read(&mut self, plan: &FaultPlan, nft: &Nft) -> Result<()> {
        for table in &plan.rules.tables {
            for set in &table.sets {
                let Some(event) = Recorded::of_set(set) else { continue };
                for element in elements(nft, table.family, &table.name, set.name)? {
                    self.add(event, &element.key);
                }
            }
        }
        Ok(())
    }

    fn add(&mut self, event: Recorded, key: &[u8]) {
        match event {
            Recorded::NewFlow => self.new_flows.extend(parse_flow(key)),
            Recorded::Data => self.data.extend(parse_flow(key)),
            Recorded::Close => self.closes.extend(parse_flow(key)),
            Recorded::BareAck => self.bare_acks.extend(parse_flow(key)),
            Recorded::NeighbourRequest => self.neighbour_requests.extend(read_address(key)),
            Recorded::HealthCheck => self.health_checks.extend(read_address(key)),
        }
    }

    pub(super) fn flows(&self) -> impl Iterator<Item = Flow> {
        self.new_flows.iter().chain(&self.data).chain(&self.closes).chain(&self.bare_acks).copied()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.flows().next().is_none() && self.neighbour_requests.is_empty()
    }
}

fn parse_flow(key: &[u8]) -> Option<Flow> {
    let (source, destination) = key.split_at(key.len() / 2);
    Some(Flow { source: parse_end(source)?, destination: parse_end(destination)? })
}

/// The port is padded to four bytes.
fn parse_end(bytes: &[u8]) -> Option<SocketAddr> {
    let (address, [high, low, _, _]) = bytes.split_last_chunk()?;
    Some(SocketAddr::new(read_address(address)?, u16::from_be_bytes([*high, *low])))
}
