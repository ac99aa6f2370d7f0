//! Finds the processes that listen on the peers' ports.

use std::cell::LazyCell;
use std::collections::{BTreeSet, HashSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use anyhow::{Result, bail};
use ipnet::IpNet;

use super::kernel;
use crate::error::Usage;
use crate::fault::{
    ControlGroup, Fault, Feature, Host, IMPLIED, PeerSpec, Ports, Proto, ResolvedPeer, SocketOwner, is_single,
};
use crate::linux::netlink::route;
use crate::linux::netlink::sockets;
use crate::linux::netlink::sockets::{Connection, Protocol, Served, TcpState};
use crate::linux::netns::NetNs;
use crate::linux::process::cgroup;
use crate::linux::process::cgroup::Group;
use crate::linux::process::users::Users;
use crate::linux::process::{self, Stat};
use crate::linux::sysctl;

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
    /// systemd or an ancestor of playdead. Only their named ports are affected.
    Exempt,
    /// Processes that the fault applies to.
    Found,
}

/// The processes behind some peers.
#[derive(Debug, Default)]
pub(crate) struct Processes {
    pub(crate) listener: Listener,
    /// The inodes of their sockets.
    pub(crate) sockets: HashSet<u32>,
    /// Every address and port on which they listen.
    pub(crate) serve: Vec<ResolvedPeer>,
    /// Their cgroup, if it contains no other program.
    pub(crate) group: Option<ControlGroup>,
    /// The users that they run as.
    pub(crate) users: Option<Users>,
    /// The systemd service that they share with other processes.
    pub(crate) service: Option<String>,
}

impl Processes {
    /// An owner that matches all their sockets and no others.
    pub(in crate::inject) fn exclusive_owner(&self) -> Option<SocketOwner> {
        let cgroup = self.group.clone().map(SocketOwner::Cgroup);
        let users = self.users.as_ref().filter(|users| users.exclusive_to.is_some());
        cgroup.or_else(|| Some(SocketOwner::Users(users?.ids_in_rules.clone())))
    }
}

/// The socket owner for a fault that a rollback restores, and that had blocked these endpoints.
pub(in crate::inject) fn restored_owner(
    ns: &NetNs,
    fault: &Fault,
    here: &[IpNet],
    endpoints: &BTreeSet<SocketAddr>,
) -> Result<Option<SocketOwner>> {
    if !fault.kind.needs_port() {
        return Ok(None);
    }
    let processes = find(ns, &fault.peers, here)?;
    let users = processes.users.as_ref().filter(|_| !endpoints.is_empty());
    let shared = users.map(|users| SocketOwner::SharedUsers(users.ids_in_rules.clone(), endpoints.clone()));
    Ok(processes.exclusive_owner().or(shared))
}

/// Finds the processes behind those peers that are among the addresses `here` of `ns`.
pub(crate) fn find(ns: &NetNs, peers: &[ResolvedPeer], here: &[IpNet]) -> Result<Processes> {
    let peers: Vec<_> = peers.iter().filter(|peer| here.contains(&peer.net)).collect();
    if peers.is_empty() {
        return Ok(Processes::default());
    }
    let all = sockets::served(ns)?;
    let is_of_peer = |served: &&Served| peers.iter().any(|peer| serves(served.at, peer));
    let (listener, mut pids) = holders(&all.iter().filter(is_of_peer).map(|served| served.inode).collect());
    if listener != Listener::Missing {
        pids.extend(of_units(peers.iter().copied()));
    }
    if pids.is_empty() {
        return Ok(Processes { listener, ..Processes::default() });
    }
    // Only IP sockets count: every service has a Unix socket to the journal.
    let open = LazyCell::new(|| sockets::connections(ns).unwrap_or_default());
    let has_sockets = |pid| {
        let own = process::sockets(pid);
        all.iter().map(|one| one.inode).chain(open.iter().map(|one| one.inode)).any(|one| own.contains(&one))
    };
    let users = Users::of(ns, &pids, has_sockets);
    let (mut group, mut service) = (None, None);
    match cgroup::of_processes(&pids, has_sockets) {
        Some(Group { id, level, path, members, is_own: true }) => {
            group = kernel::offers(ns, Feature::Cgroup).then_some(ControlGroup { id, level, path });
            pids = members;
        }
        shared => {
            let name = shared.as_ref().and_then(|shared| shared.path.rsplit('/').next());
            // The other processes of a launcher such as dockerd serve other purposes.
            let is_launcher = |pid: &u32| process::has_unix_listener(*pid) && !pids.contains(pid) && !has_sockets(*pid);
            let has_launcher = shared.iter().flat_map(|shared| &shared.members).any(is_launcher);
            service = name.filter(|name| name.ends_with(".service") && !has_launcher).map(Into::into);
            pids.extend(users.iter().flat_map(|users| users.exclusive_to.iter().flatten()));
        }
    }
    let sockets: HashSet<_> = pids.into_iter().flat_map(process::sockets).collect();
    let serve = addresses_of(ns, &all, &sockets, IMPLIED)?;
    Ok(Processes { listener: Listener::Found, sockets, serve, group, users, service })
}

/// The processes that hold any of these listening sockets, except for exempt ones.
fn holders(inodes: &HashSet<u32>) -> (Listener, Vec<u32>) {
    if inodes.is_empty() {
        return (Listener::Missing, Vec::new());
    }
    // systemd holds the sockets of socket-activated services.
    let is_init = |pid: u32| pid == 1 && Stat::of(pid).is_some_and(|stat| stat.name == "systemd");
    // A test that listens on the port itself must be able to continue.
    let own: HashSet<_> = process::ancestors(std::process::id()).collect();
    let holders = process::all().filter(|pid| process::sockets(*pid).iter().any(|inode| inodes.contains(inode)));
    let (exempt, pids): (Vec<_>, Vec<_>) = holders.partition(|pid| is_init(*pid) || own.contains(pid));
    match (pids.is_empty(), exempt.is_empty()) {
        (false, _) => (Listener::Found, pids),
        (true, false) => (Listener::Exempt, pids),
        (true, true) => (Listener::Hidden, pids),
    }
}

/// The processes that listen on the peers' ports in `ns` or belong to their units.
pub(in crate::inject) fn of_peers(ns: &NetNs, peers: &[ResolvedPeer]) -> Result<Vec<u32>> {
    let is_peer = |_, at: SocketAddr| peers.iter().any(|peer| is_single(&peer.net) && peer.names(at.ip(), at.port()));
    Ok([holders_at(ns, is_peer)?, of_units(peers.iter())].concat())
}

fn of_units<'a>(peers: impl Iterator<Item = &'a ResolvedPeer>) -> Vec<u32> {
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

/// Every address and port on which these processes listen in `ns`, including loopback.
///
/// # Errors
/// They do not listen there.
pub(crate) fn served_by(ns: &NetNs, ids: &[u32], name: &str) -> Result<Vec<ResolvedPeer>> {
    let theirs: HashSet<_> = ids.iter().flat_map(|pid| process::sockets(*pid)).collect();
    let targets = addresses_of(ns, &sockets::served(ns)?, &theirs, name)?;
    if targets.is_empty() {
        let (place, at) = (ns.id()?, |pid: &u32| NetNs::id_at(&NetNs::path_of_pid(*pid)).ok());
        let why = match ids.iter().find_map(|pid| Some((pid, at(pid)?))) {
            None => "no such process".to_owned(),
            Some((pid, its)) if its != place => {
                format!("process is in another network namespace; target it with --pid {pid}")
            }
            Some(_) => "process is not listening on any port; give the peer as ADDRESS:PORT".to_owned(),
        };
        bail!(Usage(format!("{name}: {why}")));
    }
    Ok(targets)
}

/// The ports on which any process of `ns` listens at one of these addresses.
pub(crate) fn ports_served_at(ns: &NetNs, addresses: &[IpAddr]) -> Result<BTreeSet<u16>> {
    let all = sockets::served(ns)?;
    let served = addresses_of(ns, &all, &all.iter().map(|one| one.inode).collect(), IMPLIED)?;
    Ok(served
        .iter()
        .filter(|one| addresses.contains(&one.net.addr()))
        .filter_map(|one| Some(one.ports?.first))
        .collect())
}

/// The addresses and ports of these sockets. An unconnected UDP socket on an ephemeral port counts as a client.
fn addresses_of(ns: &NetNs, all: &[Served], sockets: &HashSet<u32>, label: &str) -> Result<Vec<ResolvedPeer>> {
    let (own, ephemeral) = (own_addresses(ns)?, ephemeral_ports(ns)?);
    let is_served = |served: &Served| served.protocol == Protocol::Tcp || !ephemeral.contains(served.at.port());
    let is_theirs = |served: &&Served| sockets.contains(&served.inode) && is_served(served);
    let mut targets = Vec::new();
    for Served { at, .. } in all.iter().filter(is_theirs) {
        let served = reachable_at(*at, &own).into_iter().filter(|ip| !route::is_link_local(ip));
        targets.extend(served.map(|ip| target(ip, at.port(), label)));
    }
    targets.sort();
    targets.dedup();
    Ok(targets)
}

/// The processes that accept TCP connections at a selected endpoint, except for exempt ones.
pub(in crate::inject) fn serving(ns: &NetNs, is_selected: impl Fn(SocketAddr) -> bool) -> Result<Vec<u32>> {
    holders_at(ns, |protocol, at| protocol == Protocol::Tcp && is_selected(at))
}

/// The processes that listen at a selected endpoint, except for exempt ones.
fn holders_at(ns: &NetNs, is_selected: impl Fn(Protocol, SocketAddr) -> bool) -> Result<Vec<u32>> {
    let (own, mut all) = (own_addresses(ns)?, sockets::served(ns)?);
    all.retain(|Served { at, protocol, .. }| {
        reachable_at(*at, &own).into_iter().any(|ip| is_selected(*protocol, (ip, at.port()).into()))
    });
    Ok(holders(&all.iter().map(|served| served.inode).collect()).1)
}

/// Every address and port at which the sockets with a selected inode accept connections or datagrams from any sender.
pub(in crate::inject) fn listening_at(
    ns: &NetNs,
    is_selected: impl Fn(u32) -> bool,
) -> Result<Vec<(Proto, SocketAddr)>> {
    let (own, mut all) = (own_addresses(ns)?, sockets::served(ns)?);
    all.retain(|served| is_selected(served.inode));
    let ends = |Served { at, protocol, .. }| {
        let proto = if protocol == Protocol::Tcp { Proto::Tcp } else { Proto::Udp };
        reachable_at(at, &own).into_iter().map(move |ip| (proto, SocketAddr::new(ip, at.port())))
    };
    Ok(all.into_iter().flat_map(ends).collect())
}

fn own_addresses(ns: &NetNs) -> Result<Vec<IpAddr>> {
    let mut own: Vec<_> = route::addresses(ns)?.into_iter().map(|(_, net)| net.addr()).collect();
    // Debian's /etc/hosts maps the host name to this address.
    own.extend(own.contains(&Ipv4Addr::LOCALHOST.into()).then_some(IpAddr::from([127, 0, 1, 1])));
    Ok(own)
}

/// Replaces a wildcard by the `own` addresses of its family.
fn reachable_at(bound: SocketAddr, own: &[IpAddr]) -> Vec<IpAddr> {
    let of_family = own.iter().copied().filter(|ip| ip.is_ipv4() == bound.is_ipv4());
    if bound.ip().is_unspecified() { of_family.collect() } else { vec![bound.ip()] }
}

fn ephemeral_ports(ns: &NetNs) -> Result<Ports> {
    let range = sysctl::get(ns, "ipv4/ip_local_port_range")?;
    let range = range.as_ref().and_then(|range| range.split_once(char::is_whitespace));
    let range =
        range.and_then(|(first, last)| Some(Ports { first: first.parse().ok()?, last: last.trim().parse().ok()? }));
    Ok(range.unwrap_or(Ports::EPHEMERAL))
}

pub(in crate::inject) fn target(ip: IpAddr, port: u16, label: &str) -> ResolvedPeer {
    ResolvedPeer { net: ip.into(), ports: Some(Ports { first: port, last: port }), label: Some(label.to_owned()) }
}

/// A note on connections from the peers' hosts to services of `ns` that the fault does not affect.
pub(crate) fn not_affected(ns: &NetNs, open: &[Connection], fault: &Fault) -> Result<Option<String>> {
    let served: HashSet<_> = sockets::listeners(ns)?.into_iter().map(|at| at.port()).collect();
    let is_peer = |ip: IpAddr| {
        !ip.is_loopback() && fault.peers.iter().any(|peer| !peer.is_every_host() && peer.net.contains(&ip))
    };
    let mut ports = BTreeSet::new();
    for Connection { local, remote, state, .. } in open {
        let is_served =
            *state == TcpState::Established && served.contains(&local.port()) && !served.contains(&remote.port());
        if is_served && is_peer(remote.ip()) && local.ip() != remote.ip() && !fault.is_between(*remote, *local) {
            ports.insert(local.port());
        }
    }
    let ports: Vec<_> = ports.iter().map(ToString::to_string).collect();
    let ports = ports.join(",");
    Ok((!ports.is_empty()).then(|| {
        format!(
            "the peer is still connected to local port {ports}; if the target process opened that connection, \
             add --connects-to {ports}"
        )
    }))
}

/// Whether a socket bound to `at` receives the peer's traffic.
pub(crate) fn serves(at: SocketAddr, peer: &ResolvedPeer) -> bool {
    let is_wildcard = at.ip().is_unspecified() && at.is_ipv4() == peer.net.addr().is_ipv4();
    let of_every_address = is_wildcard && peer.ports.is_some_and(|ports| ports.contains(at.port()));
    peer.names(at.ip(), at.port()) || of_every_address
}
