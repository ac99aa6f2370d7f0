//! Fault and partition requests, shared by the command line, scenarios, sessions and the library.

use std::collections::BTreeSet;
use std::sync::Arc;

use ipnet::IpNet;
use serde::de::{DeserializeOwned, Error, IntoDeserializer};
use serde::{Deserialize, Deserializer, Serialize};

use super::kind::{Connections, Direction, Kind, Proto};
use super::netns::other_targets::LeftToOtherTargets;
use super::partition::Split;
use super::peer::{Host, PeerSpec, Ports, deserialize_peers, parse_peers, parse_peers_or};
use super::scope::ProgramScope;
use super::spec::{Lifetime, Name};
use super::text::list::{deserialize_list, parse_list};

/// A fault as the user has asked for it. A session's `inject` request has these fields too.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
#[expect(clippy::struct_excessive_bools, reason = "each is an option")]
pub struct FaultRequest {
    /// The failure to simulate.
    #[serde(deserialize_with = "any_case")]
    pub kind: Kind,
    /// The peers that appear to fail. Empty means the target itself. Clones of a request share this list, because it
    /// can be long.
    #[serde(deserialize_with = "shared_peers")]
    pub peers: Arc<Vec<PeerSpec>>,
    /// For process faults, the destination ports of the process's outgoing connections. Defaults to its listening
    /// ports, because cluster members listen on the same ones.
    #[serde(default, deserialize_with = "optional_ports")]
    pub connects_to: Option<Vec<Ports>>,
    /// Limits the fault to traffic between the peers and these hosts, which have no ports. Empty means no limit.
    #[serde(default, deserialize_with = "hosts")]
    pub with: Vec<PeerSpec>,
    /// Spares traffic that has one of these addresses (and ports) at either end.
    #[serde(default, deserialize_with = "deserialize_peers")]
    pub except: Vec<PeerSpec>,
    /// The affected direction.
    #[serde(default, deserialize_with = "any_case")]
    pub direction: Direction,
    /// The affected protocols.
    #[serde(default, deserialize_with = "any_case")]
    pub proto: Proto,
    /// The affected TCP connections.
    #[serde(default, deserialize_with = "any_case")]
    pub connections: Connections,
    /// Limits the fault to one program.
    pub scope: Option<ProgramScope>,
    /// Defaults to a name derived from the kind and the peers.
    pub name: Option<Name>,
    /// When the fault ends.
    #[serde(rename = "for", default = "held")]
    pub lifetime: Lifetime,
    /// Whether to replace faults that have the same name or overlap.
    #[serde(default)]
    pub replace: bool,
    /// Whether to replace the fault of the same name, but none that only overlaps.
    #[serde(default)]
    pub replace_by_name: bool,
    /// Whether a derived name gets a suffix if any active fault has it, instead of restarting that fault.
    #[serde(default)]
    pub separate: bool,
    /// Whether the fault may cut the caller's SSH connection.
    #[serde(default)]
    pub allow_lockout: bool,
    /// Whether it may be injected in a container that uses the host's network.
    #[serde(default)]
    pub allow_host_network: bool,
}

/// A request whose roles and nodes have been resolved, with what their addresses alone would not show.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct ResolvedRequest {
    /// Its nodes have their addresses. Each target looks up the remaining names.
    pub(crate) request: FaultRequest,
    /// The nodes among the peers that stand for the devices with their addresses.
    pub(crate) machines: BTreeSet<String>,
    /// Whether the peers' ports stand for their processes, although the kind is about hosts or links.
    pub(crate) names_processes: bool,
    /// What a remote host leaves to the fault's other hosts.
    pub(crate) left_to_others: LeftToOtherTargets,
}

impl ResolvedRequest {
    /// For a request that names no node, or whose nodes the caller adds.
    pub(crate) fn without_nodes(request: FaultRequest) -> Self {
        let left_to_others = LeftToOtherTargets::default();
        Self { request, machines: BTreeSet::new(), names_processes: false, left_to_others }
    }
}

/// Permissions for what playdead refuses by default.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub struct Overrides {
    /// Replace faults that have the same name or overlap.
    pub replace: bool,
    /// Allow cutting the caller's SSH connection.
    pub allow_lockout: bool,
    /// Allow a container that uses the host's network.
    pub allow_host_network: bool,
}

fn held() -> Lifetime {
    Lifetime::Held
}

fn any_case<'de, D: Deserializer<'de>, T: DeserializeOwned>(deserializer: D) -> Result<T, D::Error> {
    T::deserialize(String::deserialize(deserializer)?.to_ascii_lowercase().into_deserializer())
}

fn shared_peers<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Arc<Vec<PeerSpec>>, D::Error> {
    deserialize_peers(deserializer).map(Arc::new)
}

fn hosts<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<PeerSpec>, D::Error> {
    only_hosts(deserialize_peers(deserializer)?).map_err(D::Error::custom)
}

fn optional_ports<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Vec<Ports>>, D::Error> {
    struct PortList(Vec<Ports>);
    impl<'de> Deserialize<'de> for PortList {
        fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
            deserialize_list(deserializer, parse_list).map(Self)
        }
    }
    Ok(Option::<PortList>::deserialize(deserializer)?.map(|list| list.0))
}

/// Parses a comma-separated list of addresses, CIDR prefixes and names.
///
/// # Errors
/// Fails if an entry is none of these, or includes a port.
pub fn parse_hosts(text: &str) -> Result<Vec<PeerSpec>, String> {
    only_hosts(parse_peers(text)?)
}

fn only_hosts(peers: Vec<PeerSpec>) -> Result<Vec<PeerSpec>, String> {
    let host = |peer| match peer {
        PeerSpec { host: Host::Net(_) | Host::Name(_) | Host::Node { .. }, ports: None, .. } => Ok(peer),
        PeerSpec { text, .. } => Err(format!("{text}: --with takes an address, prefix or name, without a port")),
    };
    peers.into_iter().map(host).collect()
}

/// Parses a comma-separated list of fault names and peers for `heal`. Peers are returned in canonical form.
///
/// # Errors
/// Fails if an entry is neither.
pub fn parse_names_or_peers(text: &str) -> Result<Vec<String>, String> {
    let canonical = |peer: PeerSpec| peer.canonical();
    parse_peers_or(text, canonical, |entry| entry.parse::<Name>().ok().map(|name| name.to_string()))
}

impl FaultRequest {
    /// The error if the fault has neither a peer nor a target that can fail itself.
    pub(crate) const NO_PEER: &str = "at least one peer is required; to make the target itself fail, use \
         --container NAME, --pod, --pid, --netns or --node";

    /// Creates a request that affects all traffic of the peers until it is healed.
    pub fn new(kind: Kind, peers: Vec<PeerSpec>) -> Self {
        Self {
            kind,
            peers: peers.into(),
            connects_to: None,
            with: Vec::new(),
            except: Vec::new(),
            direction: Direction::Both,
            proto: Proto::All,
            connections: Connections::All,
            scope: None,
            name: None,
            lifetime: Lifetime::Open,
            replace: false,
            replace_by_name: false,
            separate: false,
            allow_lockout: false,
            allow_host_network: false,
        }
    }

    /// Completes the peers of a process fault with [`PeerSpec::with_default_port`].
    #[must_use]
    pub fn with_default_ports(mut self) -> Self {
        if self.kind.needs_port() && self.peers.iter().any(|peer| peer.ports.is_none()) {
            self.peers = Arc::new(self.peers.iter().cloned().map(PeerSpec::with_default_port).collect());
        }
        self
    }

    /// Whether the target itself is among the peers.
    pub(crate) fn is_about_target(&self) -> bool {
        self.peers.is_empty() || self.peers.iter().any(|peer| peer.host == Host::Itself)
    }

    /// Whether a packet between two targets could be affected twice. A scope selects other packets in each target.
    pub(crate) fn is_divided_between_targets(&self) -> bool {
        self.kind.is_slow_or_lossy() && self.scope.is_none()
    }

    /// The peers, followed by `with` and the exceptions.
    pub(crate) fn peers_and_filters(&self) -> impl Iterator<Item = &PeerSpec> {
        self.peers.iter().chain(&self.with).chain(&self.except)
    }

    /// The peers, with [`Host::Itself`] if there are none.
    pub(crate) fn peers_or_target(&self) -> Vec<PeerSpec> {
        if self.peers.is_empty() { vec![PeerSpec::itself()] } else { self.peers.to_vec() }
    }

    pub(crate) fn overrides(&self) -> Overrides {
        let Self { replace, allow_lockout, allow_host_network, .. } = *self;
        Overrides { replace, allow_lockout, allow_host_network }
    }

    /// Validates the request without resolving names.
    ///
    /// # Errors
    /// Fails if a required port is missing, a value is out of range, an option does not apply to the kind,
    /// or `with` has no address in a peer's family.
    pub fn check(&self) -> Result<(), String> {
        self.check_with_nodes(|_| false)
    }

    /// Like [`check`](Self::check), but a name needs no port if `has_ports` reports that its node provides them.
    pub(crate) fn check_with_nodes(&self, has_ports: impl Fn(&str) -> bool) -> Result<(), String> {
        let lacks_port =
            |peer: &&PeerSpec| peer.ports.is_none() && !peer.finds_ports() && !peer.name().is_some_and(&has_ports);
        self.lifetime.check()?;
        self.kind.check()?;
        if self.kind.needs_holder() && self.lifetime == Lifetime::Open {
            return Err(format!("{} lasts only as long as the process that holds it", self.kind.verb()));
        }
        if self.kind.needs_port()
            && let Some(peer) = self.peers.iter().find(lacks_port)
        {
            return Err(format!("{} needs a port, e.g. {}", self.kind.verb(), peer.text_with_port("PORT")));
        }
        if self.proto == Proto::Udp && self.kind.properties().is_tcp_only {
            return Err(format!("{} applies only to TCP; remove --proto udp", self.kind));
        }
        if self.connects_to.is_some() && !self.kind.needs_port() {
            return Err(format!("--connects-to applies only to process faults, not to {}", self.kind.verb()));
        }
        if self.connects_to.is_some() && self.peers_or_target().iter().all(PeerSpec::is_every_host) {
            return Err("--connects-to does not apply to a /0 peer; add those ports as peers instead".into());
        }
        if let Some(PeerSpec { text, .. }) = self.except.iter().find(|exception| exception.finds_ports()) {
            return Err(format!("{text}: --except takes an address, prefix or name, with an optional port"));
        }
        if self.connections != Connections::All {
            let ignores_connections = !self.kind.properties().supports_connections;
            if ignores_connections || self.proto == Proto::Udp {
                let what = if ignores_connections { self.kind.verb() } else { "UDP" };
                return Err(format!("--connections cannot be used with {what}"));
            }
        }
        let with: Option<Vec<_>> = self.with.iter().map(PeerSpec::net).collect();
        with.map_or(Ok(()), |with| self.check_families(&with))
    }

    /// Rejects a peer address for whose family the resolved `with` has no address.
    pub(crate) fn check_families(&self, with: &[IpNet]) -> Result<(), String> {
        if with.is_empty() {
            return Ok(());
        }
        for peer in self.peers.iter() {
            let Some(net) = peer.net() else { continue };
            if !with.iter().any(|with| same_family(net, *with)) {
                let text = &peer.text;
                let family = if matches!(net, IpNet::V4(_)) { "IPv4" } else { "IPv6" };
                return Err(format!("peer {text} is {family}, but --with has no {family} address; add one"));
            }
        }
        Ok(())
    }

    /// Whether the peers are queried from a live cluster, and so are unknown until injection.
    pub fn is_live(&self) -> bool {
        self.peers.iter().any(|peer| matches!(peer.host, Host::Etcd { .. }))
    }
}

/// Whether both are IPv4 or both IPv6.
pub fn same_family(one: IpNet, other: IpNet) -> bool {
    one.max_prefix_len() == other.max_prefix_len()
}

/// A partition of the nodes of a cluster.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub struct PartitionRequest {
    /// How nodes are assigned to groups.
    pub sides: Sides,
    /// Seed for the random choice of members.
    pub seed: u64,
    /// Whether to block only packets from later groups to earlier ones.
    pub one_way: bool,
    /// Defaults to a name derived from the groups.
    pub name: Option<Name>,
    /// When the partition ends.
    pub lifetime: Lifetime,
    /// The safety checks to skip.
    pub overrides: Overrides,
    /// See [`FaultRequest::separate`].
    pub separate: bool,
}

impl PartitionRequest {
    /// A two-way partition into these groups that lasts as long as this process.
    pub(crate) fn of_groups(groups: Vec<Vec<String>>) -> Self {
        Self {
            sides: Sides::Groups(groups),
            seed: 0,
            one_way: false,
            name: None,
            lifetime: Lifetime::Held,
            overrides: Overrides::default(),
            separate: false,
        }
    }
}

/// How the nodes are split.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Sides {
    /// Explicit groups of node names.
    Groups(Vec<Vec<String>>),
    /// Members are isolated from the rest, and stay connected to each other: nodes or roles, separated by commas.
    Isolate(String),
    /// A random split, determined by the seed.
    Split(Split),
}

impl Sides {
    /// The nodes, services and roles that are named.
    pub(crate) fn names(&self) -> Vec<String> {
        match self {
            Self::Groups(groups) => groups.concat(),
            Self::Isolate(names) => names.split(',').map(str::to_owned).collect(),
            Self::Split(_) => Vec::new(),
        }
    }
}
