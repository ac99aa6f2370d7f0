//! What a holder reads only once for each namespace, when it checks all of its faults in one pass.
//!
//! A reading is taken on its first use, and describes that time. So a pass must not include a commit or a heal. The
//! witnesses get no shared sockets, because their listing must be newer than the recorded flows.

use std::cell::RefCell;
use std::collections::hash_map::Entry;
use std::collections::{HashMap, HashSet};
use std::rc::Rc;
use std::time::Instant;

use anyhow::Result;

use crate::id::NetnsId;
use crate::inject::fault_plan::FaultPlan;
use crate::linux::netlink::nft::Nft;
use crate::linux::netns::NetNs;
use crate::linux::snapshot::Snapshot;
use crate::nft::encode::{parse_counter, request_counters};

/// The readings of one pass. They keep their namespaces alive.
#[derive(Default)]
pub(crate) struct SharedReadings {
    sockets: RefCell<HashMap<NetnsId, Rc<SocketReading>>>,
    /// The names of the tables in which a counter is above zero.
    matched_tables: RefCell<HashMap<NetnsId, HashSet<String>>>,
}

pub(super) struct SocketReading {
    pub(super) began: Instant,
    /// Has listed the TCP sockets and the addresses.
    pub(super) snapshot: Snapshot<'static>,
}

impl SharedReadings {
    pub(super) fn sockets(&self, ns: &NetNs) -> Result<Rc<SocketReading>> {
        let id = ns.id()?;
        if let Some(reading) = self.sockets.borrow().get(&id) {
            return Ok(Rc::clone(reading));
        }

        let began = Instant::now();
        let snapshot = Snapshot::owning(ns.try_clone()?);
        snapshot.batch(|| {
            snapshot.tcp_sockets()?;
            snapshot.addresses()
        })?;
        let reading = Rc::new(SocketReading { began, snapshot });
        self.sockets.borrow_mut().insert(id, Rc::clone(&reading));
        Ok(reading)
    }

    /// Whether the plan's tables have counted a packet. `nft` is a socket in its namespace.
    pub(in crate::inject) fn has_matched(&self, plan: &FaultPlan, nft: &Nft) -> Result<bool> {
        let id = plan.place.ns.id()?;
        let mut by_namespace = self.matched_tables.borrow_mut();
        let tables = match by_namespace.entry(id) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(missing) => {
                missing.insert(nft.list(&request_counters(), matched_table)?.into_iter().collect())
            }
        };
        Ok(tables.contains(&plan.fault.name.table()))
    }
}

fn matched_table(message: &[u8]) -> Option<String> {
    let counter = parse_counter(message)?;
    (counter.packets > 0).then_some(counter.table)
}
