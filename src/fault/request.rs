//! What somebody asks for: the same value from the command line, a scenario, a session and the library.

use ipnet::IpNet;
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize};

use super::kind::{Connections, Direction, Kind, OpenConnections, Proto};
use super::partition::Split;
use super::peer::{Host, PeerSpec, Ports};
use super::spec::{Lifetime, Name};

/// A fault to be made in one or more network namespaces.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub struct FaultRequest {
    /// What happens.
    pub kind: Kind,
    /// To whom.
    pub peers: Vec<PeerSpec>,
    /// Of a process: the ports of others that it connects to itself. `None`: its own ports, since the members of a cluster
    /// listen on the same ones.
    #[serde(default)]
    pub connects_to: Option<Vec<Ports>>,
    /// Only traffic with these other ends; empty: with everybody.
    #[serde(default, deserialize_with = "prefixes")]
    pub with: Vec<IpNet>,
    /// Which way.
    #[serde(default)]
    pub direction: Direction,
    /// Which protocols.
    #[serde(default)]
    pub proto: Proto,
    /// Which TCP connections.
    #[serde(default)]
    pub connections: Connections,
    /// `None`: a name made of the kind and the peers.
    #[serde(default)]
    pub name: Option<Name>,
    /// How long it lasts.
    #[serde(rename = "for", default = "held")]
    pub lifetime: Lifetime,
    /// Whether faults make room that have this name, or are about some of the same packets.
    #[serde(default)]
    pub replace: bool,
    /// Whether it may cut the connection that the caller works by.
    #[serde(default)]
    pub allow_lockout: bool,
    /// Whether it may be injected in a container that uses the host's network. Not serialized, because older peers of
    /// protocol 5 reject unknown fields here.
    #[serde(default, skip_serializing)]
    pub allow_host_network: bool,
}

/// Permissions for what playdead refuses by default.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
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

fn prefixes<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<IpNet>, D::Error> {
    let texts = Vec::<String>::deserialize(deserializer)?;
    texts.iter().map(|text| parse_prefix(text)).collect::<Result<_, _>>().map_err(D::Error::custom)
}

/// An address or a prefix.
///
/// # Errors
/// When it is something else, or has a port.
pub fn parse_prefix(text: &str) -> Result<IpNet, String> {
    match text.parse::<PeerSpec>()? {
        PeerSpec { host: Host::Net(net), ports: None, .. } => Ok(net),
        _ => Err(format!("{text}: --with takes an address or a prefix, without a port")),
    }
}

impl FaultRequest {
    /// All traffic of the peers, until healed.
    pub fn new(kind: Kind, peers: Vec<PeerSpec>) -> Self {
        Self {
            kind,
            peers,
            connects_to: None,
            with: Vec::new(),
            direction: Direction::Both,
            proto: Proto::All,
            connections: Connections::All,
            name: None,
            lifetime: Lifetime::Open,
            replace: false,
            allow_lockout: false,
            allow_host_network: false,
        }
    }

    pub(crate) fn overrides(&self) -> Overrides {
        let Self { replace, allow_lockout, allow_host_network, .. } = *self;
        Overrides { replace, allow_lockout, allow_host_network }
    }

    /// Checks what can be said before any name is looked up.
    ///
    /// # Errors
    /// No peer, a peer without the port that the kind needs, or `with` of another address family.
    pub fn check(&self) -> Result<(), String> {
        if self.peers.is_empty() {
            return Err("name at least one peer".into());
        }
        self.lifetime.check()?;
        if matches!(self.kind, Kind::Lossy(loss) if !(1..=10_000).contains(&loss.per_myriad)) {
            return Err("lossy needs a percentage from 0.01 to 100".into());
        }
        if self.kind.needs_port()
            && let Some(peer) = self.peers.iter().find(|peer| peer.ports.is_none() && !peer.finds_ports())
        {
            let (text, verb) = (&peer.text, self.kind.verb());
            let with_port = if text.contains(':') { format!("[{text}]:PORT") } else { format!("{text}:PORT") };
            return Err(format!("{text}: {verb} happens to a process: name its port, {with_port}"));
        }
        let is_of_tcp = matches!(
            self.kind,
            Kind::Rebooted | Kind::DeadProcess(OpenConnections::Reset) | Kind::HungProcess(Some(_))
        );
        if self.proto == Proto::Udp && is_of_tcp {
            return Err(format!("{} is about TCP connections, and UDP has none", self.kind));
        }
        if self.connects_to.is_some() && !self.kind.needs_port() {
            return Err(format!("--connects-to is about a process, and {} happens to a machine", self.kind.verb()));
        }
        if self.connections != Connections::All {
            let has_none = matches!(self.kind, Kind::Hush | Kind::Lossy(_) | Kind::Rebooted);
            if has_none || self.proto == Proto::Udp {
                let what = if has_none { self.kind.verb() } else { "UDP" };
                return Err(format!("--connections chooses TCP connections, which {what} does not"));
            }
        }
        for peer in &self.peers {
            let Host::Net(net) = peer.host else { continue };
            if !self.with.is_empty() && !self.with.iter().any(|with| same_family(net, *with)) {
                let (text, family) = (&peer.text, if matches!(net, IpNet::V4(_)) { "IPv4" } else { "IPv6" });
                return Err(format!(
                    "{text}: --with names no {family} address, so nothing could happen between them: add one to --with"
                ));
            }
        }
        Ok(())
    }

    /// Whether the peers are asked of a live cluster, and so are known only when the fault is made.
    pub fn is_live(&self) -> bool {
        self.peers.iter().any(|peer| matches!(peer.host, Host::Etcd { .. }))
    }
}

/// Whether both are IPv4 or both IPv6.
pub fn same_family(one: IpNet, other: IpNet) -> bool {
    one.max_prefix_len() == other.max_prefix_len()
}

/// A partition of the nodes of a cluster.
#[derive(Debug, Clone, PartialEq)]
pub struct PartitionRequest {
    /// Who is on which side.
    pub sides: Sides,
    /// The same seed chooses the same members.
    pub seed: u64,
    /// The earlier group hears nothing of the later ones, but what it says still arrives.
    pub one_way: bool,
    /// `None`: a name made of the groups.
    pub name: Option<Name>,
    /// How long it lasts.
    pub lifetime: Lifetime,
    /// Which refusals are turned off.
    pub overrides: Overrides,
}

impl PartitionRequest {
    /// A two-way partition into these groups that lasts as long as this process.
    pub(crate) fn of_groups(groups: Vec<Vec<String>>) -> Self {
        let (sides, overrides) = (Sides::Groups(groups), Overrides::default());
        Self { sides, seed: 0, one_way: false, name: None, lifetime: Lifetime::Held, overrides }
    }
}

/// How the nodes are split.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Sides {
    /// Into these groups of names.
    Groups(Vec<Vec<String>>),
    /// This member from the others: a name, `leader` or `a-follower`.
    Isolate(String),
    /// As drawn by the seed.
    Split(Split),
}
