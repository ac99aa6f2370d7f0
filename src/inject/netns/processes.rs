//! Finds the processes that listen on the peers' ports.

use std::collections::{BTreeSet, HashSet};
use std::net::{IpAddr, SocketAddr};

use anyhow::{Result, bail};
use ipnet::IpNet;

use super::kernel;
use crate::error::Usage;
use crate::fault::partition::shares::is_link_local;
use crate::fault::{
    ControlGroup, Feature, Host, IMPLIED, PeerSpec, Ports, ResolvedPeer, SocketOwner, has_endpoint, is_single,
};
use crate::id::{Inode, ProcessId};
use crate::linux::container::Proxy;
use crate::linux::netlink::sockets::{Protocol, Served};
use crate::linux::netns::NetNs;
use crate::linux::process::cgroup::{self, Group};
use crate::linux::process::table::ProcessTable;
use crate::linux::process::users::Users;
use crate::linux::process::{Stat, is_session};
use crate::linux::snapshot::{Identity, Service, Snapshot};

/// What listens on the peers' ports.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Listener {
    /// No peer is an address of the namespace.
    #[default]
    Elsewhere,
    /// No socket.
    Missing,
    /// A process that playdead cannot inspect, such as one in another PID namespace.
    Hidden,
    /// systemd or a [test](is_test). Only their named ports are affected.
    Exempt,
    /// Processes that the fault applies to.
    Found,
}

/// The processes behind some peers.
#[derive(Debug, Default)]
pub(crate) struct Processes {
    pub(crate) listener: Listener,
    pub(crate) pids: Vec<ProcessId>,
    pub(crate) sockets: HashSet<Inode>,
    /// Every address and port on which they listen.
    pub(crate) serve: Vec<ResolvedPeer>,
    /// Those of their TCP listeners that accept connections at any address.
    pub(crate) wildcards: Vec<SocketAddr>,
    /// Their cgroup, if it contains no other program.
    pub(crate) group: Option<ControlGroup>,
    /// The users that they run as.
    pub(crate) users: Option<Users>,
    /// The systemd service that they share with other processes.
    pub(crate) service: Option<Service>,
}

impl Processes {
    /// Whether they share their cgroup with other programs.
    pub(in crate::inject) fn lack_own_cgroup(&self) -> bool {
        self.listener == Listener::Found && self.group.is_none()
    }

    /// An owner that matches all their sockets and no others.
    pub(in crate::inject) fn exclusive_owner(&self) -> Option<SocketOwner> {
        if let Some(group) = &self.group {
            return Some(SocketOwner::Cgroup(group.clone()));
        }
        let users = self.users.as_ref()?;
        if users.exclusive_to.is_some() { Some(SocketOwner::Users(users.ids_in_rules.clone())) } else { None }
    }
}

/// The socket owner for a fault that a rollback restores, and that had blocked these endpoints.
pub(in crate::inject) fn restored_owner(processes: Processes, endpoints: &BTreeSet<SocketAddr>) -> Option<SocketOwner> {
    let exclusive = processes.exclusive_owner();
    if exclusive.is_some() || endpoints.is_empty() {
        return exclusive;
    }
    processes.users.map(|users| SocketOwner::SharedUsers(users.ids_in_rules, endpoints.clone()))
}

/// Finds the processes behind those peers that are among the namespace's addresses `here`.
pub(crate) fn find(snapshot: &Snapshot, peers: &[ResolvedPeer], here: &[IpNet]) -> Result<Processes> {
    let peers: Vec<_> = peers.iter().filter(|peer| here.contains(&peer.net)).collect();
    if peers.is_empty() {
        return Ok(Processes::default());
    }

    let listening = listeners_of(snapshot, &peers)?;
    if listening.is_empty() {
        return Ok(Processes { listener: Listener::Missing, ..Processes::default() });
    }

    let listeners = ListeningProcesses::of(snapshot, &listening);
    let pids = [listeners.affected, of_units(peers.into_iter())].concat();
    if pids.is_empty() {
        let listener = if listeners.has_exempt { Listener::Exempt } else { Listener::Hidden };
        return Ok(Processes { listener, ..Processes::default() });
    }

    let Identity { pids, own_cgroup, users, shared_service } = snapshot.identify(&pids)?;
    let group = own_cgroup.and_then(|group| in_rules(snapshot, group));
    Ok(Processes { group, users, service: shared_service, ..with_sockets(snapshot, pids)? })
}

/// Reads the sockets of processes that are already known.
pub(in crate::inject) fn with_sockets(snapshot: &Snapshot, pids: Vec<ProcessId>) -> Result<Processes> {
    let sockets = snapshot.processes().sockets_of(&pids);
    let serve = served_peers(snapshot, |inode| sockets.contains(&inode), IMPLIED)?;
    let listeners = snapshot.listeners(Protocol::Tcp)?.iter().filter(|listener| sockets.contains(&listener.inode));
    let wildcards = listeners.map(|listener| listener.at).filter(|at| at.ip().is_unspecified()).collect();
    Ok(Processes { listener: Listener::Found, pids, sockets, serve, wildcards, ..Processes::default() })
}

/// The sockets that the peers' processes have now. The `known` processes are searched for again only if
/// they have lost the peers' ports, because that reads the descriptors of all processes.
pub(in crate::inject) fn current_sockets(
    snapshot: &Snapshot,
    peers: &[ResolvedPeer],
    here: &[IpNet],
    known: &[ProcessId],
) -> Result<HashSet<Inode>> {
    let local_peers: Vec<_> = peers.iter().filter(|peer| here.contains(&peer.net)).collect();
    let listening = listeners_of(snapshot, &local_peers)?;
    let sockets = snapshot.processes().sockets_of(known);
    if !listening.is_empty() && listening.is_subset(&sockets) {
        return Ok(sockets);
    }
    Ok(find(snapshot, peers, here)?.sockets)
}

/// The sockets that listen on the peers' ports.
pub(in crate::inject) fn listeners_of(snapshot: &Snapshot, peers: &[&ResolvedPeer]) -> Result<HashSet<Inode>> {
    let mut inodes = HashSet::new();
    for protocol in Protocol::ALL {
        for listener in snapshot.listeners(protocol)? {
            if peers.iter().any(|peer| serves(listener.at, peer)) {
                inodes.insert(listener.inode);
            }
        }
    }
    Ok(inodes)
}

/// Whether two sockets that listen on the same port lead to one server. If their processes are hidden, that is
/// assumed for one socket per IP family.
pub(in crate::inject) fn are_one_server(snapshot: &Snapshot, one: &Served, other: &Served) -> bool {
    if one.inode == other.inode {
        return true;
    }
    let owners: Vec<_> = snapshot.processes().socket_owners(&HashSet::from([one.inode])).collect();
    let other_owners: Vec<_> = snapshot.processes().socket_owners(&HashSet::from([other.inode])).collect();
    if owners.is_empty() && other_owners.is_empty() {
        return one.at.is_ipv4() != other.at.is_ipv4();
    }
    if owners.iter().any(|pid| other_owners.contains(pid)) {
        return true;
    }

    let Some(proxy) = owners.into_iter().find_map(Proxy::of) else { return false };
    other_owners.into_iter().filter_map(Proxy::of).any(|other| proxy.has_same_server(&other))
}

/// `None` if the kernel's rules cannot match cgroups.
fn in_rules(snapshot: &Snapshot, Group { id, level, path, .. }: Group) -> Option<ControlGroup> {
    kernel::offers(snapshot, Feature::Cgroup).then_some(ControlGroup { id, level, path })
}

/// The processes that hold some listening sockets.
#[derive(Default)]
struct ListeningProcesses {
    affected: Vec<ProcessId>,
    has_exempt: bool,
}

impl ListeningProcesses {
    fn of(snapshot: &Snapshot, inodes: &HashSet<Inode>) -> Self {
        let mut listeners = Self::default();
        if inodes.is_empty() {
            return listeners;
        }
        for pid in snapshot.processes().socket_owners(inodes) {
            // systemd holds the sockets of socket-activated services.
            let is_systemd = pid == ProcessId::INIT && Stat::of(pid).is_some_and(|stat| stat.name == "systemd");
            if is_systemd || is_test(snapshot.processes(), pid) {
                listeners.has_exempt = true;
            } else {
                listeners.affected.push(pid);
            }
        }
        listeners
    }
}

/// Whether the process has started this playdead, or a session as the workers of a parallel test run do. A test that
/// listens on the port itself must be able to continue.
fn is_test(processes: &ProcessTable, pid: ProcessId) -> bool {
    processes.own_ancestors().contains(&pid) || processes.children_of(pid).iter().copied().any(is_session)
}

/// The processes that listen on the peers' ports or belong to their units.
pub(in crate::inject) fn of_peers(snapshot: &Snapshot, peers: &[ResolvedPeer]) -> Result<Vec<ProcessId>> {
    let is_peer = |at: SocketAddr| peers.iter().any(|peer| is_single(&peer.net) && peer.names(at.ip(), at.port()));
    Ok([listening_at(snapshot, &Protocol::ALL, is_peer)?, of_units(peers.iter())].concat())
}

/// The processes that listen at a selected endpoint, except for exempt ones.
pub(in crate::inject) fn listening_at(
    snapshot: &Snapshot,
    protocols: &[Protocol],
    is_selected: impl Fn(SocketAddr) -> bool,
) -> Result<Vec<ProcessId>> {
    let selected = snapshot.endpoints(protocols, |_| true)?.into_iter().filter(|endpoint| is_selected(endpoint.at));
    let inodes = selected.map(|endpoint| endpoint.inode).collect();
    Ok(ListeningProcesses::of(snapshot, &inodes).affected)
}

fn of_units<'a>(peers: impl Iterator<Item = &'a ResolvedPeer>) -> Vec<ProcessId> {
    let units: BTreeSet<_> = peers.filter_map(unit_of).collect();
    units.iter().flat_map(|unit| cgroup::processes_of(unit).unwrap_or_default()).collect()
}

/// The unit of a peer that was given as `unit:NAME`.
fn unit_of(peer: &ResolvedPeer) -> Option<String> {
    match peer.label.as_ref()?.parse::<PeerSpec>().ok()?.host {
        Host::Unit(unit) => Some(unit),
        _ => None,
    }
}

/// Every address and port on which these processes listen in the namespace, including loopback.
///
/// # Errors
/// They do not listen there.
pub(super) fn served_by(snapshot: &Snapshot, pids: &[ProcessId], name: &str) -> Result<Vec<ResolvedPeer>> {
    let sockets = snapshot.processes().sockets_of(pids);
    let peers = served_peers(snapshot, |inode| sockets.contains(&inode), name)?;
    if peers.is_empty() {
        bail!(Usage(format!("{name}: {}", explain_no_listener(snapshot.ns()?, pids)?)));
    }
    Ok(peers)
}

fn explain_no_listener(ns: &NetNs, pids: &[ProcessId]) -> Result<String> {
    for pid in pids {
        let Ok(its_namespace) = NetNs::id_at(&NetNs::path_of_pid(*pid)) else { continue };
        if its_namespace != ns.id()? {
            return Ok(format!("process is in another network namespace; target it with --pid {pid}"));
        }
        return Ok("process is not listening on any port; give the peer as ADDRESS:PORT".into());
    }
    Ok("no such process".into())
}

/// Whether the process that listens at these addresses has opened a loopback connection from any other address.
pub(crate) fn connects_from_other_address(snapshot: &Snapshot, listens_at: &[SocketAddr]) -> Result<bool> {
    let peers: Vec<_> = listens_at.iter().copied().map(implied).collect();
    let here: Vec<_> = peers.iter().map(|peer| peer.net).collect();
    let found = find(snapshot, &peers, &here)?;

    for socket in snapshot.writable_tcp()?.filter(|socket| found.sockets.contains(&socket.inode)) {
        let source = socket.local.ip();
        let is_accepted = has_endpoint(&found.serve, socket.local);
        if source.is_loopback() && !is_accepted && !here.contains(&source.into()) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The ports on which any process listens at one of these addresses.
pub(crate) fn ports_served_at(snapshot: &Snapshot, addresses: &[IpAddr]) -> Result<BTreeSet<u16>> {
    let mut served = served_peers(snapshot, |_| true, IMPLIED)?;
    served.retain(|peer| addresses.contains(&peer.net.addr()));
    Ok(served.iter().filter_map(|peer| Some(peer.ports?.first)).collect())
}

/// The addresses and ports of the sockets with a selected inode. An unconnected UDP socket on an ephemeral port counts
/// as a client.
fn served_peers(snapshot: &Snapshot, is_selected: impl Fn(Inode) -> bool, label: &str) -> Result<Vec<ResolvedPeer>> {
    let ephemeral = ephemeral_ports(snapshot)?;
    let mut peers = Vec::new();
    for Served { at, protocol, .. } in snapshot.endpoints(&Protocol::ALL, |listener| is_selected(listener.inode))? {
        let is_client = protocol == Protocol::Udp && ephemeral.contains(at.port());
        if !is_client && !is_link_local(&at.ip()) {
            peers.push(target(at.ip(), at.port(), label));
        }
    }
    peers.sort();
    peers.dedup();
    Ok(peers)
}

fn ephemeral_ports(snapshot: &Snapshot) -> Result<Ports> {
    let range = snapshot.sysctl("ipv4/ip_local_port_range")?;
    Ok(range.as_deref().and_then(parse_port_range).unwrap_or(Ports::EPHEMERAL))
}

fn parse_port_range(text: &str) -> Option<Ports> {
    let (first, last) = text.split_once(char::is_whitespace)?;
    Some(Ports { first: first.parse().ok()?, last: last.trim().parse().ok()? })
}

pub(in crate::inject) fn target(ip: IpAddr, port: u16, label: &str) -> ResolvedPeer {
    ResolvedPeer { net: ip.into(), ports: Some(Ports::single(port)), label: Some(label.to_owned()) }
}

/// A peer that the user did not name.
pub(in crate::inject) fn implied(at: SocketAddr) -> ResolvedPeer {
    target(at.ip(), at.port(), IMPLIED)
}

/// Whether a socket bound to `at` receives the peer's traffic. A wildcard also receives it at local addresses that no
/// device has, such as 127.0.0.9.
pub(in crate::inject) fn serves(at: SocketAddr, peer: &ResolvedPeer) -> bool {
    let is_wildcard = at.ip().is_unspecified() && at.is_ipv4() == peer.net.addr().is_ipv4();
    let has_port = peer.ports.is_some_and(|ports| ports.contains(at.port()));
    peer.names(at.ip(), at.port()) || (is_wildcard && has_port)
}
