//! The TCP sockets that can be seen around a fault at one time. An end on another machine has none.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::net::IpAddr;

use anyhow::Result;
use serde::{Deserialize, Serialize};

use super::recording::Flow;
use crate::fault::{Fault, HitCheck};
use crate::inject::evidence::surroundings::Surroundings;
use crate::linux::netlink::sockets::{Connection, Ends, TcpActivity, TcpState};
use crate::linux::netns::NetNs;
use crate::linux::snapshot::{Snapshot, WantedPeer};

/// How far one end of a connection has closed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Phase {
    /// Connecting or established.
    Open,
    /// The other end has sent its FIN.
    ReceivedFin,
    /// The program has shut down its sending side, and can still read.
    SentFin,
    /// Only the kernel is left to finish the connection.
    #[default]
    Closed,
}

#[derive(Debug, Clone, Copy, Default)]
#[expect(clippy::struct_excessive_bools, reason = "each is a separate fact")]
pub(super) struct Socket {
    pub(super) phase: Phase,
    /// 0 if no process holds the socket.
    pub(super) inode: u32,
    pub(super) has_unread_fin: bool,
    pub(super) is_unacknowledged: bool,
    pub(super) is_retransmitting: bool,
    pub(super) has_timer: bool,
    /// `None` unless a process can write to the socket.
    pub(super) progress: Option<Progress>,
}

#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub(super) struct Progress {
    pub(super) written: u64,
    pub(super) received: u64,
    pub(super) ms_since_received: u32,
}

#[derive(Debug, Default)]
pub(super) struct SocketTable {
    /// By the flow that each socket sends.
    pub(super) sockets: HashMap<Flow, Socket>,
}

impl SocketTable {
    /// Reads the target and its linked peers.
    pub(super) fn read(surroundings: &Surroundings) -> Result<Self> {
        let mut table = Self { sockets: list(&surroundings.target)? };
        for peer in surroundings.linked_peers()? {
            table.add(peer, |_, _| true);
        }
        Ok(table)
    }

    /// Also reads the other ends of the peers' sockets. A test's client is usually in playdead's own namespace.
    /// Searching the others takes milliseconds each, which is worth it only if hits are required.
    pub(super) fn read_with_clients(fault: &Fault, surroundings: &Surroundings) -> Result<Self> {
        let is_other_end = |table: &Self, flow: Flow| table.get(flow.reversed()).is_some();
        let mut table = Self::read(surroundings)?;
        if !table.missing_clients(fault).is_empty() {
            table.add(&Snapshot::of(&NetNs::current()?), is_other_end);
        }

        if fault.hit_check == HitCheck::Required {
            let missing = table.missing_clients(fault).into_iter();
            let wanted = missing.map(|(host, ends)| WantedPeer::new(host.into(), ends)).collect();
            for located in surroundings.target.locate(wanted)? {
                table.add(&located.snapshot, is_other_end);
            }
        }
        Ok(table)
    }

    /// The unseen ends of the connections that the peers' sockets have, by their hosts.
    fn missing_clients(&self, fault: &Fault) -> BTreeMap<IpAddr, Vec<Ends>> {
        let mut missing = BTreeMap::<_, Vec<_>>::new();
        for (flow, socket) in &self.sockets {
            let Flow { source: peer, destination: client } = *flow;
            let is_in_use = socket.phase != Phase::Closed && !fault.is_health_check(client);
            if is_in_use && fault.is_between(peer, client) && self.get(flow.reversed()).is_none() {
                missing.entry(client.ip()).or_default().push((client, peer));
            }
        }
        missing
    }

    /// The socket that sends the flow.
    pub(super) fn get(&self, flow: Flow) -> Option<Socket> {
        self.sockets.get(&flow).copied()
    }

    pub(super) fn progress(&self, flow: Flow) -> Option<Progress> {
        self.get(flow)?.progress
    }

    /// The hosts whose kernels may send on an old connection by themselves, for all that is known.
    pub(super) fn restless_hosts(&self) -> HashSet<IpAddr> {
        let mut hosts = HashSet::new();
        for (flow, socket) in &self.sockets {
            if socket.has_timer || socket.phase == Phase::Closed {
                hosts.insert(flow.source.ip());
            }
            if self.get(flow.reversed()).is_none() {
                hosts.insert(flow.destination.ip());
            }
        }
        hosts
    }

    /// Adds sockets of a namespace other than the target. It may be disappearing, and has its own loopback addresses.
    fn add(&mut self, snapshot: &Snapshot, is_wanted: impl Fn(&Self, Flow) -> bool) {
        for (flow, socket) in list(snapshot).unwrap_or_default() {
            if !flow.source.ip().is_loopback() && is_wanted(self, flow) {
                self.sockets.entry(flow).or_insert(socket);
            }
        }
    }
}

fn list(snapshot: &Snapshot) -> Result<HashMap<Flow, Socket>> {
    let mut sockets: HashMap<_, _> =
        snapshot.all_ends()?.iter().map(|ends| (Flow::of_socket(*ends), Socket::default())).collect();
    for connection in snapshot.connections()? {
        sockets.insert(Flow::of_socket(connection.ends()), connected(connection));
    }
    for activity in snapshot.activity()? {
        let TcpActivity { local, remote, inode, written, received, ms_since_received, .. } = *activity;
        let socket = sockets.entry(Flow::of_socket((local, remote))).or_default();
        socket.inode = inode;
        socket.progress = Some(Progress { written, received, ms_since_received });
        if activity.is_connecting {
            socket.phase = Phase::Open;
        }
    }
    Ok(sockets)
}

fn connected(connection: &Connection) -> Socket {
    let phase = match connection.state {
        TcpState::Established | TcpState::SynReceived => Phase::Open,
        TcpState::CloseWait => Phase::ReceivedFin,
        TcpState::FinWait1 | TcpState::FinWait2 if connection.accepted => Phase::SentFin,
        TcpState::FinWait1 | TcpState::FinWait2 => Phase::Closed,
    };
    Socket {
        phase,
        inode: connection.inode,
        has_unread_fin: connection.has_unread_fin,
        is_unacknowledged: connection.unsent > 0,
        has_timer: connection.has_timer,
        is_retransmitting: connection.is_retransmitting,
        ..Socket::default()
    }
}
