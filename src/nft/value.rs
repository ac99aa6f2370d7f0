//! Tables, chains, rules and sets as values.

use std::sync::Arc;
use std::time::Duration;

use strum::IntoStaticStr;

use super::element::Element;
use super::key::Key;
use crate::fault::{ControlGroup, Device, Field, Holder};

/// The set that enables a fault's rules. It is empty after a lease has expired, while a flapping fault is inactive, and
/// before a partition's commit time.
pub const GATE_SET: &str = "gate";

/// Everything that one fault writes into one namespace, in one transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Ruleset {
    /// One table per family. All have the same name.
    pub tables: Vec<Table>,
}

impl Ruleset {
    /// Whether every table has an open gate, so that the ruleset can be committed inactive and activated later.
    pub fn has_gates(&self) -> bool {
        let is_gate = |set: &Set| set.name == GATE_SET && !set.elements.is_empty();
        self.tables.iter().all(|table| table.sets.iter().any(is_gate))
    }
}

/// Which packets a table sees: `NFPROTO_*`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, IntoStaticStr)]
#[strum(serialize_all = "lowercase")]
pub enum Family {
    /// IPv4 and IPv6 at the hooks of the IP stack.
    Inet = 1,
    Ip = 2,
    /// ARP of this host.
    Arp = 3,
    /// Frames at a device.
    Netdev = 5,
    /// Frames on their way through a bridge.
    Bridge = 7,
    Ip6 = 10,
}

impl Family {
    /// Every family that rules are written in.
    pub const ALL: [Self; 6] = [Self::Inet, Self::Ip, Self::Ip6, Self::Netdev, Self::Bridge, Self::Arp];
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Table {
    pub family: Family,
    pub name: String,
    /// What `status` needs to know and cannot read from the rules (at most 126 bytes).
    pub comment: String,
    /// Metadata beyond the comment.
    pub fields: Vec<(Field, String)>,
    /// The [`Bounds`](crate::fault::Bounds) of the peers, stored beside the comment so that listing the tables returns
    /// them. nft has no syntax for this, so readers must work without it.
    pub bounds: Option<String>,
    /// The kernel deletes it with the socket that made it (Linux 5.12).
    pub owner: bool,
    /// Replaces `owner` on older kernels. It is stored like `bounds`.
    pub holder: Option<Holder>,
    pub counters: Vec<&'static str>,
    pub sets: Vec<Set>,
    /// Chains come before those that jump to them.
    pub chains: Vec<Chain>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Set {
    pub name: &'static str,
    /// The fields of its key.
    pub key: Vec<Key>,
    /// The value, if it is a map.
    pub data: Option<Key>,
    /// Whether elements are ranges.
    pub interval: bool,
    /// Whether elements may expire.
    pub timeout: bool,
    /// Set if rules add the elements.
    pub dynamic: Option<Dynamic>,
    /// Shared between the tables of a fault.
    pub elements: Arc<Vec<Element>>,
}

impl Set {
    /// A set of single values that never changes. `None` if it would be empty.
    pub fn fixed(name: &'static str, key: Vec<Key>, elements: Vec<Element>) -> Option<Self> {
        if elements.is_empty() {
            return None;
        }
        Some(Self { name, key, data: None, interval: false, timeout: false, dynamic: None, elements: elements.into() })
    }

    /// The declared capacity, if any. Without one, the hash table (`rhashtable`) grows only after elements are added.
    /// Its chains are then long while a transaction fills it, which took a third of the time for 100,000 elements.
    pub fn size(&self) -> Option<u32> {
        if let Some(dynamic) = self.dynamic {
            return dynamic.size;
        }
        let is_fixed = !self.interval && !self.timeout && !self.elements.is_empty();
        if !is_fixed {
            return None;
        }
        u32::try_from(self.elements.len()).ok()
    }

    /// nft declares a set of raw bytes by an expression, since plain integers have no size.
    pub fn is_typeof(&self) -> bool {
        self.key.iter().any(|key| matches!(key, Key::Raw(..)))
    }
}

/// The limits of a set that rules fill.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Dynamic {
    /// The kernel allocates a hash table for this many elements at once. Without a size, the table starts small and
    /// grows up to 65,535 elements.
    pub size: Option<u32>,
    /// How long each element lives.
    pub timeout: Duration,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Chain {
    pub name: String,
    /// The hook of a base chain. `None` for a regular chain.
    pub hook: Option<Hook>,
    pub rules: Vec<Rule>,
}

/// Where a base chain is hooked: its priority, and the names of the devices.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Hook {
    Prerouting(i32),
    Input(i32),
    Forward(i32),
    Output(i32),
    Postrouting(i32),
    /// `output` of type `route`: a packet whose address was rewritten is routed again.
    Reroute(i32),
    Ingress(i32, Vec<String>),
    /// Linux 5.16.
    Egress(i32, Vec<String>),
}

/// A rule: its statements, in order.
#[derive(Debug, Clone, PartialEq, Eq, derive_more::Display)]
#[display("{}", crate::fault::joined(_0, " "))]
pub struct Rule(pub Vec<Stmt>);

/// How two numbers compare.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Order {
    Eq,
    Ne,
    Lt,
    /// Within a range, both ends included.
    Within,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Stmt {
    /// Matches if the key compares with the bytes in this way. For `Within`, they are the first and the last value.
    Is(Key, Order, Vec<u8>),
    /// Matches if the sending or receiving socket was opened in this cgroup or below it.
    Opened(ControlGroup),
    /// Matches if the receiving socket has this mark.
    Marked(u32),
    /// Matches if the keys are in the set.
    In(Vec<Key>, &'static str),
    /// Matches if the keys are not in the set.
    NotIn(Vec<Key>, &'static str),
    /// Adds the packet to a named counter.
    Count(&'static str),
    /// Writes constant bytes into the packet, checksums included.
    Write(Key, Vec<u8>),
    /// Copies one field of the packet to another.
    Copy(Key, Key),
    /// Inverts these bits in a one-byte field of the packet.
    Flip(Key, u8),
    /// Adds or refreshes an element. With a rate, matches only the packets that exceed it.
    Update(Update),
    /// Adds an element to a dynamic set unless it exists, so that its remaining timeout shows when it was first added.
    Add(Vec<Key>, &'static str),
    /// Adds the packet to the counter of the element with these keys, which it adds to a dynamic set if necessary.
    CountPerKey(Vec<Key>, &'static str),
    /// Removes the element with these keys from a dynamic set.
    Delete(Vec<Key>, &'static str),
    /// Stores a packet field in a map, with this timeout. An existing entry keeps its value, and its timeout restarts.
    Learn(Entry, Duration),
    /// Removes the entry from the map.
    Forget(Entry),
    /// Writes the map's value into the packet and updates the checksum. Matches only if the map has an entry.
    Recall(Entry),
    /// Redirects the frame to `lo`. Its sender gets no error.
    RedirectToLo,
    /// Redirects the frame to this device.
    Forward(Device),
    /// `meta pkttype set host`: treats the frame as addressed to this host.
    ForThisHost,
    /// Sends a copy to a host.
    CopyTo(Vec<u8>),
    /// Sends a copy on to the host whose address is this field of the packet.
    CopyOnward(Key),
    /// Exempts the packet from conntrack, and therefore from NAT.
    NoTrack,
    /// Drops the packet and sends an error.
    Reject(Reject),
    /// Ends the rule.
    Do(Verdict),
}

/// Adds or refreshes an element of a dynamic set.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Update {
    pub set: &'static str,
    pub key: Vec<Key>,
    /// How long the element lives.
    pub timeout: Duration,
    /// The rate per element up to which packets do not match. With `None`, every packet matches.
    pub over: Option<Rate>,
}

/// An entry of a dynamic map.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    pub map: &'static str,
    /// The key. In a rule that adds to a map, nft 1.0.6 supports keys of at most 16 bytes.
    pub key: Vec<Key>,
    /// The packet field that is stored or rewritten.
    pub data: Key,
}

/// A packet rate with a burst.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Rate {
    /// Packets per unit of time.
    pub packets: u64,
    pub per: Per,
    /// The maximum burst, in packets.
    pub burst: u32,
}

/// One of nft's units of time, in seconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Per {
    Second = 1,
    /// The longest unit apart from a week.
    Day = 86_400,
}

/// How a packet is rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reject {
    /// By a TCP segment with RST.
    TcpReset,
    /// By an ICMP error with this code of type 3.
    Icmp(IcmpCode),
    /// By an ICMPv6 error with this code of type 1.
    Icmp6(IcmpCode),
}

/// A code with the name that nft prints.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct IcmpCode(pub u8, pub &'static str);

/// What happens to the packet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    /// Continues with the next table.
    Accept,
    Drop,
    /// Continues in that chain without returning.
    Goto(String),
    /// Runs that chain, and returns unless it accepts or drops the packet.
    Jump(String),
    /// Continues after the last jump.
    Return,
}
