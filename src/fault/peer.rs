//! Who is made to look dead: as typed, and as addresses.

use std::collections::BTreeSet;
use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

use ipnet::IpNet;
use serde::{Deserialize, Serialize};

/// Ports from the first to the last, both included.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Ports {
    /// First port.
    pub first: u16,
    /// Last port.
    pub last: u16,
}

impl Ports {
    /// Whether the port is one of them.
    pub fn contains(self, port: u16) -> bool {
        (self.first..=self.last).contains(&port)
    }

    /// Whether one is in both.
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

super::as_text::as_text!(Ports);

/// The part of a peer before its port.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Host {
    /// An address or a prefix.
    Net(IpNet),
    /// A name that has to be looked up in the place.
    Name(String),
    /// A name whose addresses are known, whatever the place knows by it.
    Node {
        /// As typed.
        name: String,
        /// All of them.
        addresses: Vec<IpAddr>,
    },
    /// A process of the place, with all ports that it serves.
    Process(u32),
    /// A service or scope of systemd, like `etcd.service`, with all ports that its processes serve.
    Unit(String),
    /// Members of a live etcd cluster: the host and port to ask, and which of its members are meant.
    Etcd {
        /// Whom to ask for the members, `HOST:PORT`.
        endpoint: String,
        /// Which of them.
        which: Members,
    },
}

/// Which members of a cluster are meant.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Members {
    /// Every one.
    All,
    /// The leader.
    Leader,
    /// All but the leader.
    Followers,
    /// All but the one that is asked.
    Others,
}

/// A peer as typed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "PeerJson", into = "PeerJson")]
pub struct PeerSpec {
    /// As typed.
    pub text: String,
    /// The host.
    pub host: Host,
    /// Its ports; `None` for the whole machine.
    pub ports: Option<Ports>,
}

impl PeerSpec {
    /// As typed, but the same for every way to write the same peer.
    pub fn canonical(&self) -> String {
        match &self.host {
            Host::Net(net) => Target { net: *net, ports: self.ports, label: None }.to_string(),
            _ => self.text.clone(),
        }
    }

    /// Whether its ports are known once it is looked up.
    pub fn finds_ports(&self) -> bool {
        matches!(self.host, Host::Etcd { .. } | Host::Process(_) | Host::Unit(_))
    }
}

/// In JSON a peer is the text that would be typed, or a name with its addresses, whatever is known by that name elsewhere.
#[derive(Serialize, Deserialize)]
#[serde(untagged, deny_unknown_fields, expecting = "expected a peer as a string, e.g. \"10.0.0.2:2379\"")]
enum PeerJson {
    Text(String),
    Node { name: String, addresses: Vec<IpAddr>, ports: Option<String> },
}

impl From<PeerSpec> for PeerJson {
    fn from(peer: PeerSpec) -> Self {
        match peer.host {
            Host::Node { name, addresses } => {
                Self::Node { name, addresses, ports: peer.ports.map(|ports| ports.to_string()) }
            }
            _ => Self::Text(peer.text),
        }
    }
}

impl TryFrom<PeerJson> for PeerSpec {
    type Error = String;

    fn try_from(json: PeerJson) -> Result<Self, String> {
        match json {
            PeerJson::Text(text) => text.parse(),
            PeerJson::Node { name, addresses, ports } => {
                let ports = ports.map(|ports| ports.parse()).transpose()?;
                Ok(Self { text: name.clone(), host: Host::Node { name, addresses }, ports })
            }
        }
    }
}

impl FromStr for PeerSpec {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let text = without_scheme(text);
        let (host, ports) = match text.split_once(':') {
            Some(("etcd", rest)) if rest.starts_with("//") => (parse_etcd(text, &rest[2..])?, None),
            Some(("pid", pid)) => match pid.parse() {
                Ok(pid) => (Host::Process(pid), None),
                Err(_) => return Err(format!("{text}: invalid process ID {pid:?}")),
            },
            Some(("unit", name)) if name.parse::<Ports>().is_err() => (parse_unit(text, name)?, None),
            _ => split_port(text)?,
        };
        Ok(Self { text: text.into(), host, ports })
    }
}

/// Endpoints are often written as URLs.
fn without_scheme(text: &str) -> &str {
    let rest = ["http://", "https://"].iter().find_map(|scheme| text.strip_prefix(scheme));
    rest.map_or(text, |rest| rest.split(['/', '?', '#']).next().unwrap_or(rest))
}

/// systemd lets a name do without its type, too.
fn parse_unit(text: &str, name: &str) -> Result<Host, String> {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || ":-_.@\\".contains(c);
    if name.is_empty() || name.starts_with('.') || !name.chars().all(is_plain) {
        return Err(format!("{text}: invalid systemd unit name {name:?}"));
    }
    let has_type = [".service", ".scope"].iter().any(|of| name.ends_with(of));
    Ok(Host::Unit(if has_type { name.to_owned() } else { format!("{name}.service") }))
}

fn parse_etcd(text: &str, rest: &str) -> Result<Host, String> {
    let (endpoint, which) = rest.split_once('?').map_or((rest, None), |(endpoint, which)| (endpoint, Some(which)));
    let which = match which {
        None => Members::All,
        Some("leader") => Members::Leader,
        Some("followers") => Members::Followers,
        Some("others") => Members::Others,
        Some(other) => {
            return Err(format!("{text}: unknown selector ?{other}; expected ?leader, ?followers or ?others"));
        }
    };
    let write = || format!("{text}: expected etcd://HOST:PORT with a member's client port");
    if endpoint.is_empty() {
        return Err(write());
    }
    match split_port(endpoint)? {
        (Host::Name(_) | Host::Net(_), Some(ports)) if ports.first == ports.last => {
            Ok(Host::Etcd { endpoint: endpoint.into(), which })
        }
        _ => Err(write()),
    }
}

fn split_port(text: &str) -> Result<(Host, Option<Ports>), String> {
    if let Some(rest) = text.strip_prefix('[') {
        let (inside, after) =
            rest.split_once(']').ok_or_else(|| format!("{text}: missing closing bracket; expected [ADDR6]:PORT"))?;
        let host = parse_host(text, inside)?;
        if !matches!(host, Host::Net(IpNet::V6(_))) {
            return Err(format!("{text}: brackets are only for IPv6 addresses"));
        }
        return match after.strip_prefix(':') {
            Some(ports) => Ok((host, Some(in_peer(text, ports)?))),
            None if after.is_empty() => Ok((host, None)),
            None => Err(format!("{text}: expected :PORT after the closing bracket")),
        };
    }
    match text.split_once(':') {
        // Two colons: an IPv6 address, which has to be bracketed to take a port.
        Some((_, rest)) if rest.contains(':') => Ok((parse_host(text, text)?, None)),
        Some((host, ports)) => Ok((parse_host(text, host)?, Some(in_peer(text, ports)?))),
        None => Ok((parse_host(text, text)?, None)),
    }
}

fn in_peer(text: &str, ports: &str) -> Result<Ports, String> {
    ports.parse().map_err(|error| format!("{text}: {error}"))
}

fn parse_host(text: &str, host: &str) -> Result<Host, String> {
    if let Ok(address) = host.parse::<IpAddr>() {
        return checked(text, address.into()).map(Host::Net);
    }
    if let Some((address, bits)) = host.split_once('/')
        && (address.contains(':') || is_numeric(address))
    {
        let net = address.parse().ok().and_then(|address| IpNet::new(address, plain_number(bits)?).ok());
        let net = net.ok_or_else(|| {
            format!("{text}: invalid prefix; expected ADDR/BITS with at most 32 bits for IPv4 or 128 for IPv6")
        })?;
        return checked(text, net.trunc()).map(Host::Net);
    }
    if host.strip_suffix('%').is_some_and(|share| share.parse::<f64>().is_ok()) {
        return Err(format!("{text} is not a peer; use --percent {}", host.trim_end_matches('%')));
    }
    if let Some((address, scope)) = host.split_once('%') {
        return Err(format!("{text}: zone %{scope} is not supported; use {address}, which matches on every interface"));
    }
    if host.contains(':') {
        return Err(format!("{text}: invalid IPv6 address"));
    }
    if is_numeric(host) || ends_in_a_number(host) {
        return Err(format!("{text}: invalid IPv4 address"));
    }
    let label = |part: &str| {
        !part.is_empty()
            && part.len() <= 63
            && !part.starts_with('-')
            && part.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'_')
    };
    let name = host.strip_suffix('.').unwrap_or(host);
    let node = name.split_once('/').is_some_and(|(lab, node)| label(lab) && label(node));
    if name.len() <= 253 && (node || name.split('.').all(label)) {
        return Ok(Host::Name(name.into()));
    }
    Err(format!("{text}: {host:?} is not a valid address, prefix or host name"))
}

/// A decimal number without sign, leading zeros or any other clothes.
fn plain_number(text: &str) -> Option<u8> {
    let number: u8 = text.parse().ok()?;
    (number.to_string() == text).then_some(number)
}

/// Resolvers take `0x7f000001` and `10.1.0x2` for IPv4 addresses (`inet_aton(3)`); no name of a host ends so.
fn ends_in_a_number(host: &str) -> bool {
    let last = host.trim_end_matches('.').rsplit('.').next().unwrap_or(host).to_ascii_lowercase();
    let hex = last.strip_prefix("0x").is_some_and(|digits| digits.bytes().all(|byte| byte.is_ascii_hexdigit()));
    hex || (!last.is_empty() && last.bytes().all(|byte| byte.is_ascii_digit()))
}

fn is_numeric(host: &str) -> bool {
    !host.is_empty() && host.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.')
}

/// Refuses addresses that never name a machine. `text` is what the error says they stand in.
///
/// # Errors
///
/// IPv4 mapped into IPv6, a prefix of no bits, an unspecified, multicast or broadcast address.
pub fn checked(text: &str, net: IpNet) -> Result<IpNet, String> {
    let address = net.addr();
    let mapped = matches!(address, IpAddr::V6(address) if address.to_ipv4_mapped().is_some());
    if mapped {
        return Err(format!("{text}: IPv4-mapped addresses are not supported; use the plain IPv4 address"));
    }
    if net.prefix_len() == 0 {
        return Err(format!("{text}: a /0 prefix matches every host; use an address or a longer prefix"));
    }
    if address.is_unspecified() || address.is_multicast() || address == IpAddr::from([255, 255, 255, 255]) {
        return Err(format!("{text}: {address} is not a unicast address"));
    }
    Ok(net)
}

/// Whether it is one address and no prefix.
pub fn is_single(net: &IpNet) -> bool {
    net.prefix_len() == net.max_prefix_len()
}

/// A peer after its name was looked up: one address or prefix.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Target {
    /// Its address or addresses.
    pub net: IpNet,
    /// Its ports; `None` for the whole machine.
    pub ports: Option<Ports>,
    /// How the user called it, when that was not the address itself: a name, or the prefix that this is a part of.
    pub label: Option<String>,
}

/// The label of what belongs to a peer, its process or its machine, and nobody has named.
pub const IMPLIED: &str = "and with it";

impl Target {
    /// An address that belongs to a peer.
    pub fn implied(address: IpAddr) -> Self {
        Self { net: address.into(), ports: None, label: Some(IMPLIED.to_owned()) }
    }

    /// Whether it was named, and does not only belong to a peer that was.
    pub fn is_named(&self) -> bool {
        self.label.as_deref() != Some(IMPLIED)
    }

    /// The prefix that this is a part of, else itself.
    #[must_use]
    pub fn whole(&self) -> Self {
        let prefix = self.label.as_ref().and_then(|label| label.parse().ok());
        prefix.map_or_else(|| self.clone(), |net| Self { net, ports: self.ports, label: None })
    }

    /// Whether all that the other names is named by this one too.
    pub fn covers(&self, other: &Self) -> bool {
        let ports = match (self.ports, other.ports) {
            (None, _) => true,
            (Some(_), None) => false,
            (Some(mine), Some(theirs)) => mine.first <= theirs.first && theirs.last <= mine.last,
        };
        ports && self.net.contains(&other.net)
    }

    /// Whether both name something in common: of the same machine, one of its ports, or all of it.
    pub fn meets(&self, other: &Self) -> bool {
        let ports = self.ports.zip(other.ports).is_none_or(|(mine, theirs)| mine.meets(theirs));
        ports && (self.net.contains(&other.net) || other.net.contains(&self.net))
    }

    /// Whether it names this address and port.
    pub fn names(&self, address: IpAddr, port: u16) -> bool {
        self.net.contains(&address) && self.ports.is_none_or(|ports| ports.contains(port))
    }
}

/// Those that were named, a prefix as a whole.
pub fn named(peers: &[Target]) -> Vec<Target> {
    wholes(peers.iter().filter(|peer| peer.is_named()))
}

/// The parts of a prefix stand side by side.
fn wholes<'a>(peers: impl Iterator<Item = &'a Target>) -> Vec<Target> {
    let mut wholes: Vec<_> = peers.map(Target::whole).collect();
    wholes.dedup();
    wholes
}

/// Whether any of ours meets any of theirs, in the time of sorting them.
pub fn meet(ours: &[Target], theirs: &[Target]) -> bool {
    let mut all: Vec<_> = ours.iter().map(|our| (our, 0)).chain(theirs.iter().map(|their| (their, 1))).collect();
    all.sort_unstable_by_key(|(target, _)| target.net);
    // Prefixes are disjoint or one is in the other, and whatever is in one comes behind it.
    let mut around: Vec<(&Target, usize)> = Vec::new();
    all.into_iter().any(|(target, side)| {
        while around.last().is_some_and(|(last, _)| !last.net.contains(&target.net)) {
            around.pop();
        }
        let is_met = around.iter().any(|(other, of)| *of != side && other.meets(target));
        around.push((target, side));
        is_met
    })
}

/// `etcd1 (10.77.0.11:2379, [fd77::11]:2379), 10.0.0.9`
pub fn list_peers(peers: &[Target]) -> String {
    let peers = wholes(peers.iter());
    let mut shown: Vec<(Option<&str>, Vec<String>)> = Vec::new();
    for peer in &peers {
        let label = peer.label.as_deref();
        let same_name = label.and_then(|_| shown.iter_mut().find(|(known, _)| *known == label));
        match same_name {
            Some((_, addresses)) => addresses.push(peer.to_string()),
            None => shown.push((label, vec![peer.to_string()])),
        }
    }
    let of = |(label, addresses): &(Option<&str>, Vec<String>)| match *label {
        Some(label) => format!("{} ({})", display_label(label), addresses.join(", ")),
        None => addresses.join(", "),
    };
    abbreviate(shown.iter().map(of))
}

/// Lists each peer's name, or its address if it has no name: `10.0.0.9, etcd1`. Omits related addresses.
pub fn list_peer_names(peers: &[Target]) -> String {
    let peers = wholes(peers.iter().filter(|peer| peer.label.as_deref() != Some(IMPLIED)));
    let names = peers.iter().map(|peer| peer.label.as_deref().map_or_else(|| peer.to_string(), display_label));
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

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let host = if is_single(&self.net) { self.net.addr().to_string() } else { self.net.to_string() };
        match self.ports {
            Some(ports) if host.contains(':') => write!(f, "[{host}]:{ports}"),
            Some(ports) => write!(f, "{host}:{ports}"),
            None => f.write_str(&host),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn target() -> impl Strategy<Value = Target> {
        // Few addresses, so that prefixes meet.
        let ports = prop::option::of((1u16..4, 0u16..2).prop_map(|(first, more)| Ports { first, last: first + more }));
        (any::<bool>(), any::<u8>(), 24u8..=32, ports).prop_map(|(is_v6, host, bits, ports)| {
            let net: IpNet = if is_v6 {
                ipnet::Ipv6Net::new([0xfd00, 0, 0, 0, 0, 0, 0, host.into()].into(), bits + 96).unwrap().trunc().into()
            } else {
                ipnet::Ipv4Net::new([10, 0, 0, host].into(), bits).unwrap().trunc().into()
            };
            Target { net, ports, label: None }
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
        let implied = Target::implied([10, 0, 0, 1].into());
        let member = Target { label: Some("a unheard by b".into()), ..implied.clone() };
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
            ":80",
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
