//! What rules have to know of the place they are written in.

use std::net::IpAddr;

use ipnet::IpNet;

use super::delay_line::DelayLine;
use super::device::Device;
use super::socket_owner::SocketOwner;
use super::support::{Holder, KernelSupport};

/// The facts about a namespace that rules are compiled for. They name interfaces and what the kernel can do;
/// nothing in them decides who is affected.
#[derive(Debug, Clone, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts about a namespace, not a state machine")]
pub struct NetnsFacts {
    /// Devices by which packets of this host leave: Ethernet, not loopback, and no part of a bridge, bond or team.
    pub devices: Vec<Device>,
    /// The same, but with names that nft cannot write: they are judged in the IP stack only.
    pub unnamed: Vec<Device>,
    /// The index of the loopback device.
    pub loopback: u32,
    /// Whether that is set up. A namespace is made without.
    pub loopback_is_up: bool,
    /// Devices that are ports of a bridge.
    pub ports: Vec<Device>,
    /// Whether addresses are translated here (a chain of type `nat` is there).
    pub translates: bool,
    /// Whether a NAT rule redirects connections to this host, as for a sidecar proxy.
    pub redirects: bool,
    /// Whether IP forwarding is on.
    pub forwards: bool,
    /// The traffic that is routed through the peers.
    pub routing: Routing,
    /// How a frame on its way through a bridge can be refused here.
    pub bridge_reject: BridgeReject,
    /// Whether rules may write into packets (`ip daddr set`): current kernels allow it in namespaces of the first user
    /// namespace only.
    pub rewrites: bool,
    /// How many routers are between this host and peers in whose name it may send: what they send arrives here with a
    /// time to live that is smaller by so many. Peers at this host are left out.
    pub hops: Vec<(IpNet, u8)>,
    /// How many more connections the kernel takes for a process that does not accept them, where nobody says.
    pub accept_queue: u32,
    /// How many ICMPv6 errors a second the kernel sends to one host.
    pub icmp6_errors: u64,
    /// The devices of this host that have a peer's address.
    pub devices_of_peers: Vec<String>,
    /// The peers that are addresses of this host.
    pub here: Vec<IpNet>,
    /// Identifies the sockets of the peers' local processes.
    pub processes: Option<SocketOwner>,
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

/// A host without devices, bridges and translation; its loopback device is the first, as the kernel makes it.
impl Default for NetnsFacts {
    fn default() -> Self {
        Self {
            devices: Vec::new(),
            unnamed: Vec::new(),
            loopback: 1,
            loopback_is_up: true,
            ports: Vec::new(),
            translates: false,
            redirects: false,
            forwards: false,
            routing: Routing::default(),
            bridge_reject: BridgeReject::Missing,
            rewrites: true,
            hops: Vec::new(),
            accept_queue: 1,
            icmp6_errors: 4,
            devices_of_peers: Vec::new(),
            here: Vec::new(),
            processes: None,
            spared_neighbours: Vec::new(),
            has_companion: false,
            support: KernelSupport::FULL,
            holder: None,
            delay_line: DelayLine::default(),
        }
    }
}

impl NetnsFacts {
    /// Whether the peers' own sockets hear what is sent to them. Frames for a host with a bridge are judged before.
    pub(crate) fn has_sockets(&self) -> bool {
        !self.here.is_empty() && self.ports.is_empty()
    }

    /// Whether the namespace routes or bridges between devices. Containers inherit IP forwarding from their host, but
    /// most have only one device.
    pub(crate) fn joins_devices(&self) -> bool {
        self.ports.len() > 1 || (self.forwards && self.devices.len() + self.unnamed.len() > 1)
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

/// How a frame on its way through a bridge can be refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BridgeReject {
    /// In the bridge itself (`CONFIG_NFT_BRIDGE_REJECT`).
    Bridge,
    /// At the bridge's ports that exist when the fault is armed (`CONFIG_NFT_REJECT_NETDEV`, Linux 5.12).
    Ports,
    /// Not at all.
    Missing,
}
