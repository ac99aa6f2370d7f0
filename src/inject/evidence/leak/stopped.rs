//! Decides which traffic a fault promises to stop. This follows from what the user asked for, and not from what the
//! rules can match, so that the check also finds what the rules miss. Like planning, it only reads snapshots.

use std::collections::{HashMap, HashSet};
use std::net::{IpAddr, SocketAddr};

use anyhow::Result;

use crate::fault::{Connections, DeadDevices, Fault, Kind, NetnsFacts, Proto, ResolvedPeer};
use crate::id::{Inode, ProcessId};
use crate::inject::netns::processes;
use crate::linux::netlink::route::Address;
use crate::linux::netlink::sockets::Socket;
use crate::linux::snapshot::Snapshot;

/// One end of a TCP connection.
#[derive(Clone, Copy)]
pub(super) struct End {
    pub(super) address: SocketAddr,
    /// `None` unless a process holds its socket in the observed namespace.
    pub(super) inode: Option<Inode>,
}

/// The traffic that a fault promises to stop, as one namespace sees it now.
pub(super) struct StoppedTraffic<'a> {
    fault: &'a Fault,
    own_addresses: HashSet<IpAddr>,
    /// Set if the rules are on a router or bridge. They see only the traffic of these addresses.
    linked_addresses: Option<HashSet<IpAddr>>,
    /// The addresses that the peers' devices have now, which may be newer than the fault.
    peer_addresses: HashSet<IpAddr>,
    /// Addresses that a partition has blocked, and that are now on this side of it.
    taken_over: HashSet<IpAddr>,
    /// The inodes of the sockets of the peers' processes.
    peer_sockets: HashSet<Inode>,
    /// The index of the partitioned process that holds each socket.
    member_sockets: HashMap<Inode, u32>,
    /// The inodes of the sockets of a scope's program.
    pub(super) program_sockets: HashSet<Inode>,
}

/// Whether the fault stops all data on connections that can be recognized from their sockets.
pub(super) fn has_promise(fault: &Fault, facts: &NetnsFacts) -> bool {
    let stops_data = stops_data_from_peers(fault) || stops_data_to_peers(fault);
    // A connection that began between the commit and the baseline would pass for an open one.
    let can_tell_age = fault.connections != Connections::Open;
    // Behind NAT, a socket has other addresses than those which the filters match.
    let has_filters = !fault.with.is_empty() || !fault.except.is_empty();
    let has_hidden_ends = (facts.translates && has_filters) || facts.spares_proxy() || fault.name.is_companion();
    stops_data && can_tell_age && !has_hidden_ends && fault.proto != Proto::Udp
}

fn stops_data_from_peers(fault: &Fault) -> bool {
    let is_silent = match fault.kind {
        Kind::DeadHost | Kind::DeadProcess(_) | Kind::HungProcess(_) | Kind::Unreachable(_) => true,
        Kind::Hush | Kind::Lossy(_) | Kind::Rebooted | Kind::Slow(_) => false,
    };
    is_silent && fault.direction.from()
}

/// The kernel of a hung process acknowledges data, and so does the FIN of a dead one.
fn stops_data_to_peers(fault: &Fault) -> bool {
    matches!(fault.kind, Kind::DeadHost | Kind::Unreachable(_)) && fault.direction.to()
}

/// The target's sockets that [`StoppedTraffic::here`] can include, now or later. A holder keeps their counts for each of
/// its faults.
pub(super) fn checked_sockets<'s>(
    snapshot: &'s Snapshot,
    fault: &Fault,
    facts: &NetnsFacts,
    peer_pids: &[ProcessId],
) -> Result<Vec<&'s Socket>> {
    // A process can open sockets at any address, and a device can get new addresses.
    if !peer_pids.is_empty() || !fault.members.is_empty() || facts.dead_devices != DeadDevices::default() {
        return Ok(snapshot.tcp_sockets()?.iter().collect());
    }
    snapshot.tcp_sockets_with(fault.hosts())
}

/// The devices of the target that must not send any frame.
pub(super) fn silent_devices(snapshot: &Snapshot, fault: &Fault, facts: &NetnsFacts) -> Result<Vec<u32>> {
    // A device that lives can send through a dead one, as a VLAN does.
    let is_silent = facts.dead_devices.are_all() && fault.direction.from() && fault.proto == Proto::All;
    if !is_silent || !fault.except.is_empty() {
        return Ok(Vec::new());
    }
    let has_rules = |index: &u32| facts.devices.iter().any(|device| device.index == *index);
    Ok(snapshot.interfaces()?.iter().map(|device| device.index).filter(has_rules).collect())
}

impl<'a> StoppedTraffic<'a> {
    fn new(snapshot: &Snapshot, fault: &'a Fault) -> Result<Self> {
        Ok(Self {
            fault,
            own_addresses: snapshot.ips()?.into_iter().collect(),
            linked_addresses: None,
            peer_addresses: HashSet::new(),
            taken_over: HashSet::new(),
            peer_sockets: HashSet::new(),
            member_sockets: HashMap::new(),
            program_sockets: HashSet::new(),
        })
    }

    /// For the namespace that has the rules. `peer_pids` are the peers' processes at the injection.
    pub(super) fn here(
        snapshot: &Snapshot,
        fault: &'a Fault,
        facts: &NetnsFacts,
        peer_pids: &[ProcessId],
    ) -> Result<Self> {
        let mut stopped = Self::new(snapshot, fault)?;

        for address in snapshot.addresses()? {
            if !address.ip().is_loopback() && facts.dead_devices.contains(address.device) {
                stopped.peer_addresses.insert(address.ip());
            }
        }
        if fault.is_share() {
            stopped.taken_over.extend(&stopped.own_addresses);
            let on_this_side =
                snapshot.neighbours()?.iter().filter(|neighbour| fault.macs.is_connected(&neighbour.mac));
            stopped.taken_over.extend(on_this_side.map(|neighbour| neighbour.ip));
        }

        if !peer_pids.is_empty() {
            stopped.peer_sockets = processes::current_sockets(snapshot, &fault.peers, &facts.here, peer_pids)?;
        }
        for (index, member) in (0..).zip(&fault.members) {
            let peers: Vec<ResolvedPeer> = member.serves.iter().copied().map(processes::implied).collect();
            let here: Vec<_> = peers.iter().map(|peer| peer.net).collect();
            let sockets = processes::current_sockets(snapshot, &peers, &here, &member.pids)?;
            stopped.member_sockets.extend(sockets.into_iter().map(|inode| (inode, index)));
        }
        Ok(stopped)
    }

    /// For the namespace of a peer whose traffic passes through the `target`.
    pub(super) fn behind(target: &Snapshot, peer: &Snapshot, fault: &'a Fault) -> Result<Self> {
        let mut stopped = Self::new(peer, fault)?;
        let mut linked_addresses = HashSet::new();
        for device in target.far_ends_in(peer)? {
            let addresses = peer.addresses()?.iter().filter(|address| address.device == device.index);
            let addresses: Vec<_> = addresses.map(Address::ip).collect();
            if device.mac.is_some_and(|mac| fault.macs.blocked.contains(&mac)) {
                stopped.peer_addresses.extend(&addresses);
            }
            linked_addresses.extend(addresses);
        }
        stopped.linked_addresses = Some(linked_addresses);
        Ok(stopped)
    }

    pub(super) fn spares_older_connections(&self) -> bool {
        self.fault.connections == Connections::New
    }

    /// Whether the rules are in this namespace, so that no data can be on its way between them and a socket.
    pub(super) fn filters_on_arrival(&self) -> bool {
        self.linked_addresses.is_none()
    }

    /// Whether the fault must stop the data from `sender` to `receiver`.
    pub(super) fn includes(&self, sender: End, receiver: End) -> bool {
        if !self.fault.members.is_empty() {
            return self.separates_members(sender, receiver);
        }
        (stops_data_from_peers(self.fault) && self.affects(sender, receiver))
            || (stops_data_to_peers(self.fault) && self.affects(receiver, sender))
    }

    fn separates_members(&self, sender: End, receiver: End) -> bool {
        let member_at = |end: End| self.member_sockets.get(&end.inode?).copied();
        let Some(sender) = member_at(sender) else { return false };
        let Some(receiver) = member_at(receiver) else { return false };
        self.fault.members[receiver as usize].unheard.contains(&sender)
    }

    /// Whether the fault affects the connection, with `peer` as the failing end.
    fn affects(&self, peer: End, other: End) -> bool {
        // A process may talk to itself.
        if !self.is_peer(peer, other) || self.is_peer(other, peer) {
            return false;
        }
        if self.fault.excepts(peer.address) || !self.fault.includes(other.address) {
            return false;
        }
        if self.fault.scope.is_some() && !other.inode.is_some_and(|inode| self.program_sockets.contains(&inode)) {
            return false;
        }

        let is_internal = self.is_internal(peer, other);
        match &self.linked_addresses {
            Some(linked) => !is_internal && linked.contains(&peer.address.ip()),
            // Traffic within a host crosses no router.
            None => !(is_internal && self.fault.kind.properties().is_path_failure),
        }
    }

    fn is_peer(&self, end: End, other: End) -> bool {
        let ip = end.address.ip();
        if self.taken_over.contains(&ip) {
            return false;
        }
        let is_named = self.fault.is_peers_end(end.address, other.address);
        if is_named || end.inode.is_some_and(|inode| self.peer_sockets.contains(&inode)) {
            return true;
        }

        // Within a host, an address does not show which program has opened a connection.
        if self.is_internal(end, other) {
            return false;
        }
        self.peer_addresses.contains(&ip)
            || (!self.fault.is_share() && self.fault.is_between(end.address, other.address))
    }

    fn is_internal(&self, one: End, other: End) -> bool {
        let is_own = |ip: IpAddr| ip.is_loopback() || self.own_addresses.contains(&ip);
        is_own(one.address.ip()) && is_own(other.address.ip())
    }
}
