//! Reads what a fault's rules have recorded. It is gone once their tables are deleted.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

use anyhow::Result;

use crate::inject::fault_plan::FaultPlan;
use crate::inject::read::survey::elements;
use crate::linux::netlink::nft::Nft;
use crate::nft::Trace;

/// One direction of a connection. For a protocol without ports, the ports are meaningless.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Flow {
    pub(super) source: SocketAddr,
    pub(super) destination: SocketAddr,
}

impl Flow {
    pub(super) fn reversed(self) -> Self {
        Self { source: self.destination, destination: self.source }
    }
}

/// The flows and hosts of each [`Trace`].
#[derive(Debug, Default)]
pub(in crate::inject) struct Recording {
    pub(super) opened: BTreeSet<Flow>,
    pub(super) continued: BTreeSet<Flow>,
    pub(super) acknowledged: BTreeSet<Flow>,
    pub(super) lookups: BTreeSet<IpAddr>,
    pub(super) checks: BTreeSet<IpAddr>,
}

impl Recording {
    /// Adds what the plan's tables have recorded.
    pub(in crate::inject) fn read(&mut self, plan: &FaultPlan, nft: &Nft) -> Result<()> {
        for table in &plan.rules.tables {
            for set in &table.sets {
                let Some(trace) = Trace::of_set(set) else { continue };
                for element in elements(nft, table.family, &table.name, set.name)? {
                    self.add(trace, &element.key);
                }
            }
        }
        Ok(())
    }

    fn add(&mut self, trace: Trace, key: &[u8]) {
        match trace {
            Trace::Opened => self.opened.extend(parse_flow(key)),
            Trace::Continued => self.continued.extend(parse_flow(key)),
            Trace::Acknowledged => self.acknowledged.extend(parse_flow(key)),
            Trace::Lookup => self.lookups.extend(parse_address(key)),
            Trace::Check => self.checks.extend(parse_address(key)),
        }
    }

    pub(super) fn flows(&self) -> impl Iterator<Item = Flow> {
        self.opened.iter().chain(&self.continued).chain(&self.acknowledged).copied()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.flows().next().is_none() && self.lookups.is_empty()
    }
}

fn parse_flow(key: &[u8]) -> Option<Flow> {
    let (source, destination) = key.split_at(key.len() / 2);
    Some(Flow { source: parse_end(source)?, destination: parse_end(destination)? })
}

/// The port is padded to four bytes.
fn parse_end(bytes: &[u8]) -> Option<SocketAddr> {
    let (address, [high, low, _, _]) = bytes.split_last_chunk()?;
    Some(SocketAddr::new(parse_address(address)?, u16::from_be_bytes([*high, *low])))
}

fn parse_address(bytes: &[u8]) -> Option<IpAddr> {
    match <[u8; 4]>::try_from(bytes) {
        Ok(v4) => Some(v4.into()),
        Err(_) => <[u8; 16]>::try_from(bytes).ok().map(IpAddr::from),
    }
}
