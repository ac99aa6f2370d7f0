//! Tables, chains, rules and sets as values.

use std::sync::Arc;
use std::time::Duration;

use super::element::Element;
use super::key::Key;
use crate::fault::{ControlGroup, Device, Field, Holder};

/// The set without whose elements nothing of a fault applies: a lease that has run out, an edge of a flap, a partition whose
/// moment has not come.
pub const GATE_SET: &str = "gate";

/// Everything that one fault writes into one namespace, in one transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Ruleset {
    /// One table a family; all have the same name.
    pub tables: Vec<Table>,
}

impl Ruleset {
    /// Whether every table has a gate, and that is open: it could be written shut and opened later.
    pub fn has_gates(&self) -> bool {
        let is_gate = |set: &Set| set.name == GATE_SET && !set.elements.is_empty();
        self.tables.iter().all(|table| table.sets.iter().any(is_gate))
    }
}

/// Which packets a table sees: `NFPROTO_*`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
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
    /// What `status` needs to know and the rules do not say (at most 126 bytes).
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
    /// Those that others jump to first.
    pub chains: Vec<Chain>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Set {
    pub name: &'static str,
    /// What is looked up in it.
    pub key: Vec<Key>,
    /// What is found there, if it is a map.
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
    /// How many elements it may hold, where that is said. A hash whose size is not said grows behind what is put into it
    /// (`rhashtable`): its chains are long while a transaction fills it, which took a third of the time of 100,000.
    pub fn size(&self) -> Option<u32> {
        let is_fixed = !self.interval && !self.timeout && !self.elements.is_empty();
        let fixed = || is_fixed.then(|| u32::try_from(self.elements.len()).ok()).flatten();
        self.dynamic.map_or_else(fixed, |dynamic| dynamic.size)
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
    /// Where packets come in; `None` for one that others jump to.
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
#[derive(Debug, Clone, PartialEq, Eq)]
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
    /// Goes on if the key compares so with the bytes (for `Within`: the first and the last value).
    Is(Key, Order, Vec<u8>),
    /// Goes on if the socket that sends or receives the packet was opened in this control group or below it.
    Opened(ControlGroup),
    /// Goes on if the socket that receives the packet has this mark.
    Marked(u32),
    /// Goes on if the keys are in the set.
    In(Vec<Key>, &'static str),
    /// Goes on if the keys are not in the set.
    NotIn(Vec<Key>, &'static str),
    /// Adds the packet to a named counter.
    Count(&'static str),
    /// Writes constant bytes into the packet, checksums included.
    Write(Key, Vec<u8>),
    /// Writes other bytes of the packet into the packet.
    Copy(Key, Key),
    /// Inverts these bits in a one-byte field of the packet.
    Flip(Key, u8),
    /// Adds or refreshes an element, and goes on if there are more packets of it than it may have.
    Update(Update),
    /// Removes the element with these keys from a dynamic set.
    Delete(Vec<Key>, &'static str),
    /// Puts what the packet has there into a map, for so long. What the map has already stays, and lives anew.
    Learn(Entry, Duration),
    /// Takes it out of the map.
    Forget(Entry),
    /// Writes what the map has into the packet, checksum included; goes on only if it has something.
    Recall(Entry),
    /// Steals the frame and hands it to `lo`; its sender is told that it was sent.
    RedirectToLo,
    /// Steals the frame and sends it on this device.
    Forward(Device),
    /// `meta pkttype set host`: the frame is for this host after all.
    ForThisHost,
    /// Sends a copy to a host.
    CopyTo(Vec<u8>),
    /// Sends a copy on to the host whose address is this field of the packet.
    CopyOnward(Key),
    /// Keeps connection tracking, and with it the translation of addresses, from the packet.
    NoTrack,
    /// Answers and drops.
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
    /// How many packets of each element do not go on; `None`: every packet goes on.
    pub over: Option<Rate>,
}

/// An entry of a dynamic map.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    pub map: &'static str,
    /// What it is found by. Of a map's key, nft 1.0.6 has room for no more than 16 bytes in a rule that adds to it.
    pub key: Vec<Key>,
    /// The field of the packet that it is about.
    pub data: Key,
}

/// So many packets at once, and then so many in a time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Rate {
    /// Packets in the time.
    pub packets: u64,
    pub per: Per,
    /// Packets at once.
    pub burst: u32,
}

/// A unit of time that nft has a word for, in seconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Per {
    Second = 1,
    /// The longest but for a week.
    Day = 86_400,
}

/// How a packet is refused.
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
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// Goes on to the next table.
    Accept,
    Drop,
    /// Through that chain and not back.
    Goto(&'static str),
}
