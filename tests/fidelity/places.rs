//! Where the peer sits, where the rules are written, and the namespaces of one run.

use std::net::{IpAddr, SocketAddr, TcpStream};

use playdead::linux::netns::NetNs;
use serde::{Deserialize, Serialize};
use testkit::net::{At, Segment, ip};
use testkit::tcp;

use crate::bystanders::Bystanders;
use crate::failures::Failure;
use crate::holder::Holder;
use crate::peer::{Process, Role};
use crate::probes::Probe;
use crate::scoped::Clients;

/// Where the peer sits, seen from the client.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(crate) enum Location {
    Segment,
    Routed,
    /// Behind a router that gives it another address.
    Translated,
    Loopback,
}

impl Location {
    pub(crate) const ALL: [Self; 4] = [Self::Segment, Self::Routed, Self::Translated, Self::Loopback];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Segment => "segment",
            Self::Routed => "routed",
            Self::Translated => "translated",
            Self::Loopback => "loopback",
        }
    }

    /// Where rules can be written between the two, the ends included.
    pub(crate) fn vantages(self) -> &'static [Vantage] {
        match self {
            Self::Segment => &[Vantage::Client, Vantage::Peer, Vantage::Bridge],
            Self::Routed => &[Vantage::Client, Vantage::Peer, Vantage::Router, Vantage::Bridge],
            Self::Translated => &[Vantage::Client, Vantage::Peer, Vantage::Router],
            Self::Loopback => &[Vantage::Client],
        }
    }

    /// Whether there is a router between them.
    pub(crate) fn has_router(self) -> bool {
        matches!(self, Self::Routed | Self::Translated)
    }

    /// The peer's address, as it is known there.
    pub(crate) fn address_at(self, vantage: Vantage, family: Family) -> IpAddr {
        match self {
            Self::Translated if vantage != Vantage::Client => Self::Routed.address(family),
            _ => self.address(family),
        }
    }

    /// The client's address on its link.
    pub(crate) fn client_address(self, family: Family) -> IpAddr {
        let subnet = if self.has_router() { 98 } else { 99 };
        let address = if family == Family::V4 { format!("10.{subnet}.0.1") } else { format!("fd{subnet}::1") };
        address.parse().unwrap()
    }

    /// The peer's address, as the client knows it.
    pub(crate) fn address(self, family: Family) -> IpAddr {
        let address = match (self, family) {
            (Self::Translated, Family::V4) => "10.97.0.2",
            (Self::Translated, Family::V6) => "fd97::2",
            (Self::Loopback, Family::V4) => "127.0.0.1",
            (Self::Loopback, Family::V6) => "::1",
            (_, Family::V4) => "10.99.0.2",
            (_, Family::V6) => "fd99::2",
        };
        address.parse().unwrap()
    }

    /// A port of the peer in both families.
    pub(crate) fn targets(self, port: u16) -> [SocketAddr; 2] {
        Family::ALL.map(|family| SocketAddr::new(self.address(family), port))
    }
}

/// Where rules are written.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Vantage {
    Client,
    Peer,
    Router,
    Bridge,
}

impl Vantage {
    pub(crate) const ALL: [Self; 4] = [Self::Client, Self::Peer, Self::Router, Self::Bridge];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Client => "client",
            Self::Peer => "peer",
            Self::Router => "router",
            Self::Bridge => "bridge",
        }
    }

    pub(crate) fn at(self) -> At {
        match self {
            Self::Client => At::Client,
            Self::Peer => At::Peer,
            Self::Router => At::Router,
            Self::Bridge => At::Switch,
        }
    }
}

/// The family of the peer's address.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(crate) enum Family {
    V4,
    V6,
}

impl Family {
    pub(crate) const ALL: [Self; 2] = [Self::V4, Self::V6];

    pub(crate) fn of(address: IpAddr) -> Self {
        if address.is_ipv4() { Self::V4 } else { Self::V6 }
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::V4 => "v4",
            Self::V6 => "v6",
        }
    }
}

/// The router is one that tracks connections, as one with a firewall or with translation does.
fn track_connections(segment: &Segment) {
    segment.nft(
        At::Router,
        "table inet tracks { chain pass { type filter hook forward priority 0; ct state established accept\n}\n}",
    );
}

/// The router gives the peer another address, whoever speaks first.
fn translate(segment: &Segment) {
    segment.nft(
        At::Router,
        "table inet translates {
         chain to { type nat hook prerouting priority dstnat; ip daddr 10.97.0.2 dnat ip to 10.99.0.2; \
         ip6 daddr fd97::2 dnat ip6 to fd99::2; }
         chain from { type nat hook postrouting priority srcnat; oifname eth1 ip saddr 10.99.0.2 snat ip to 10.97.0.2; \
         oifname eth1 ip6 saddr fd99::2 snat ip6 to fd97::2; }
         }",
    );
}

/// The namespaces of one run, and the peer's processes.
pub(crate) struct Rig {
    /// Only in a scoped row. Declared first, so that it is dropped while the namespaces exist.
    pub(crate) clients: Option<Clients>,
    pub(crate) segment: Segment,
    pub(crate) location: Location,
    pub(crate) server: Option<Process>,
    pub(crate) etcd: Option<Process>,
    pub(crate) bystanders: Option<Bystanders>,
    /// Connections that stand until the end.
    pub(crate) kept: Vec<TcpStream>,
    /// Only in a simulated run.
    pub(crate) holder: Option<Holder>,
}

impl Rig {
    /// A client that gives a connect up after one repeated SYN (3 s), and a peer that serves.
    pub(crate) fn new(failure: &Failure, location: Location) -> Self {
        let segment = if failure.has_client_switch {
            Segment::routed_with_client_switch()
        } else {
            Segment::of(location.has_router())
        };
        if location.has_router() {
            track_connections(&segment);
        }
        if location == Location::Translated {
            translate(&segment);
        }
        segment.syn_retries(1);
        let mut rig = Self {
            clients: None,
            segment,
            location,
            server: None,
            etcd: None,
            bystanders: None,
            kept: Vec::new(),
            holder: None,
        };
        rig.start(failure.needs_etcd());
        rig.bystanders = failure.host.map(|_| Bystanders::start(&rig));
        if failure.is_scoped {
            rig.clients = Some(Clients::start(&rig));
        }
        rig
    }

    /// Starts the peer's processes.
    pub(crate) fn start(&mut self, with_etcd: bool) {
        let ns = self.segment.name(self.peer_at());
        self.server = Some(Process::start(&ns, Role::Server));
        if with_etcd {
            let ports = Probe::ALL.iter().filter(|probe| probe.needs_etcd()).map(|probe| probe.port());
            let urls = ports.flat_map(|port| self.targets(port)).map(|target| format!("http://{target}"));
            self.etcd = Some(Process::etcd(&ns, &urls.collect::<Vec<_>>()));
        }
    }

    /// Replaces the peer's namespace and restarts its processes.
    pub(crate) fn reboot(&mut self) {
        let (server, etcd) = (self.server.take(), self.etcd.take());
        let bystander = self.bystanders.as_mut().and_then(|bystanders| bystanders.on_peer.take());
        let (with_etcd, with_bystander) = (etcd.is_some(), bystander.is_some());
        self.segment.reboot_machine(|| drop((server, etcd, bystander)));
        self.start(with_etcd);
        if with_bystander {
            let restarted = Bystanders::start_on_peer(self);
            self.bystanders.as_mut().unwrap().on_peer = Some(restarted);
        }
    }

    /// Where the peer's process runs.
    pub(crate) fn peer_at(&self) -> At {
        if self.location == Location::Loopback { At::Client } else { At::Peer }
    }

    pub(crate) fn peer(&self) -> NetNs {
        self.segment.netns(self.peer_at())
    }

    /// A port of the peer by both families.
    pub(crate) fn targets(&self, port: u16) -> [SocketAddr; 2] {
        self.location.targets(port)
    }

    pub(crate) fn processes(&self) -> impl Iterator<Item = &Process> {
        self.server.iter().chain(&self.etcd)
    }

    /// A process that is killed before it accepted a connection resets it instead of closing it, and data that is not
    /// acknowledged is sent again.
    pub(crate) fn wait_until_quiet(&self) {
        let ns = self.peer();
        tcp::wait_until_accepted(&ns);
        for ns in [self.segment.client(), ns] {
            tcp::wait_until_acknowledged(&ns);
        }
    }

    /// Lays the peer's cable again at the switch.
    pub(crate) fn plug_in_again(&self) {
        ip(&["-n", &self.segment.name(At::Switch), "link", "set", "p", "master", "br0"]);
    }
}
