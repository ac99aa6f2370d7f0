//! Describes a namespace for a test, which then needs neither a kernel nor privileges.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, bail};
use ipnet::IpNet;

use super::ping::HopCounts;
use super::source::{Namespaces, Source};
use super::{Identity, Snapshot};
use crate::id::{Inode, ProcessId};
use crate::linux::netlink::conntrack::TrackedConnection;
use crate::linux::netlink::route::{Address, Interface, Neighbour, NextHop, Route, Way};
use crate::linux::netlink::sockets::{Ends, Protocol, Served, Socket};
use crate::linux::netns::NetNs;
use crate::linux::process::cgroup::Group;
use crate::linux::process::table::ProcessTable;
use crate::linux::process::users::Users;

/// The test itself, which is an ancestor of playdead.
pub(crate) const TEST_PROCESS: ProcessId = ProcessId(2);
/// The owner of a socket that `/proc` does not show.
pub(crate) const HIDDEN_PROCESS: ProcessId = ProcessId::NONE;

const LOOPBACK: u32 = 1;
const ETHERNET: u32 = 2;
/// The user of all processes.
const ROOT: u32 = 0;

/// A namespace. Process IDs must be unique among it and the other namespaces of its host.
#[derive(Clone, Default)]
pub(crate) struct Description {
    lacks_udp_diag: bool,
    interfaces: Vec<Interface>,
    addresses: Vec<Address>,
    neighbours: Vec<Neighbour>,
    default_gateway: Option<IpAddr>,
    forwards: bool,
    listeners: Vec<Served>,
    tcp: Vec<Socket>,
    /// The inodes of each process's sockets.
    sockets: BTreeMap<ProcessId, Vec<Inode>>,
    cgroups: HashMap<ProcessId, Group>,
    others: Vec<Description>,
}

/// Parses `LOCAL>REMOTE`.
pub(crate) fn ends(text: &str) -> Ends {
    let (local, remote) = text.split_once('>').unwrap();
    (local.parse().unwrap(), remote.parse().unwrap())
}

impl Description {
    /// Its kernel cannot list UDP sockets.
    pub(crate) fn without_udp_diag(self) -> Self {
        Self { lacks_udp_diag: true, ..self }
    }

    /// A host with a loopback device, and an Ethernet device that has these addresses.
    pub(crate) fn host(addresses: &str) -> Self {
        let mut host = Self::default();
        host.interfaces.push(Interface { loopback: true, ethernet: false, ..interface(LOOPBACK, "lo") });
        host.interfaces.push(interface(ETHERNET, "eth0"));
        for (device, addresses) in [(LOOPBACK, "127.0.0.1/8 ::1/128"), (ETHERNET, addresses)] {
            let nets = addresses.split_whitespace().map(|net| net.parse().unwrap());
            host.addresses.extend(nets.map(|net| Address { device, net }));
        }
        host
    }

    pub(crate) fn without_loopback(mut self) -> Self {
        self.interfaces[0].up = false;
        self
    }

    pub(crate) fn forwarding(self) -> Self {
        Self { forwards: true, ..self }
    }

    pub(crate) fn default_route(self, gateway: &str) -> Self {
        Self { default_gateway: Some(gateway.parse().unwrap()), ..self }
    }

    /// Adds a machine with these addresses to the neighbour cache.
    pub(crate) fn neighbour(mut self, addresses: &str) -> Self {
        let mac = vec![u8::try_from(self.neighbours.len()).unwrap(); 6];
        for ip in addresses.split_whitespace() {
            self.neighbours.push(Neighbour { device: ETHERNET, ip: ip.parse().unwrap(), mac: mac.clone() });
        }
        self
    }

    pub(crate) fn listener(mut self, pid: ProcessId, at: &str) -> Self {
        let inode = self.open_socket(pid);
        self.listeners.push(Served { at: at.parse().unwrap(), protocol: Protocol::Tcp, inode, queue_room: 129 });
        self
    }

    /// Adds an established connection, given as `LOCAL>REMOTE`.
    pub(crate) fn connection(mut self, pid: ProcessId, text: &str) -> Self {
        let inode = self.open_socket(pid);
        self.tcp.push(Socket::idle(ends(text), inode));
        self
    }

    /// Gives all connections so far this many unread and unacknowledged bytes.
    pub(crate) fn with_queues(mut self, unread: u32, unsent: u32) -> Self {
        for connection in &mut self.tcp {
            connection.unread = unread;
            connection.unsent = unsent;
        }
        self
    }

    /// Puts the process alone into a cgroup.
    pub(crate) fn own_cgroup(mut self, pid: ProcessId, path: &str) -> Self {
        self.cgroups
            .insert(pid, Group { id: pid.0.into(), level: 1, path: path.into(), members: vec![pid], is_own: true });
        self
    }

    /// Adds another namespace of the same host.
    pub(crate) fn unlinked(mut self, other: Self) -> Self {
        self.others.push(other);
        self
    }

    /// Adds another namespace of the same host, and a veth device that leads to it.
    pub(crate) fn linked(mut self, mut other: Self) -> Self {
        let index = u32::try_from(self.interfaces.len()).unwrap() + 1;
        self.interfaces.push(Interface { far_netns: Some(index), ..interface(index, &format!("veth{index}")) });
        other.interfaces[1].far_index = Some(index);
        self.unlinked(other)
    }

    pub(crate) fn snapshot(&self) -> Snapshot<'static> {
        let namespaces = std::iter::once(self).chain(&self.others);
        let mut sockets: BTreeMap<_, _> = namespaces.flat_map(|namespace| namespace.sockets.clone()).collect();
        sockets.remove(&HIDDEN_PROCESS);
        Snapshot::new(Box::new(self.clone()), Arc::new(ProcessTable::described(sockets, TEST_PROCESS)))
    }

    fn open_socket(&mut self, pid: ProcessId) -> Inode {
        let inodes = self.sockets.entry(pid).or_default();
        let inode = Inode(1000 * pid.0 + u32::try_from(inodes.len()).unwrap() + 1);
        inodes.push(inode);
        inode
    }
}

fn interface(index: u32, name: &str) -> Interface {
    Interface {
        index,
        name: name.into(),
        loopback: false,
        is_dummy: false,
        ethernet: true,
        master_is_bridge: false,
        master: None,
        sends_for_master: false,
        up: true,
        has_xdp: false,
        far_index: None,
        far_netns: None,
        mac: None,
        sent_frames: None,
    }
}

impl Source for Description {
    fn ns(&self) -> Result<&NetNs> {
        bail!("a described namespace does not exist")
    }

    fn interfaces(&self) -> Result<Vec<Interface>> {
        Ok(self.interfaces.clone())
    }

    fn addresses(&self) -> Result<Vec<Address>> {
        Ok(self.addresses.clone())
    }

    fn neighbours(&self) -> Result<Vec<Neighbour>> {
        Ok(self.neighbours.clone())
    }

    fn next_hops(&self) -> Result<Vec<NextHop>> {
        Ok(self.default_gateway.into_iter().map(|ip| NextHop { device: ETHERNET, ip }).collect())
    }

    fn route_to(&self, address: IpAddr) -> Result<Option<Route>> {
        let nets: Vec<IpNet> = self.addresses.iter().map(|own| own.net).collect();
        if address.is_loopback() || nets.iter().any(|net| net.addr() == address) {
            return Ok(Some(Route { way: Way::Here, gateway: None }));
        }
        if nets.iter().any(|net| net.contains(&address)) {
            return Ok(Some(Route { way: Way::OnLink, gateway: None }));
        }
        Ok(self.default_gateway.map(|gateway| Route { way: Way::Routed, gateway: Some(gateway) }))
    }

    fn hop_counts(&self, _: &[IpAddr], _: Duration) -> Result<HopCounts> {
        Ok(HopCounts::new())
    }

    fn sysctl(&self, key: &str) -> Result<Option<String>> {
        if key != "ipv4/ip_forward" {
            return Ok(None);
        }
        Ok(Some(u8::from(self.forwards).to_string()))
    }

    fn multicast_groups(&self) -> Result<BTreeSet<IpAddr>> {
        Ok(BTreeSet::new())
    }

    fn listeners(&self, protocol: Protocol) -> Result<Vec<Served>> {
        anyhow::ensure!(!self.lacks_udp_diag || protocol != Protocol::Udp, nix::errno::Errno::ENOENT);
        Ok(self.listeners.iter().copied().filter(|listener| listener.protocol == protocol).collect())
    }

    fn tcp_sockets(&self) -> Result<Vec<Socket>> {
        Ok(self.tcp.clone())
    }

    fn recent_sockets(&self) -> Result<Vec<Socket>> {
        self.tcp_sockets()
    }

    fn look_up(&self, wanted: &[Ends]) -> Result<Vec<Socket>> {
        Ok(self.tcp.iter().filter(|connection| wanted.contains(&connection.ends())).copied().collect())
    }

    fn connected_udp(&self) -> Result<Vec<Socket>> {
        Ok(Vec::new())
    }

    fn tracked(&self) -> Result<Vec<TrackedConnection>> {
        Ok(Vec::new())
    }

    fn tracked_in_any_state(&self) -> Result<Vec<TrackedConnection>> {
        Ok(Vec::new())
    }

    fn identify(&self, _: &Snapshot, pids: &[ProcessId]) -> Result<Identity> {
        let users = Users { ids: [ROOT].into(), ids_in_rules: vec![ROOT], include_caller: true, exclusive_to: None };
        let own_cgroup = pids.first().and_then(|pid| self.cgroups.get(pid)).cloned();
        Ok(Identity { pids: pids.to_vec(), own_cgroup, users: Some(users), shared_service: None })
    }

    fn namespaces(&self, processes: &Arc<ProcessTable>) -> Result<Namespaces> {
        let all = std::iter::once(self).chain(&self.others);
        let all: Vec<_> = all.map(|one| Snapshot::new(Box::new(one.clone()), Arc::clone(processes))).collect();
        Ok(Box::new(all.into_iter()))
    }

    /// A veth device has the same number as the namespace at its far end.
    fn number_of(&self, other: &Snapshot) -> Option<u32> {
        other.interfaces().ok()?.iter().find_map(|device| device.far_index)
    }
}
