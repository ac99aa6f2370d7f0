//! The properties of a network namespace that its rules depend on.

use std::net::{IpAddr, SocketAddr};

use ipnet::IpNet;

use super::dead_devices::DeadDevices;
use super::delay_line::DelayLine;
use super::device::Device;
use super::other_targets::LeftToOtherTargets;
use super::socket_owner::{ProgramSockets, SocketOwner};
use super::support::{Holder, KernelSupport};

/// The properties of a namespace that rules are compiled for. They describe interfaces and kernel support, and do not
/// select the affected peers.
#[derive(Debug, Clone, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts about a namespace, not a state machine")]
pub struct NetnsFacts {
    /// The source and destination of each connection that still retransmits old data. A later `heal` ignores them.
    pub leftovers: Vec<[SocketAddr; 2]>,
    /// The devices on which this host sends: Ethernet, not loopback, and not part of a bridge, bond or team.
    pub devices: Vec<Device>,
    /// Like `devices`, but with names that nft cannot express. Only the IP hooks handle their packets.
    pub unnamed: Vec<Device>,
    /// The index of the loopback device.
    pub loopback: u32,
    /// Whether the loopback device is up. It is down in a new namespace.
    pub loopback_is_up: bool,
    /// Devices that are ports of a bridge.
    pub ports: Vec<Device>,
    /// Whether the namespace has a chain of type `nat`.
    pub translates: bool,
    /// Whether a NAT rule redirects connections to this host, as for a sidecar proxy.
    pub redirects: bool,
    /// Whether another program can drop packets in the prerouting hook, as Docker does in the `raw` table.
    pub has_prerouting_filter: bool,
    /// Whether IP forwarding is on.
    pub forwards: bool,
    /// The traffic that is routed through the peers.
    pub routing: Routing,
    /// How bridged frames can be rejected.
    pub bridge_reject: BridgeReject,
    /// Whether rules may rewrite packets (`ip daddr set`). Current kernels allow this only in network namespaces that
    /// belong to the initial user namespace.
    pub rewrites: bool,
    /// The number of routers between this host and each remote peer for which it may forge packets. The TTL of a real
    /// packet from that peer would be lower by this number.
    pub hops: Vec<(IpNet, u8)>,
    /// How many more connections the kernel queues for a process that does not accept them, unless `--backlog` is
    /// given.
    pub accept_queue: u32,
    /// How many ICMPv6 errors a second the kernel sends to one host.
    pub icmp6_errors: u64,
    /// The devices of this host that have a peer's address.
    pub devices_of_peers: Vec<String>,
    /// The devices of this host that have only the peers' addresses.
    pub dead_devices: DeadDevices,
    /// Whether this host is among the `--with` hosts of a dead host, and so must not receive its multicasts.
    pub is_with_host: bool,
    /// The blocked addresses that another node on this side of a partition may take over.
    pub movable: Vec<IpNet>,
    /// The peers that are addresses of this host.
    pub here: Vec<IpNet>,
    /// All addresses of this host. Only read for slow and lossy faults, and on a kernel without route lookups.
    pub addresses: Vec<IpNet>,
    /// The peers without ports of a slow or lossy fault that are addresses of this host's links. Its packets to
    /// itself are not affected.
    pub peers_on_links: Vec<IpAddr>,
    /// The traffic that other targets of a slow or lossy fault handle.
    pub left_to_others: LeftToOtherTargets,
    /// Identifies the sockets of the peers' local processes.
    pub processes: Option<SocketOwner>,
    /// Identifies the sockets of the program that the fault is limited to.
    pub program: ProgramSockets,
    /// The addresses whose ARP and NDP must pass for `--except` to work.
    pub spared_neighbours: Vec<IpNet>,
    /// Whether a neighbouring namespace holds a companion of the fault.
    pub has_companion: bool,
    /// The optional kernel features that rules may use.
    pub support: KernelSupport,
    /// The socket that commits the rules. Only needed without owner tables.
    pub holder: Option<Holder>,
    /// Where a slow fault diverts packets. Empty for other kinds.
    pub delay_line: DelayLine,
}

/// A host without devices, bridges or NAT. The loopback device has index 1, as in every new namespace.
impl Default for NetnsFacts {
    fn default() -> Self {
        Self {
            leftovers: Vec::new(),
            devices: Vec::new(),
            unnamed: Vec::new(),
            loopback: 1,
            loopback_is_up: true,
            ports: Vec::new(),
            translates: false,
            redirects: false,
            has_prerouting_filter: false,
            forwards: false,
            routing: Routing::default(),
            bridge_reject: BridgeReject::Missing,
            rewrites: true,
            hops: Vec::new(),
            accept_queue: 1,
            icmp6_errors: 4,
            devices_of_peers: Vec::new(),
            dead_devices: DeadDevices::default(),
            is_with_host: false,
            movable: Vec::new(),
            here: Vec::new(),
            addresses: Vec::new(),
            peers_on_links: Vec::new(),
            left_to_others: LeftToOtherTargets::default(),
            processes: None,
            program: ProgramSockets::default(),
            spared_neighbours: Vec::new(),
            has_companion: false,
            support: KernelSupport::FULL,
            holder: None,
            delay_line: DelayLine::default(),
        }
    }
}

impl NetnsFacts {
    /// Whether the peers' own sockets receive the packets sent to them. On a host with a bridge, the bridge rules
    /// handle those frames first.
    pub(crate) fn has_sockets(&self) -> bool {
        !self.here.is_empty() && self.ports.is_empty()
    }

    /// Whether the namespace has a bridge port, or has IP forwarding turned on.
    pub(crate) fn bridges_or_forwards(&self) -> bool {
        !self.ports.is_empty() || self.forwards
    }

    /// Whether the namespace routes or bridges between devices. Containers inherit IP forwarding from their host, but
    /// most have only one device.
    pub(crate) fn joins_devices(&self) -> bool {
        self.ports.len() > 1 || (self.forwards && self.devices.len() + self.unnamed.len() > 1)
    }

    /// Whether the peers' traffic can pass through the namespace. That takes two devices, and peers on other hosts.
    pub(crate) fn passes_traffic(&self) -> bool {
        self.joins_devices() && self.here.is_empty()
    }

    /// Whether the namespace may NAT the traffic of other hosts.
    pub(crate) fn is_nat_router(&self) -> bool {
        self.translates && (self.forwards || !self.ports.is_empty())
    }

    /// Whether connections that are redirected to a local proxy stay unaffected. If the peer is local, a redirect
    /// only leads to another of its ports.
    pub(crate) fn spares_proxy(&self) -> bool {
        self.redirects && self.here.is_empty()
    }
}

/// How the peers of a `dead-host` fault take part in routing.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Routing {
    /// This host is a peer, and routes or bridges traffic.
    pub is_dead_router: bool,
    /// The peers that are next hops of this host's routes.
    pub gateways: Vec<Gateway>,
}

/// The next hop of a route.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Gateway {
    /// Its IP address.
    pub address: IpAddr,
    /// `None` if it did not answer, or the link is not Ethernet.
    pub mac: Option<[u8; 6]>,
}

/// How bridged frames can be rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BridgeReject {
    /// In the bridge itself (`CONFIG_NFT_BRIDGE_REJECT`).
    Bridge,
    /// At the bridge ports that exist when the fault is injected (`CONFIG_NFT_REJECT_NETDEV`, Linux 5.12).
    Ports,
    /// The kernel supports neither.
    Missing,
}
