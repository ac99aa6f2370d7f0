//! Reads what a fault's rules have recorded. It is gone once their tables are deleted.

use std::net::SocketAddr;

use anyhow::Result;

use super::judge::{Flow, Recording};
use crate::inject::fault_plan::FaultPlan;
use crate::inject::read::survey::elements;
use crate::linux::netlink::nft::Nft;
use crate::nft::{Recorded, read_address};

/// Adds what the plan's tables have recorded.
pub(super) fn add_tables(recording: &mut Recording, plan: &FaultPlan, nft: &Nft) -> Result<()> {
    for table in &plan.rules.tables {
        for set in &table.sets {
            let Some(event) = Recorded::of_set(set) else { continue };
            for element in elements(nft, table.family, &table.name, set.name)? {
                add(recording, event, &element.key);
            }
        }
    }
    Ok(())
}

fn add(recording: &mut Recording, event: Recorded, key: &[u8]) {
    match event {
        Recorded::NewFlow => recording.new_flows.extend(parse_flow(key)),
        Recorded::Data => recording.data.extend(parse_flow(key)),
        Recorded::Close => recording.closes.extend(parse_flow(key)),
        Recorded::BareAck => recording.bare_acks.extend(parse_flow(key)),
        Recorded::NeighbourRequest => recording.neighbour_requests.extend(read_address(key)),
        Recorded::HealthCheck => recording.health_checks.extend(read_address(key)),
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
