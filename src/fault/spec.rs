//! The definition of a fault: a plain value that can be printed, compared and tested without a kernel.

use std::cell::OnceCell;
use std::collections::BTreeSet;
use std::fmt::Write;
use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::str::FromStr;
use std::time::Duration;

use derive_more::Display;
use ipnet::IpNet;
use serde::{Deserialize, Serialize};
use serde_with::{DeserializeFromStr, SerializeDisplay};

use super::kind::{Connections, Direction, Kind, Loss, LossScope, Proto};
use super::macs::MacAddresses;
use super::netns::facts::NetnsFacts;
use super::netns::socket_owner::ControlGroup;
use super::peer::{Endpoints, PeerIndex, ResolvedPeer, has_endpoint, named, named_iter};
use super::scope::ResolvedScope;
use crate::id::ProcessId;

/// The prefix of table names, which the fault's name follows.
const PREFIX: &str = "playdead-";

/// The name of a fault, unique in a namespace.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord, SerializeDisplay, DeserializeFromStr, Display)]
pub struct Name(String);

impl Name {
    pub(crate) fn as_str(&self) -> &str {
        &self.0
    }

    /// The name of the tables.
    pub fn table(&self) -> String {
        format!("{PREFIX}{}", self.0)
    }

    /// The name of the fault that a table of this name would belong to.
    pub fn of_table(table: &str) -> Option<Self> {
        table.strip_prefix(PREFIX)?.parse().ok()
    }

    /// Returns the default name, which is the same for equal faults: the kind, the first peer and a digest.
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

const MAX_NAME_BYTES: usize = 100;

impl FromStr for Name {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let plain = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_' || c == '.';
        if text.is_empty() || text.len() > MAX_NAME_BYTES || !text.chars().all(plain) {
            return Err(format!(
                "invalid fault name {text:?}; use 1 to {MAX_NAME_BYTES} letters, digits, '-', '_' or '.'"
            ));
        }
        // `heal -x` would be parsed as an option.
        if text.starts_with('-') {
            return Err(format!("invalid fault name {text:?}; names cannot start with '-'"));
        }
        Ok(Self(text.into()))
    }
}

/// How long a fault lasts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Lifetime {
    /// Until it is healed.
    Open,
    /// Until its set elements expire in the kernel.
    Lease(Duration),
    /// Until the process that injected it exits.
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

/// A process of a partition whose members share their addresses.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Member {
    /// The node's name.
    pub name: String,
    /// Its processes at the injection.
    pub pids: Vec<ProcessId>,
    /// The cgroups that distinguish its packets from those of the other members.
    pub cgroups: Vec<ControlGroup>,
    /// Whether playdead has created them.
    pub is_moved: bool,
    /// The node's addresses with its ports.
    pub serves: Vec<SocketAddr>,
    /// The local addresses of its listening TCP sockets and of its UDP sockets, at the injection.
    pub bound: Vec<(Proto, SocketAddr)>,
    /// The indices of the members whose packets it blocks.
    pub unheard: Vec<u32>,
    /// Its TCP connections with those members at the injection, each with their end first.
    pub blocked_connections: BTreeSet<(SocketAddr, SocketAddr)>,
}

impl Member {
    /// The [`SocketOwner::key`](super::SocketOwner::key) that a fault on this process has.
    pub fn owner_key(&self) -> u64 {
        self.cgroups.first().map_or(0, |cgroup| cgroup.id)
    }
}

/// The number of namespaces in which a partition has rules. Each of them stores it, so `status` notices a missing one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum PartitionExtent {
    /// All are on this host.
    Local(usize),
    /// They were reached through sessions, and may be on several hosts.
    Hosts(usize),
    /// The table does not store the number.
    Unknown,
}

/// The source ports of playdead's own checks, by which rules in any namespace recognize both directions of their traffic.
/// They are above the kernel's default range of ephemeral ports.
pub const CHECK_PORTS: RangeInclusive<u16> = *VERIFICATION_PORTS.start()..=*HEALTH_CHECK_PORTS.end();
/// The source ports of the probes that verify a fault. Unlike health checks, these probes are subject to the ICMP rate
/// limit and the accept queue, and their requests reach a hung process.
pub const VERIFICATION_PORTS: RangeInclusive<u16> = 62_250..=62_499;
/// The source ports of health checks.
pub const HEALTH_CHECK_PORTS: RangeInclusive<u16> = 62_500..=62_999;

/// How much a fault's holder needs to know about the programs that meet it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum HitCheck {
    /// The fault has no holder. Its rules record hits, which only `heal` judges.
    Recorded,
    /// The verdict is only reported. Where an ACK was pending at the commit, repeated data proves nothing.
    Reported,
    /// The holder has its own evidence that the client uses the peer, and must not delay the commit.
    Observed,
    /// A test may fail on the verdict, so the commit waits for pending ACKs.
    #[default]
    Required,
}

impl HitCheck {
    /// Whether a process gives the fault a verdict, and so needs evidence from its start.
    pub(crate) fn is_judged(self) -> bool {
        self != Self::Recorded
    }

    /// [`Required`](Self::Required), or else [`Reported`](Self::Reported).
    pub fn required_if(requires_hits: bool) -> Self {
        if requires_hits { Self::Required } else { Self::Reported }
    }
}

/// A fault with resolved peers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fault {
    /// Its name.
    pub name: Name,
    /// The simulated failure.
    pub kind: Kind,
    /// The peers that appear to fail.
    pub peers: Vec<ResolvedPeer>,
    /// The ports that the peers' processes connect to. A connection from one of these addresses to that port on another
    /// host counts as theirs. In a share, these are the published ports that the namespace cannot send to.
    pub connects_to: Vec<ResolvedPeer>,
    /// The outgoing TCP connections that the peers' processes had at the injection, as (local, remote). Rules match both
    /// ends, because Linux reuses a source port for other destinations.
    pub opened_connections: BTreeSet<(SocketAddr, SocketAddr)>,
    /// Limits the fault to traffic between the peers and these networks. Empty means no limit.
    pub with: Vec<IpNet>,
    /// Traffic from or to these addresses and ports is not affected.
    pub except: Vec<ResolvedPeer>,
    /// The affected direction.
    pub direction: Direction,
    /// The affected protocols.
    pub proto: Proto,
    /// The affected connections. Only TCP has connections, so `proto` is TCP unless this is `All`.
    pub connections: Connections,
    /// The only program that is affected. `None` means the whole namespace.
    pub scope: Option<ResolvedScope>,
    /// How exact the evidence for a verdict must be.
    pub hit_check: HitCheck,
    /// Set by `--no-require-hits`. The tables store it for `heal`.
    pub allows_no_hits: bool,
    /// When the fault ends.
    pub lifetime: Lifetime,
    /// The injection time, in RFC 3339 format and UTC.
    pub since: String,
    /// The partition's members, if they are processes in this namespace. They are not read back from the kernel.
    #[serde(skip)]
    pub members: Vec<Member>,
    /// Recognizes the peers at addresses that they get later.
    #[serde(skip)]
    pub macs: MacAddresses,
    /// Set if the fault is a share of a partition.
    pub partition: Option<PartitionExtent>,
}

impl Fault {
    /// Whether a test may fail on the verdict of the holder or of a later `heal`, which is worth a slower injection.
    pub(crate) fn needs_exact_hits(&self) -> bool {
        self.hit_check == HitCheck::Required || !self.allows_no_hits
    }

    /// False if a peer's ports begin among the [`CHECK_PORTS`], because its traffic would look like a check.
    pub(crate) fn can_recognize_checks(&self) -> bool {
        !self.peers.iter().any(|peer| peer.ports.is_some_and(|ports| CHECK_PORTS.contains(&ports.first)))
    }

    /// Whether this end of a connection is a health check or a verifying probe.
    pub(crate) fn is_own_check(&self, end: SocketAddr) -> bool {
        CHECK_PORTS.contains(&end.port()) && self.can_recognize_checks()
    }

    /// Whether it is one namespace's share of a partition.
    pub fn is_share(&self) -> bool {
        self.partition.is_some()
    }

    /// Whether it cuts off whole machines, and so also the traffic that they forward.
    pub(crate) fn stops_machines(&self) -> bool {
        self.kind == Kind::DeadHost && self.proto.is_every() && self.peers.iter().any(|peer| peer.ports.is_none())
    }

    /// Whether it drops everything from the peers and nothing to them, as a share does.
    pub(crate) fn is_inbound_block(&self) -> bool {
        is_inbound_block(self.kind, self.direction, self.proto)
    }

    /// Whether the fault affects traffic between `peer`, as the failing end, and `other`.
    pub fn is_between(&self, peer: SocketAddr, other: SocketAddr) -> bool {
        self.is_between_in(&self.peers, &self.connects_to, peer, other)
    }

    /// `peers` and `connects_to` stand for the fields of these names.
    fn is_between_in<E: Endpoints>(&self, peers: &E, connects_to: &E, peer: SocketAddr, other: SocketAddr) -> bool {
        let dialed = if self.is_share() { peer.port() } else { other.port() };
        let is_peer = peers.has(peer)
            || self.has_opened(peer, other)
            // If both ends have the same address, the rules cannot tell which one opened the connection.
            || (peer.ip() != other.ip() && connects_to.has(SocketAddr::new(peer.ip(), dialed)));
        is_peer && !self.excepts(peer) && self.includes(other)
    }

    /// For testing many connections.
    pub(crate) fn indexed(&self) -> IndexedFault<'_> {
        IndexedFault { fault: self, peers: OnceCell::new(), connects_to: OnceCell::new() }
    }

    /// Whether `end` is a port of a peer, or the peer's end of one of its [opened connections](Self::opened_connections).
    pub(crate) fn is_peers_end(&self, end: SocketAddr, other: SocketAddr) -> bool {
        has_endpoint(&self.peers, end) || self.has_opened(end, other)
    }

    fn has_opened(&self, own: SocketAddr, other: SocketAddr) -> bool {
        self.opened_connections.contains(&(without_zone(own), without_zone(other)))
    }

    /// Every address that the failing end can have in [`is_between`](Self::is_between).
    pub(crate) fn hosts(&self) -> impl Iterator<Item = IpNet> {
        let named = self.peers.iter().chain(&self.connects_to).map(|peer| peer.net);
        named.chain(self.opened_connections.iter().map(|(own, _)| own.ip().into()))
    }

    /// Whether the rules also recognize the peers by their processes, devices or MAC addresses.
    pub(crate) fn matches_more_than_addresses(&self, facts: &NetnsFacts) -> bool {
        facts.processes.is_some()
            || !facts.devices_of_peers.is_empty()
            || !facts.routing.gateways.is_empty()
            || !self.macs.blocked.is_empty()
            || !self.members.is_empty()
    }

    pub(crate) fn add_opened_connection(&mut self, own: SocketAddr, other: SocketAddr) {
        self.opened_connections.insert((without_zone(own), without_zone(other)));
    }

    /// Whether traffic of the peers with this other end is affected.
    pub fn includes(&self, other: SocketAddr) -> bool {
        !self.excepts(other) && (self.with.is_empty() || self.with.iter().any(|net| net.contains(&other.ip())))
    }

    /// Whether `--except` spares all traffic that has this address and port at one end.
    pub fn excepts(&self, end: SocketAddr) -> bool {
        has_endpoint(&self.except, end)
    }

    /// Whether the fault affects a TCP connection with these ends. Either end may be the peer.
    pub fn is_about(&self, one: SocketAddr, other: SocketAddr) -> bool {
        self.proto != Proto::Udp && (self.is_between(one, other) || self.is_between(other, one))
    }

    /// A hash that is equal for faults with the same effect. It ignores the name, the lifetime and the seed that
    /// selects lossy connections.
    pub fn digest(&self) -> u32 {
        // One string for all peers needs far less memory than one for each.
        let mut lines = String::new();
        for peer in named_iter(&self.peers) {
            let _ = writeln!(lines, "{peer}");
        }
        let mut peers: Vec<_> = lines.lines().collect();
        let mut with: Vec<_> = self.with.iter().map(ToString::to_string).collect();
        peers.sort_unstable();
        with.sort();
        let mut connects_to: Vec<_> = self.chosen_connects_to().iter().map(ToString::to_string).collect();
        connects_to.sort();
        let kind = match self.kind {
            Kind::Lossy(Loss { per_myriad, scope: LossScope::Connection { .. } }) => {
                Kind::Lossy(Loss { per_myriad, scope: LossScope::Connection { seed: 0 } })
            }
            kind => kind,
        };
        let connects_to = if connects_to.is_empty() { String::new() } else { format!(" {connects_to:?}") };
        let direction = self.direction.name();
        let proto = protocol(self.proto, self.connections);
        let unheard: Vec<_> = self.members.iter().map(|member| (&member.name, &member.unheard)).collect();
        let unheard = if unheard.is_empty() { String::new() } else { format!(" {unheard:?}") };
        let except: BTreeSet<_> = named(&self.except).iter().map(ToString::to_string).collect();
        let except = if except.is_empty() { String::new() } else { format!(" except {except:?}") };
        let scope = self.scope.as_ref().map_or_default(|scope| format!(" scope {scope}"));
        let text = format!("{kind} {direction} {proto} {peers:?} {with:?}{connects_to}{unheard}{except}{scope}");
        fnv1a(&text)
    }

    /// [`connects_to`](Self::connects_to) without the peers' own ports, which are the default.
    fn chosen_connects_to(&self) -> Vec<&ResolvedPeer> {
        if self.connects_to.is_empty() {
            return Vec::new();
        }
        let peers = PeerIndex::new(&self.peers);
        self.connects_to.iter().filter(|port| port.is_named() && !peers.covers(port)).collect()
    }
}

/// A fault whose peers are sorted when the first connection is tested.
pub(crate) struct IndexedFault<'a> {
    fault: &'a Fault,
    peers: OnceCell<PeerIndex>,
    connects_to: OnceCell<PeerIndex>,
}

impl IndexedFault<'_> {
    /// See [`Fault::is_between`].
    pub(crate) fn is_between(&self, peer: SocketAddr, other: SocketAddr) -> bool {
        let peers = self.peers.get_or_init(|| PeerIndex::new(&self.fault.peers));
        let connects_to = self.connects_to.get_or_init(|| PeerIndex::new(&self.fault.connects_to));
        self.fault.is_between_in(peers, connects_to, peer, other)
    }

    /// See [`Fault::is_about`].
    pub(crate) fn is_about(&self, one: SocketAddr, other: SocketAddr) -> bool {
        self.fault.proto != Proto::Udp && (self.is_between(one, other) || self.is_between(other, one))
    }
}

/// Removes the zone of a link-local address. Packets, rules and peers have none.
pub(crate) fn without_zone(end: SocketAddr) -> SocketAddr {
    SocketAddr::new(end.ip(), end.port())
}

impl ResolvedScope {
    /// A hash that is equal for all faults of one program.
    pub fn digest(&self) -> u32 {
        fnv1a(&self.to_string())
    }
}

/// A hash that stays the same across releases, for names that are stored in the kernel.
pub(super) fn fnv1a(text: &str) -> u32 {
    text.bytes().fold(0x811c_9dc5, |hash, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193))
}

/// `all`, `tcp`, `tcp:new`, ...
pub(super) fn protocol(proto: Proto, connections: Connections) -> String {
    match connections {
        Connections::All => proto.name().to_owned(),
        connections => format!("{}:{}", proto.name(), connections.name()),
    }
}

pub(super) fn is_inbound_block(kind: Kind, direction: Direction, proto: Proto) -> bool {
    (kind, direction) == (Kind::DeadHost, Direction::From) && proto.is_every()
}
