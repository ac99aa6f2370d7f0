//! A fault: a value that can be printed, compared and tested without a machine.

use std::fmt;
use std::net::SocketAddr;
use std::str::FromStr;
use std::time::Duration;

use ipnet::IpNet;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::kind::{Connections, Direction, Kind, Loss, LossScope, Proto};
use super::netns_facts::ControlGroup;
use super::peer::{Target, named};
use super::time;

/// The first words of the comment of every table of ours, with the version of what follows.
pub const MARKER: &str = "playdead 1 ";

/// What tables are called, before the fault's own name.
const PREFIX: &str = "playdead-";

/// The name of a fault, unique in a namespace.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Name(String);

impl Name {
    /// The name of the tables.
    pub fn table(&self) -> String {
        format!("{PREFIX}{}", self.0)
    }

    /// The name of the fault that a table of this name would belong to.
    pub fn of_table(table: &str) -> Option<Self> {
        table.strip_prefix(PREFIX)?.parse().ok()
    }

    /// A name made of what is broken, the same for the same fault: verb, first peer, and a digest of the rest.
    pub fn made_up(kind: Kind, first: &str, digest: u32) -> Self {
        let mut first: String = first.chars().map(|c| if c.is_ascii_alphanumeric() { c } else { '-' }).collect();
        first.truncate(40);
        Self(format!("{}-{}-{:04x}", kind.verb(), first.trim_matches('-'), digest & 0xffff))
    }

    /// Whether [`made_up`](Self::made_up) gives such names to this kind.
    pub(crate) fn is_default_of(&self, kind: Kind) -> bool {
        self.0.trim_start_matches("flap-").starts_with(kind.verb())
    }

    /// The default name of a partition into these groups.
    pub fn of_partition(groups: &str, digest: u32) -> Self {
        let plain = |c: char| match c {
            ',' => '.',
            c if c.is_ascii_alphanumeric() || ".-_".contains(c) => c,
            _ => '-',
        };
        let mut groups: String = groups.chars().map(plain).collect();
        groups.truncate(60);
        Self(format!("partition-{groups}-{:04x}", digest & 0xffff))
    }
}

impl FromStr for Name {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let plain = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_' || c == '.';
        if text.is_empty() || text.len() > 100 || !text.chars().all(plain) {
            return Err(format!("invalid fault name {text:?}; use 1 to 100 letters, digits, '-', '_' or '.'"));
        }
        // `heal -x` would not be about a fault called -x.
        if text.starts_with('-') {
            return Err(format!("invalid fault name {text:?}; names cannot start with '-'"));
        }
        Ok(Self(text.into()))
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

super::as_text::as_text!(Name);

/// How long a fault lasts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Lifetime {
    /// Until it is healed.
    Open,
    /// Until the kernel lets its elements expire.
    Lease(Duration),
    /// As long as the process that made it.
    Held,
}

impl Lifetime {
    pub(crate) fn lease_ms(self) -> Option<u64> {
        if let Self::Lease(lease) = self { u64::try_from(lease.as_millis()).ok() } else { None }
    }

    /// nftables counts in milliseconds, and treats a timeout of 0 as no timeout.
    pub(crate) fn check(self) -> Result<(), String> {
        match self {
            Self::Lease(lease) if lease.as_millis() == 0 => Err("a lease must be at least 1ms".into()),
            _ => Ok(()),
        }
    }
}

/// In JSON the duration of a lease, and nothing for a fault that ends with its process.
impl Serialize for Lifetime {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Lease(lease) => time::in_json::serialize(lease, serializer),
            Self::Open | Self::Held => serializer.serialize_none(),
        }
    }
}

impl<'de> Deserialize<'de> for Lifetime {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = Option::<String>::deserialize(deserializer)?;
        let lease = text.map(|text| time::duration(&text)).transpose().map_err(serde::de::Error::custom)?;
        Ok(lease.map_or(Self::Held, Self::Lease))
    }
}

/// A process of a partition whose members share their addresses.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    /// The node's name.
    pub name: String,
    /// By which its packets are known from those of the others.
    pub group: ControlGroup,
    /// Where it accepts connections.
    pub serves: Vec<SocketAddr>,
    /// Those that it does not hear, by their places in the list.
    pub unheard: Vec<u32>,
}

/// The number of namespaces in which a partition has rules. Each of them stores it, so `status` notices a missing one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum PartitionExtent {
    /// All are on this host.
    Local(usize),
    /// They were reached through sessions, and may be on several hosts.
    Hosts(usize),
    /// The release that injected the partition did not store the number.
    Unknown,
}

/// What one fault is.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fault {
    /// Its name.
    pub name: Name,
    /// What happened.
    pub kind: Kind,
    /// To whom.
    pub peers: Vec<Target>,
    /// The ports of other ends that the processes connect to: a connection from one of these addresses to that port is theirs.
    pub connects_to: Vec<Target>,
    /// Only traffic with these other ends; empty: with everybody.
    pub with: Vec<IpNet>,
    /// Which way.
    pub direction: Direction,
    /// Which protocols.
    pub proto: Proto,
    /// Which connections; only TCP has some, and `proto` says so unless it is all.
    pub connections: Connections,
    /// For how long.
    pub lifetime: Lifetime,
    /// When, as RFC 3339 in UTC with seconds.
    pub since: String,
    /// The members of a partition that are processes of this namespace; else none. Nothing reads them back.
    #[serde(skip)]
    pub members: Vec<Member>,
    /// Set if the fault is a share of a partition.
    #[serde(default)]
    pub partition: Option<PartitionExtent>,
}

impl Fault {
    /// What its tables, of which there are so many, say of it besides their rules.
    pub fn meta(&self, tables: usize) -> Meta {
        Meta {
            kind: self.kind,
            direction: self.direction,
            proto: self.proto,
            connections: self.connections,
            since: self.since.clone(),
            lease: match self.lifetime {
                Lifetime::Lease(lease) => Some(lease),
                Lifetime::Open | Lifetime::Held => None,
            },
            digest: self.digest(),
            tables,
            partition: self.partition,
        }
    }

    /// Whether it is one namespace's share of a partition.
    pub fn is_share(&self) -> bool {
        self.partition.is_some()
    }

    /// Whether it drops everything from the peers and nothing to them, as a share does.
    pub(crate) fn is_inbound_block(&self) -> bool {
        is_inbound_block(self.kind, self.direction, self.proto)
    }

    /// Whether it is about the traffic of this peer with that other end.
    pub fn is_between(&self, peer: SocketAddr, other: SocketAddr) -> bool {
        let is_peer = self.peers.iter().any(|target| target.names(peer.ip(), peer.port()))
            // Between two ends with the same address nothing tells who has connected to whom.
            || (peer.ip() != other.ip() && self.connects_to.iter().any(|target| target.names(peer.ip(), other.port())));
        is_peer && self.includes(other)
    }

    /// Whether traffic of the peers with this other end is affected.
    pub fn includes(&self, other: SocketAddr) -> bool {
        self.with.is_empty() || self.with.iter().any(|net| net.contains(&other.ip()))
    }

    /// Whether it is about a TCP connection with these ends, whichever of them is a peer.
    pub fn is_about(&self, one: SocketAddr, other: SocketAddr) -> bool {
        self.proto != Proto::Udp && (self.is_between(one, other) || self.is_between(other, one))
    }

    /// The same for two faults that break the same in the same way, whatever they are called, however long they last and
    /// whichever connections they draw (FNV-1a).
    pub fn digest(&self) -> u32 {
        let mut peers: Vec<_> = named(&self.peers).iter().map(ToString::to_string).collect();
        let mut with: Vec<_> = self.with.iter().map(ToString::to_string).collect();
        peers.sort();
        with.sort();
        // The ports of the peers themselves are what is taken without being asked for.
        let mut connects_to: Vec<_> = self
            .connects_to
            .iter()
            .filter(|port| !self.peers.iter().any(|peer| peer.covers(port)))
            .map(ToString::to_string)
            .collect();
        connects_to.sort();
        let kind = match self.kind {
            Kind::Lossy(Loss { per_myriad, scope: LossScope::Connection { .. } }) => {
                Kind::Lossy(Loss { per_myriad, scope: LossScope::Connection { seed: 0 } })
            }
            kind => kind,
        };
        let connects_to = if connects_to.is_empty() { String::new() } else { format!(" {connects_to:?}") };
        let (direction, proto) = (self.direction.name(), protocol(self.proto, self.connections));
        let unheard: Vec<_> = self.members.iter().map(|member| (&member.name, &member.unheard)).collect();
        let unheard = if unheard.is_empty() { String::new() } else { format!(" {unheard:?}") };
        let text = format!("{kind} {direction} {proto} {peers:?} {with:?}{connects_to}{unheard}");
        text.bytes().fold(0x811c_9dc5, |hash, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193))
    }
}

/// What stands in the comment of a fault's tables. The peers stand in their sets.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Meta {
    /// What happened.
    pub kind: Kind,
    /// Which way.
    pub direction: Direction,
    /// Which protocols.
    pub proto: Proto,
    /// Which connections.
    pub connections: Connections,
    /// When, as RFC 3339.
    pub since: String,
    /// How long it was to last, when that is the kernel's to end.
    pub lease: Option<Duration>,
    /// [`Fault::digest`].
    pub digest: u32,
    /// How many tables it has. One that has fewer was damaged by somebody.
    pub tables: usize,
    /// [`Fault::partition`].
    pub partition: Option<PartitionExtent>,
}

impl Meta {
    /// [`Fault::is_share`].
    pub fn is_share(&self) -> bool {
        self.partition.is_some()
    }

    pub(crate) fn is_inbound_block(&self) -> bool {
        is_inbound_block(self.kind, self.direction, self.proto)
    }

    /// Distinguishes a share from `dead-host --direction from`. Older releases ignore a suffix of `dead-host`.
    fn kind_suffix(&self) -> String {
        match self.partition {
            Some(PartitionExtent::Local(shares)) => format!(":shares={shares}"),
            Some(PartitionExtent::Hosts(shares)) => format!(":hosts={shares}"),
            None if self.is_inbound_block() => ":plain".into(),
            None | Some(PartitionExtent::Unknown) => String::new(),
        }
    }
}

/// `all`, `tcp`, `tcp:new`, ...
fn protocol(proto: Proto, connections: Connections) -> String {
    match connections {
        Connections::All => proto.name().to_owned(),
        connections => format!("{}:{}", proto.name(), connections.name()),
    }
}

/// The inverse of [`Meta::kind_suffix`], for the kind of an inbound block.
fn parse_extent(kind: &str) -> Option<PartitionExtent> {
    let count = |prefix: &str| kind.strip_prefix(prefix)?.parse().ok();
    let local = count("dead-host:shares=").map(PartitionExtent::Local);
    let hosts = count("dead-host:hosts=").map(PartitionExtent::Hosts);
    (kind != "dead-host:plain").then(|| local.or(hosts).unwrap_or(PartitionExtent::Unknown))
}

fn is_inbound_block(kind: Kind, direction: Direction, proto: Proto) -> bool {
    (kind, direction) == (Kind::DeadHost, Direction::From) && proto.is_every()
}

impl fmt::Display for Meta {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (direction, proto) = (self.direction.name(), protocol(self.proto, self.connections));
        let Self { kind, digest, since, tables, .. } = self;
        let suffix = self.kind_suffix();
        write!(f, "{MARKER}{kind}{suffix} {direction} {proto} {digest:08x} since {since} of {tables}")?;
        match self.lease {
            Some(lease) => write!(f, " for {}ms", lease.as_millis()),
            None => Ok(()),
        }
    }
}

impl FromStr for Meta {
    type Err = ();

    fn from_str(comment: &str) -> Result<Self, ()> {
        let words: Vec<_> = comment.strip_prefix(MARKER).ok_or(())?.split(' ').collect();
        let (&[kind, direction, proto, digest, "since", since, "of", tables], rest) =
            words.split_first_chunk().ok_or(())?
        else {
            return Err(());
        };
        // Anybody may write such a comment, and what stands there is shown.
        since.parse::<jiff::Timestamp>().map_err(drop)?;
        let lease = match rest {
            [] => None,
            ["for", lease] => Some(lease.strip_suffix("ms").and_then(|ms| ms.parse().ok()).ok_or(())?),
            _ => return Err(()),
        };
        let (proto, connections) = proto.split_once(':').unwrap_or((proto, "all"));
        let meta = Self {
            kind: kind.parse()?,
            direction: Direction::from_name(direction).ok_or(())?,
            proto: Proto::from_name(proto).ok_or(())?,
            connections: Connections::from_name(connections).ok_or(())?,
            since: since.into(),
            lease: lease.map(Duration::from_millis),
            digest: u32::from_str_radix(digest, 16).map_err(drop)?,
            tables: tables.parse().map_err(drop)?,
            partition: None,
        };
        Ok(Self { partition: parse_extent(kind).filter(|_| meta.is_inbound_block()), ..meta })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fault::{Code, OpenConnections};

    fn kinds() -> Vec<Kind> {
        let loss = |scope| Kind::Lossy(Loss { per_myriad: 1205, scope });
        let mut kinds = vec![
            Kind::DeadHost,
            Kind::Hush,
            Kind::HungProcess(None),
            Kind::HungProcess(Some(u32::MAX)),
            Kind::Rebooted,
            loss(LossScope::Packet),
            loss(LossScope::Connection { seed: u32::MAX }),
        ];
        kinds.extend([OpenConnections::Fin, OpenConnections::Reset].map(Kind::DeadProcess));
        kinds.extend(Code::ALL.map(Kind::Unreachable));
        kinds
    }

    #[test]
    fn the_comment_of_a_table_says_what_the_fault_is_and_fits_into_nft_s_limit() {
        for kind in kinds() {
            let meta = Meta {
                kind,
                direction: Direction::From,
                proto: Proto::Tcp,
                connections: Connections::Open,
                since: "2026-11-30T05:00:00.123456Z".into(),
                lease: Some(Duration::from_secs(366 * 86_400)),
                digest: u32::MAX,
                tables: 4,
                partition: None,
            };
            let comment = meta.to_string();
            assert!(comment.len() < 127, "{comment} has {} bytes", comment.len());
            assert_eq!(comment.parse(), Ok(meta), "{comment}");
        }
    }

    #[test]
    fn the_comment_distinguishes_a_share_from_a_plain_fault() {
        for (suffix, expected) in [
            ("", Some(PartitionExtent::Unknown)),
            (":plain", None),
            (":shares=10000", Some(PartitionExtent::Local(10_000))),
            (":hosts=3", Some(PartitionExtent::Hosts(3))),
        ] {
            let rest = "from all ffffffff since 2026-11-30T05:00:00.123456789Z of 4 for 31622400000ms";
            let comment = format!("playdead 1 dead-host{suffix} {rest}");
            let meta: Meta = comment.parse().unwrap();
            assert!(comment.len() < 127);
            assert_eq!((meta.partition, meta.to_string()), (expected, comment));
        }
    }

    #[test]
    fn a_comment_of_somebody_else_is_not_taken_for_ours() {
        for foreign in [
            "",
            "playdead",
            "playdead 1 ",
            "playdead 1 dead-host",
            "playdead 1 dead-host both all 0 since x of 1",
            "playdead 1 dead-host both all 0 since 2026-11-30T05:00:00Z\u{1b}[31m of 1",
            "playdead 2 dead-host both all 0 since 2026-11-30T05:00:00Z of 1",
            "playdead 1 lossy:99999999.00% both all 0 since 2026-11-30T05:00:00Z of 1",
            "playdead 1 lossy:4294967295.99% both all 0 since 2026-11-30T05:00:00Z of 1",
            "x",
        ] {
            assert!(foreign.parse::<Meta>().is_err(), "{foreign:?}");
        }
    }
}
