//! Peers, before and after name resolution.

mod go_dsn;
mod index;
mod json;
mod libpq;
mod parameters;
mod parse;
mod plain;
mod scheme;
mod url;

use std::collections::{BTreeSet, HashMap};
use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::str::FromStr;

use ipnet::IpNet;
use serde::{Deserialize, Serialize};
use serde_with::{DeserializeFromStr, SerializeDisplay};

use crate::fault::text::list::joined;
use crate::id::ProcessId;

pub(super) use index::Endpoints;
pub(crate) use index::PeerIndex;
pub(crate) use json::deserialize_peers;
pub(crate) use parse::parse_endpoint;
pub use parse::parse_peers;
pub(super) use parse::parse_peers_or;

/// Ports from the first to the last, both included.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, SerializeDisplay, DeserializeFromStr)]
pub struct Ports {
    /// First port.
    pub first: u16,
    /// Last port.
    pub last: u16,
}

impl Ports {
    /// The default of `net.ipv4.ip_local_port_range`.
    pub(crate) const EPHEMERAL: Self = Self { first: 32768, last: 60999 };

    pub(crate) fn single(port: u16) -> Self {
        Self { first: port, last: port }
    }

    /// Whether the range contains the port.
    pub fn contains(self, port: u16) -> bool {
        (self.first..=self.last).contains(&port)
    }

    /// Whether the ranges overlap.
    pub fn meets(self, other: Self) -> bool {
        self.first <= other.last && other.first <= self.last
    }
}

impl fmt::Display for Ports {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.first == self.last { self.first.fmt(f) } else { write!(f, "{}-{}", self.first, self.last) }
    }
}

impl FromStr for Ports {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let port = |text: &str| match text.parse::<u16>() {
            Ok(port) if port > 0 && text.bytes().all(|byte| byte.is_ascii_digit()) => Ok(port),
            _ => Err(format!("invalid port {text:?}; expected a number from 1 to 65535")),
        };
        let (first, last) = text.split_once('-').unwrap_or((text, text));
        let ports = Self { first: port(first)?, last: port(last)? };
        if ports.first > ports.last {
            return Err(format!("port range {text} is reversed; use {}-{}", ports.last, ports.first));
        }
        Ok(ports)
    }
}

/// The part of a peer before its port.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Host {
    /// An address or a prefix.
    Net(IpNet),
    /// A name that has to be resolved in the target namespace.
    Name(String),
    /// A name whose addresses are already known, so it is not resolved in the target namespace.
    Node {
        /// The name as the user wrote it.
        name: String,
        /// All of its addresses.
        addresses: Vec<IpAddr>,
    },
    /// The target in which the fault is injected, written as `:PORT` or by giving no peer.
    Itself,
    /// A process in the target namespace, with all ports that it serves.
    Process(ProcessId),
    /// A service or scope of systemd, like `etcd.service`, with all ports that its processes serve.
    Unit(String),
    /// Members of a live etcd cluster.
    Etcd {
        /// The `HOST:PORT` to query for the member list.
        endpoint: String,
        /// The selected members.
        which: Members,
    },
}

/// A selection of a cluster's members.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Members {
    /// All members.
    All,
    /// The leader.
    Leader,
    /// All but the leader.
    Followers,
    /// All but the member that is queried.
    Others,
}

/// A peer before name resolution.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerSpec {
    /// The peer as the user wrote it. A URL is reduced to `HOST:PORT`, or to `SCHEME://HOST` for HTTP without a port.
    pub text: String,
    /// The host.
    pub host: Host,
    /// Its ports; `None` for the whole machine.
    pub ports: Option<Ports>,
}

impl PeerSpec {
    /// The target of the fault, with all of its ports.
    pub(crate) fn itself() -> Self {
        Self { text: "itself".into(), host: Host::Itself, ports: None }
    }

    /// A host or node, with or without ports.
    pub(crate) fn named(name: &str, ports: Option<Ports>) -> Self {
        let text = ports.map_or_else(|| name.to_owned(), |ports| format!("{name}:{ports}"));
        Self { text, host: Host::Name(name.to_owned()), ports }
    }

    /// The name of the host or node, if it is not resolved yet.
    pub(crate) fn name(&self) -> Option<&str> {
        if let Host::Name(name) = &self.host { Some(name) } else { None }
    }

    /// `None` if the addresses depend on the namespace.
    pub(crate) fn known_addresses(&self) -> Option<Vec<ResolvedPeer>> {
        let nets = match &self.host {
            Host::Net(net) => vec![*net],
            Host::Node { addresses, .. } => addresses.iter().copied().map(IpNet::from).collect(),
            _ => return None,
        };
        Some(nets.into_iter().map(|net| ResolvedPeer { net, ports: self.ports, label: None }).collect())
    }

    /// The address or prefix, if the peer was written as one.
    pub(crate) fn net(&self) -> Option<IpNet> {
        if let Host::Net(net) = self.host { Some(net) } else { None }
    }

    /// Returns a text that is the same for all spellings of the peer.
    pub fn canonical(&self) -> String {
        match &self.host {
            Host::Net(net) => ResolvedPeer { net: *net, ports: self.ports, label: None }.to_string(),
            _ => self.plain_text().into(),
        }
    }

    /// Whether it is a /0 prefix, which selects ports on every host.
    pub fn is_every_host(&self) -> bool {
        matches!(self.host, Host::Net(net) if net.prefix_len() == 0)
    }

    /// The text without the scheme of an HTTP URL.
    fn plain_text(&self) -> &str {
        self.text.split_once("://").filter(|(scheme, _)| scheme::is_http(scheme)).map_or(&self.text, |(_, host)| host)
    }

    /// Appends a port to the text of a peer that has none.
    pub(crate) fn text_with_port(&self, port: impl fmt::Display) -> String {
        let host = self.plain_text();
        if host.contains(':') && !host.starts_with('[') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
    }

    /// Whether its ports are known once it is looked up.
    pub fn finds_ports(&self) -> bool {
        matches!(self.host, Host::Etcd { .. } | Host::Process(_) | Host::Unit(_))
            || (self.host == Host::Itself && self.ports.is_none())
    }
}

impl From<IpNet> for PeerSpec {
    fn from(net: IpNet) -> Self {
        Self { text: net.to_string(), host: Host::Net(net), ports: None }
    }
}

/// Rejects addresses that cannot identify a host. Errors quote `text`.
///
/// # Errors
///
/// IPv4 mapped into IPv6, an unspecified, multicast or broadcast address.
pub fn checked(text: &str, net: IpNet) -> Result<IpNet, String> {
    let address = net.addr();
    let mapped = matches!(address, IpAddr::V6(address) if address.to_ipv4_mapped().is_some());
    if mapped {
        return Err(format!("{text}: IPv4-mapped addresses are not supported; use the plain IPv4 address"));
    }
    if address.is_unspecified() || address.is_multicast() || address == IpAddr::from([255, 255, 255, 255]) {
        return Err(format!("{text}: {address} is not a unicast address"));
    }
    Ok(net)
}

/// Whether the prefix contains exactly one address.
pub fn is_single(net: &IpNet) -> bool {
    net.prefix_len() == net.max_prefix_len()
}

/// A resolved peer: one address or prefix.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ResolvedPeer {
    /// Its address or addresses.
    pub net: IpNet,
    /// Its ports; `None` for the whole machine.
    pub ports: Option<Ports>,
    /// What the user wrote, if that was not this address: a name, or the prefix that contains it.
    pub label: Option<String>,
}

/// The label of an address or port that the user did not name, but that belongs to a peer's process or host.
pub const IMPLIED: &str = "and with it";

impl ResolvedPeer {
    /// An address that belongs to a peer.
    pub fn implied(address: IpAddr) -> Self {
        Self { net: address.into(), ports: None, label: Some(IMPLIED.to_owned()) }
    }

    /// All ports of these addresses.
    pub(crate) fn of_net(net: IpNet) -> Self {
        Self { net, ports: None, label: None }
    }

    /// Whether the user named it, as opposed to it being implied by another peer.
    pub fn is_named(&self) -> bool {
        self.label.as_deref() != Some(IMPLIED)
    }

    /// Whether it is a /0 prefix. That selects ports on every host, so it has no route, distance or process.
    pub fn is_every_host(&self) -> bool {
        self.net.prefix_len() == 0
    }

    /// Returns the prefix that this was split from, or else a copy.
    #[must_use]
    pub fn whole(&self) -> Self {
        let prefix = self.label.as_ref().and_then(|label| label.parse().ok());
        prefix.map_or_else(|| self.clone(), |net| Self { net, ports: self.ports, label: None })
    }

    /// Whether this includes every address and port of `other`.
    pub fn covers(&self, other: &Self) -> bool {
        let ports = match (self.ports, other.ports) {
            (None, _) => true,
            (Some(_), None) => false,
            (Some(mine), Some(theirs)) => mine.first <= theirs.first && theirs.last <= mine.last,
        };
        ports && self.net.contains(&other.net)
    }

    /// Whether the two have an address and a port in common.
    pub fn meets(&self, other: &Self) -> bool {
        let ports = self.ports.zip(other.ports).is_none_or(|(mine, theirs)| mine.meets(theirs));
        ports && (self.net.contains(&other.net) || other.net.contains(&self.net))
    }

    /// Whether it includes this address and port.
    pub fn names(&self, address: IpAddr, port: u16) -> bool {
        self.net.contains(&address) && self.includes_port(port)
    }

    /// A peer without ports includes every port.
    pub(crate) fn includes_port(&self, port: u16) -> bool {
        self.ports.is_none_or(|ports| ports.contains(port))
    }
}

/// Whether a peer without ports contains the address.
pub(crate) fn has_host(peers: &[ResolvedPeer], address: IpAddr) -> bool {
    peers.iter().any(|peer| peer.ports.is_none() && peer.net.contains(&address))
}

/// Whether a peer includes this address and port.
pub(crate) fn has_endpoint(peers: &[ResolvedPeer], endpoint: SocketAddr) -> bool {
    peers.iter().any(|peer| peer.names(endpoint.ip(), endpoint.port()))
}

/// Returns the peers that the user named, with split prefixes joined again.
pub fn named(peers: &[ResolvedPeer]) -> Vec<ResolvedPeer> {
    named_iter(peers).collect()
}

pub(super) fn named_iter(peers: &[ResolvedPeer]) -> impl Iterator<Item = ResolvedPeer> {
    wholes(peers.iter().filter(|peer| peer.is_named()))
}

/// Joins the parts of each prefix, which are adjacent.
fn wholes<'a>(peers: impl Iterator<Item = &'a ResolvedPeer>) -> impl Iterator<Item = ResolvedPeer> {
    let mut previous = None;
    peers.map(ResolvedPeer::whole).filter(move |whole| previous.replace(whole.clone()).as_ref() != Some(whole))
}

/// Whether any of `ours` overlaps any of `theirs`.
pub fn meet(ours: &[ResolvedPeer], theirs: &[ResolvedPeer]) -> bool {
    let theirs = PeerIndex::new(theirs);
    ours.iter().any(|our| theirs.meets(our))
}

/// The label of a target that is its own peer, and has no usable name.
pub(crate) const UNNAMED: &str = "itself";

/// `etcd1 (10.77.0.11:2379, [fd77::11]:2379), 10.0.0.9`
pub fn list_peers(peers: &[ResolvedPeer]) -> String {
    let peers: Vec<_> = wholes(peers.iter()).collect();
    let mut by_label: HashMap<&str, Vec<&ResolvedPeer>> = HashMap::new();
    let mut entries = Vec::new();
    for peer in &peers {
        let label = peer.label.as_deref();
        if label.is_none_or(|label| !by_label.contains_key(label)) {
            entries.push(peer);
        }
        if let Some(label) = label {
            by_label.entry(label).or_default().push(peer);
        }
    }
    let text = |peer: &ResolvedPeer| {
        let Some(label) = peer.label.as_deref() else { return peer.to_string() };
        let addresses = joined(&by_label[label], ", ");
        // A `:PORT` peer has no name.
        if label == UNNAMED && peer.ports.is_some() {
            return addresses;
        }
        format!("{} ({addresses})", display_label(label))
    };
    abbreviate(entries.into_iter().map(text))
}

/// Lists each peer's name, or its address if it has no name: `10.0.0.9, etcd1`. Omits related addresses.
pub fn list_peer_names(peers: &[ResolvedPeer]) -> String {
    let names = named_iter(peers).map(|peer| peer.label.as_deref().map_or_else(|| peer.to_string(), display_label));
    abbreviate(names.collect::<BTreeSet<_>>().into_iter())
}

/// Labels are stored in nftables comments, so they are reworded only for display.
fn display_label(label: &str) -> String {
    if label == IMPLIED { "related".into() } else { label.replace(" unheard by ", " blocked by ") }
}

fn abbreviate(items: impl ExactSizeIterator<Item = String>) -> String {
    let many = items.len().checked_sub(8).filter(|rest| *rest > 0);
    let mut text: Vec<_> = items.take(8).collect();
    text.extend(many.map(|rest| format!("and {rest} more")));
    text.join(", ")
}

impl fmt::Display for ResolvedPeer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let host: &dyn fmt::Display = if is_single(&self.net) { &self.net.addr() } else { &self.net };
        match self.ports {
            Some(ports) if self.net.addr().is_ipv6() => write!(f, "[{host}]:{ports}"),
            Some(ports) => write!(f, "{host}:{ports}"),
            None => write!(f, "{host}"),
        }
    }
}

#[cfg(test)]
mod syntax_tests;

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn target() -> impl Strategy<Value = ResolvedPeer> {
        // Few distinct addresses, so that prefixes often overlap.
        let ports = prop::option::of((1u16..4, 0u16..2).prop_map(|(first, more)| Ports { first, last: first + more }));
        (any::<bool>(), any::<u8>(), 24u8..=32, ports).prop_map(|(is_v6, host, bits, ports)| {
            let net: IpNet = if is_v6 {
                ipnet::Ipv6Net::new([0xfd00, 0, 0, 0, 0, 0, 0, host.into()].into(), bits + 96).unwrap().trunc().into()
            } else {
                ipnet::Ipv4Net::new([10, 0, 0, host].into(), bits).unwrap().trunc().into()
            };
            ResolvedPeer { net, ports, label: None }
        })
    }

    proptest! {
        #[test]
        fn lists_meet_if_any_two_of_them_do(
            ours in prop::collection::vec(target(), 0..6), theirs in prop::collection::vec(target(), 0..6)
        ) {
            let expected = ours.iter().any(|our| theirs.iter().any(|their| our.meets(their)));
            prop_assert_eq!(meet(&ours, &theirs), expected);
        }

        #[test]
        fn an_index_answers_like_a_search_of_its_peers(
            peers in prop::collection::vec(target(), 0..24), wanted in prop::collection::vec(target(), 8)
        ) {
            let index = PeerIndex::new(&peers);
            for one in wanted.iter().chain(&peers) {
                prop_assert_eq!(index.covers(one), peers.iter().any(|peer| peer.covers(one)));
                prop_assert_eq!(index.meets(one), peers.iter().any(|peer| peer.meets(one)));
                for port in 0..6 {
                    let endpoint = SocketAddr::new(one.net.broadcast(), port);
                    prop_assert_eq!(index.has(endpoint), has_endpoint(&peers, endpoint));
                }
            }
        }
    }

    #[test]
    fn every_form_of_a_peer_is_understood() {
        let net = |text: &str| Host::Net(text.parse().unwrap());
        let ports = |first, last| Some(Ports { first, last });
        let name = |text: &str| Host::Name(text.into());
        for (text, host, port) in [
            ("10.0.0.1", net("10.0.0.1/32"), None),
            ("10.0.0.7/24", net("10.0.0.0/24"), None),
            ("10.0.0.1:2379", net("10.0.0.1/32"), ports(2379, 2379)),
            ("10.0.0.1:2379-2380", net("10.0.0.1/32"), ports(2379, 2380)),
            ("fd00::1", net("fd00::1/128"), None),
            ("[fd00::1]:80", net("fd00::1/128"), ports(80, 80)),
            ("[fd00::/64]:80", net("fd00::/64"), ports(80, 80)),
            ("0.0.0.0/0:53", net("0.0.0.0/0"), ports(53, 53)),
            ("[::/0]:80-90", net("::/0"), ports(80, 90)),
            (":80", Host::Itself, ports(80, 80)),
            ("etcd1", name("etcd1"), None),
            ("lab/etcd1:2379", name("lab/etcd1"), ports(2379, 2379)),
            ("http://etcd1:2379", name("etcd1"), ports(2379, 2379)),
            ("http://etcd1:2379/health?serializable=true", name("etcd1"), ports(2379, 2379)),
            ("https://[fd00::1]:2379/", net("fd00::1/128"), ports(2379, 2379)),
            ("db.example.org.", name("db.example.org"), None),
        ] {
            let spec: PeerSpec = text.parse().unwrap();
            assert_eq!((spec.host, spec.ports), (host, port), "{text}");
        }
    }

    #[test]
    fn stored_labels_are_reworded_for_display() {
        let implied = ResolvedPeer::implied([10, 0, 0, 1].into());
        let member = ResolvedPeer { label: Some("a unheard by b".into()), ..implied.clone() };
        assert_eq!(list_peers(&[implied]), "related (10.0.0.1)");
        assert_eq!(list_peers(&[member]), "a blocked by b (10.0.0.1)");
    }

    #[test]
    fn two_ways_to_write_a_peer_are_one_peer() {
        for (one, other) in [
            ("10.0.0.1", "10.0.0.1/32"),
            ("10.0.0.7/24", "10.0.0.0/24"),
            ("fd00:0::1", "fd00::1/128"),
            ("[fd00:0::1]:80-80", "[fd00::1]:80"),
        ] {
            let canonical = |text: &str| text.parse::<PeerSpec>().unwrap().canonical();
            assert_eq!(canonical(one), canonical(other));
        }
    }

    #[test]
    fn every_malformed_peer_is_refused_with_a_line_that_names_it() {
        for text in [
            "",
            ":",
            ":0",
            "10.0.0.1:",
            "10.0.0.1:0",
            "10.0.0.1:65536",
            "10.0.0.1:+80",
            "10.0.0.1:90-80",
            "10.0.0.1/33",
            "10.0.0.1/",
            "10.0.0.256",
            "10.0.0",
            "fd00::1/129",
            "[fd00::1",
            "[fd00::1]80",
            "[10.0.0.1]:80",
            "fd00:::1",
            "0.0.0.0",
            "0.0.0.0/0",
            "::",
            "::/0",
            "[::/0]",
            "0.0.0.0:53",
            "0.0.0.0/1:53",
            "224.0.0.1",
            "ff02::1",
            "255.255.255.255",
            "::ffff:10.0.0.1",
            "10.0.0.0/+24",
            "10.0.0.0/024",
            "0x0a000001",
            "10.0.0x1",
            "db.1:80",
            "fe80::1%eth0",
            "[fe80::1%2]:80",
            "20%",
            "a b",
            "-etcd",
            "etcd..1",
            "etcd://x",
            "etcd://x:1?all",
            "etcd://x:1-2",
            "\u{e9}tcd",
            "a/b/c",
        ] {
            let error = text.parse::<PeerSpec>().expect_err(text);
            assert!(!error.contains('\n') && !error.is_empty(), "{text}: {error}");
        }
    }
}
