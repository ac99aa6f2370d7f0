//! The client's traffic in one network namespace.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::net::SocketAddr;

use anyhow::Result;

use super::Flow;
use super::counters::Counters;
use crate::fault::{Contact, Proto};
use crate::id::{Inode, ProcessId};
use crate::linux::netlink::sockets::{Protocol, Socket, TcpState};
use crate::linux::netns::NetNs;
use crate::linux::snapshot::Snapshot;

pub(super) struct Namespace {
    /// `None` for one that is observed only because a process of the client has entered it.
    pub(super) label: Option<String>,
    pub(super) ns: NetNs,
    /// Whether all of its sockets count as the client's.
    pub(super) is_whole: bool,
    pub(super) counters: Option<Counters>,
    /// The client's connections in the previous sample.
    pub(super) connections: HashMap<Inode, Socket>,
}

impl Namespace {
    pub(super) fn new(label: Option<String>, ns: NetNs) -> Self {
        Self { label, ns, is_whole: false, counters: None, connections: HashMap::new() }
    }

    /// The endpoints at which the client listens.
    pub(super) fn served(&self, owners: &HashMap<Inode, ProcessId>) -> Result<HashSet<SocketAddr>> {
        let served = Snapshot::of(&self.ns)
            .endpoints(&[Protocol::Tcp], |listener| self.is_whole || owners.contains_key(&listener.inode))?;
        Ok(served.iter().map(|endpoint| endpoint.at).collect())
    }

    /// Replaces the connections of the previous sample, and returns the traffic since then.
    pub(super) fn update(
        &mut self,
        listed: impl Iterator<Item = Socket>,
        owners: &HashMap<Inode, ProcessId>,
    ) -> Result<Vec<(Contact, Flow)>> {
        let own = listed.filter(|tcp| self.is_whole || owners.contains_key(&tcp.inode));
        let mut previous = std::mem::replace(&mut self.connections, own.map(|tcp| (tcp.inode, tcp)).collect());
        let contact = |tcp: &Socket| Contact { endpoint: tcp.remote, proto: Proto::Tcp };
        let mut flows = Vec::new();
        let mut closed = BTreeSet::new();
        for (inode, now) in &self.connections {
            let before = previous.remove(inode);
            let (acknowledged, received) = before.map_or((0, 0), |before| (before.acknowledged, before.received));
            let changes = [
                (Flow::Sent, before.is_none_or(|before| now.written > before.written)),
                (Flow::Delivered, now.acknowledged > acknowledged),
                (Flow::Received, now.received > received),
            ];
            flows.extend(changes.into_iter().filter(|(_, has_grown)| *has_grown).map(|(flow, _)| (contact(now), flow)));
        }
        for (inode, before) in previous {
            // The kernel no longer lists a connection that was reset or has timed out, even if its socket is open.
            if owners.contains_key(&inode) {
                self.connections.insert(inode, Socket { state: TcpState::Closed, ..before });
            } else {
                closed.insert(contact(&before));
            }
        }
        flows.extend(closed.iter().map(|contact| (*contact, Flow::Sent)));
        flows.extend(
            self.counters.as_mut().map(|counters| counters.short_flows(&closed)).transpose()?.into_iter().flatten(),
        );
        Ok(flows)
    }
}
