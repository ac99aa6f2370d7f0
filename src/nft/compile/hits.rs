//! Records the flows of the packets that a fault counts, as evidence for its verdict. No rule here changes a packet's
//! fate.
//!
//! The rules leave out what a single packet shows to be no program's work. Whether a flow is left over from before the
//! fault depends on its sockets, so the fault's holder decides that.

use std::ops::RangeInclusive;

use etherparse::{icmpv4, icmpv6};

use super::super::key::{ACK, FIN, RST, SYN};
use super::neighbours::asks;
use super::scope::dynamic_set;
use super::statements::{
    carries_data, goto, has_flags, is_arp, is_destination_unreachable, is_for_many_hosts, is_not_tcp, is_tcp, is_udp,
    jump, opens_connection,
};
use super::verdict_chains::count;
use super::{
    Base, Chain, Compiler, FIRST, Failure, Family, Hook, Ip, Key, Order, Rule, Ruleset, Set, Stmt, Table, Verdict, Way,
    chain, mentions, rule, sets, when, with_extra,
};
use crate::fault::{CHECK_PORTS, Direction, HEALTH_CHECK_PORTS, Proto, SocketOwner, VERIFICATION_PORTS};

/// Counts the TCP packets of playdead's own checks among those of the `to` counter.
pub const CHECKS_TO: &str = "checks_to";
/// The same for the `from` counter.
pub const CHECKS_FROM: &str = "checks_from";

/// The sequence number of the pings that playdead sends to plan or verify a fault. They are no hits.
pub const OWN_PING_SEQUENCE: u16 = 0xdead;

const RECORD: &str = "record";
/// The capacity of each set. The holder lists the sets before it heals, so larger ones would delay the heal.
const MAX_RECORDED: u32 = 1024;

const ICMP: u8 = 1;
const IGMP: u8 = 2;
const ICMP6: u8 = 58;
/// The sequence number of a ping, in both IP versions.
const ECHO_SEQUENCE: Key = Key::Raw(Base::Transport, 48, 16);

/// What an element of a recording set shows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Recorded {
    /// A SYN or SYN-ACK, a packet other than TCP, or a refusal.
    NewFlow,
    /// A SYN or datagram with which a failed process begins a flow, such as a reconnect.
    Outgoing,
    /// Data.
    Data,
    /// A FIN or an RST without data.
    Close,
    /// A bare ACK, if the fault may pass the data that it acknowledges.
    BareAck,
    /// A host that has broadcast an ARP or NDP request for a peer.
    NeighbourRequest,
    /// A host that has sent a health check or a verifying probe.
    OwnCheck,
    /// A flow that was already retransmitting at the injection. No rule uses this set.
    Leftover,
}

impl Recorded {
    const ALL: [Self; 8] = [
        Self::NewFlow,
        Self::Outgoing,
        Self::Data,
        Self::Close,
        Self::BareAck,
        Self::NeighbourRequest,
        Self::OwnCheck,
        Self::Leftover,
    ];

    /// `None` if the set records nothing.
    pub fn of_set(set: &Set) -> Option<Self> {
        Self::of_name(set.name)
    }

    /// Like [`of_set`](Self::of_set), for a set that the kernel has listed.
    pub fn of_name(set: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|event| event.set_names().contains(&set))
    }

    /// Whether the rules can record this event.
    pub fn is_in(self, rules: &Ruleset) -> bool {
        rules.tables.iter().flat_map(|table| &table.sets).any(|set| Self::of_set(set) == Some(self))
    }

    fn set_names(self) -> [&'static str; 2] {
        match self {
            Self::NewFlow => ["hit_new4", "hit_new6"],
            Self::Outgoing => ["hit_outgoing4", "hit_outgoing6"],
            Self::Data => ["hit_data4", "hit_data6"],
            Self::Close => ["hit_closes4", "hit_closes6"],
            Self::BareAck => ["hit_acks4", "hit_acks6"],
            Self::NeighbourRequest => ["hit_neighbours4", "hit_neighbours6"],
            Self::OwnCheck => ["hit_checks4", "hit_checks6"],
            Self::Leftover => ["hit_leftovers4", "hit_leftovers6"],
        }
    }

    fn key(self, ip: Ip) -> Vec<Key> {
        match self {
            Self::NewFlow | Self::Outgoing | Self::Data | Self::Close | Self::BareAck | Self::Leftover => {
                vec![ip.saddr(), Key::Sport, ip.daddr(), Key::Dport]
            }
            Self::NeighbourRequest | Self::OwnCheck => vec![ip.saddr()],
        }
    }

    fn set(self, ip: Ip) -> Set {
        dynamic_set(ip.name(self.set_names()), self.key(ip), MAX_RECORDED)
    }

    fn add(self, ip: Ip) -> Stmt {
        Stmt::Add(self.key(ip), ip.name(self.set_names()))
    }
}

impl Compiler<'_> {
    /// Adds the recording to a table that counts packets.
    pub(super) fn record_hits(&self, table: &mut Table) {
        // Each table that records slows down the commit. Container engines turn on forwarding before they
        // add a bridge.
        let may_bridge = self.facts.bridges_or_forwards();
        if table.family == Family::Bridge && !may_bridge {
            return;
        }
        let mut added = Vec::new();
        if table.family == Family::Arp {
            self.record_arp_requests(table);
        } else {
            added = self.recording_chains(table);
        }
        table.chains.splice(0..0, added);

        for event in Recorded::ALL {
            let is_used = |set: &Set| table.chains.iter().any(|chain| mentions(chain, set.name));
            let used: Vec<_> = Ip::BOTH.into_iter().map(|ip| event.set(ip)).filter(is_used).collect();
            table.sets.extend(used);
        }
        if table.family == Family::Inet {
            table.sets.extend(Ip::BOTH.into_iter().filter_map(|ip| self.leftover_set(ip)));
        }
    }

    fn leftover_set(&self, ip: Ip) -> Option<Set> {
        let elements = sets::connection_elements(ip, self.facts.leftovers.iter().copied().map(Into::into), &[]);
        Set::fixed(ip.name(Recorded::Leftover.set_names()), Recorded::Leftover.key(ip), elements)
    }

    /// Matches what health checks send, so that they use up no limit that the fault applies to the test's packets.
    pub(super) fn sent_by_health_check(&self) -> Option<Vec<Stmt>> {
        if !self.fault.can_recognize_checks() {
            return None;
        }
        Some(vec![is_tcp(), is_among(Key::Sport, HEALTH_CHECK_PORTS)])
    }

    /// Records the packets that may wait for a peer's MAC address, and then never reach a rule that counts.
    pub(super) fn record_attempts(&self) -> Option<Chain> {
        if !self.silences_neighbours() {
            return None;
        }
        let to_peers = with_extra(self.matches(Way::To), Some(&self.oif_is_lo(Order::Ne)));
        Some(chain("attempts", Some(Hook::Postrouting(FIRST)), when(&to_peers, &goto(RECORD))))
    }

    /// Makes each rule that counts jump to the recording. Returns the chains that this needs, in the order of their use.
    fn recording_chains(&self, table: &mut Table) -> Vec<Chain> {
        let has_attempts = table.chains.iter().any(|chain| has_statement(chain, &goto(RECORD)));
        let mut entries = Vec::new();
        for way in [Way::To, Way::From] {
            if table.chains.iter().any(|chain| has_statement(chain, &count(way))) {
                entries.push(chain(entry_name(way), None, self.entry_rules(way, table.family)));
            }
        }
        if entries.is_empty() && !has_attempts {
            return Vec::new();
        }

        table.counters.extend([CHECKS_TO, CHECKS_FROM]);
        let mut endings = Vec::new();
        for chain in &mut table.chains {
            chain.rules = chain.rules.drain(..).flat_map(|original| with_recording(original, &mut endings)).collect();
        }
        [vec![chain(RECORD, None, self.record_rules(table))], entries, endings].concat()
    }

    fn entry_rules(&self, way: Way, family: Family) -> Vec<Rule> {
        let mut rules = Vec::new();
        if self.fault.can_recognize_checks() {
            let counter = if way == Way::To { CHECKS_TO } else { CHECKS_FROM };
            rules.extend(when(&self.check_packets(), &Stmt::Count(counter)));
        }

        if way == Way::To && self.sees_neighbour_requests(family) {
            let [is_broadcast, is_multicast] = is_for_many_hosts();
            if family == Family::Bridge {
                rules.push(rule([is_arp(), is_broadcast, record_arp_sender()]));
            }
            if self.set(sets::SOUGHT).is_some() {
                rules.push(rule([is_multicast, asks(), Recorded::NeighbourRequest.add(Ip::V6)]));
            }
        }
        if way == Way::To && family == Family::Inet && !self.facts.devices_of_peers.is_empty() {
            // It arrives at every host of the link.
            let [is_broadcast, _] = is_for_many_hosts();
            rules.push(rule([is_broadcast, Stmt::Do(Verdict::Return)]));
        }
        if way == Way::From {
            rules.extend(self.record_outgoing());
        }
        rules.push(rule([goto(RECORD)]));
        rules
    }

    /// With a scope, the rules match only the packets that the scope's program receives, so they need no further evidence.
    fn record_outgoing(&self) -> Vec<Rule> {
        let is_process = self.fault.kind.needs_port() || self.facts.processes.is_some();
        if !is_process || self.fault.scope.is_some() || self.fault.kind == Failure::Hush {
            return Vec::new();
        }
        let mut first_packets = vec![vec![opens_connection()]];
        first_packets.extend(self.opened().map(|is_own| vec![is_own, is_not_tcp()]));

        let mut rules = Vec::new();
        for conditions in first_packets {
            for ip in self.matched_ips() {
                rules.push(rule(
                    conditions.iter().cloned().chain([Recorded::Outgoing.add(ip), Stmt::Do(Verdict::Return)]),
                ));
            }
        }
        rules
    }

    /// Whether a request for a peer's MAC address ends in this table. Other hosts of the link receive it too.
    fn sees_neighbour_requests(&self, family: Family) -> bool {
        let is_for_this_host = family != Family::Netdev && !self.facts.here.is_empty();
        self.silences_neighbours() && (family == Family::Bridge || is_for_this_host)
    }

    fn record_arp_requests(&self, table: &mut Table) {
        if !self.sees_neighbour_requests(Family::Arp) {
            return;
        }
        let [is_broadcast, _] = is_for_many_hosts();
        for chain in &mut table.chains {
            let Some(position) = chain.rules.iter().position(|rule| rule.0.contains(&count(Way::To))) else { continue };
            chain.rules.insert(position, rule([is_broadcast.clone(), record_arp_sender()]));
        }
    }

    fn record_rules(&self, table: &Table) -> Vec<Rule> {
        let ips = self.matched_ips();
        let mut rules = Vec::new();
        if self.fault.can_recognize_checks() {
            if self.sees_neighbour_requests(table.family) {
                for ip in &ips {
                    rules.push(rule([is_tcp(), is_among(Key::Sport, CHECK_PORTS), Recorded::OwnCheck.add(*ip)]));
                }
            }
            rules.extend(when(&self.check_packets(), &Stmt::Do(Verdict::Return)));
            if self.fault.proto != Proto::Tcp {
                for port in [Key::Sport, Key::Dport] {
                    rules.push(rule([is_udp(), is_among(port, VERIFICATION_PORTS), Stmt::Do(Verdict::Return)]));
                }
            }
        }
        rules.extend(when(&self.sent_to_itself(table), &Stmt::Do(Verdict::Return)));

        for ip in ips {
            for (event, conditions) in self.events(ip) {
                rules.push(rule(conditions.into_iter().chain([event.add(ip), Stmt::Do(Verdict::Return)])));
            }
        }
        rules
    }

    /// The conditions for each event. The first that matches applies.
    fn events(&self, ip: Ip) -> Vec<(Recorded, Vec<Stmt>)> {
        let mut events = Vec::new();
        let refuses_syn = vec![has_flags(RST), Stmt::Is(Key::TcpSequence, Order::Eq, vec![0; 4])];
        if self.fault.kind == Failure::Hush {
            // Replies to a client's packet are new flows: an RST for a SYN or an unknown connection, or an ICMP error.
            events.push((Recorded::NewFlow, refuses_syn));
            events.push((Recorded::NewFlow, vec![Stmt::Is(Key::TcpFlags(RST | ACK), Order::Eq, vec![RST])]));
            events.push((Recorded::NewFlow, vec![is_destination_unreachable(ip)]));
            events.push((Recorded::Close, vec![is_tcp()]));
            return events;
        }

        if self.fault.proto != Proto::Udp {
            let may_match_only_replies = self.fault.direction != Direction::Both || self.is_lossy();
            // At an address that the fault does not name, a local process is matched only by its SYN-ACK.
            let needs_syn_ack = may_match_only_replies || self.facts.processes.is_some();
            let begins = if needs_syn_ack { has_flags(SYN) } else { opens_connection() };
            events.push((Recorded::NewFlow, vec![begins]));
            events.push((Recorded::Data, carries_data()));
            if may_match_only_replies {
                events.push((Recorded::NewFlow, refuses_syn));
            }
            events.push((Recorded::Close, vec![has_flags(FIN | RST)]));
            if may_match_only_replies {
                events.push((Recorded::BareAck, vec![is_tcp()]));
            }
        }
        events.extend(self.other_protocols(ip).into_iter().map(|conditions| (Recorded::NewFlow, conditions)));
        events
    }

    /// Matches what programs send besides TCP. Of ICMP and IGMP, that is only ping: the rest is the kernel's own.
    fn other_protocols(&self, ip: Ip) -> Vec<Vec<Stmt>> {
        if self.fault.proto == Proto::Tcp {
            return Vec::new();
        }
        if self.fault.peers.iter().all(|peer| peer.ports.is_some()) {
            return vec![vec![is_udp()]];
        }

        let is_foreign = Stmt::Is(ECHO_SEQUENCE, Order::Ne, OWN_PING_SEQUENCE.to_be_bytes().to_vec());
        let is_not = |protocol: u8| Stmt::Is(Key::L4proto, Order::Ne, vec![protocol]);
        match ip {
            Ip::V4 => vec![
                vec![Stmt::Is(Key::IcmpType, Order::Eq, vec![icmpv4::TYPE_ECHO_REQUEST]), is_foreign.clone()],
                vec![Stmt::Is(Key::IcmpType, Order::Eq, vec![icmpv4::TYPE_ECHO_REPLY]), is_foreign],
                vec![is_not_tcp(), is_not(ICMP), is_not(IGMP)],
            ],
            Ip::V6 => vec![
                vec![
                    Stmt::Is(Key::Icmp6Type, Order::Within, vec![icmpv6::TYPE_ECHO_REQUEST, icmpv6::TYPE_ECHO_REPLY]),
                    is_foreign,
                ],
                vec![is_not_tcp(), is_not(ICMP6)],
            ],
        }
    }

    /// The IP versions of the packets that the fault can match.
    fn matched_ips(&self) -> Vec<Ip> {
        let matches_more_than_addresses = self.fault.matches_more_than_addresses(self.facts);
        let is_matched = |ip: &Ip| matches_more_than_addresses || !self.matches_of(Way::To, *ip).is_empty();
        Ip::BOTH.into_iter().filter(is_matched).collect()
    }

    /// The alternative conditions for a TCP packet of playdead's own checks, or an error about one.
    fn check_packets(&self) -> Vec<Vec<Stmt>> {
        let mut packets = Vec::from([Key::Sport, Key::Dport].map(|port| vec![is_tcp(), is_among(port, CHECK_PORTS)]));
        if self.fault.kind == Failure::Hush {
            // An ICMP error has 8 bytes of its own, and then quotes the IP header and the source port.
            for (ip, header_bytes) in [(Ip::V4, 20), (Ip::V6, 40)] {
                let quoted_port = Key::Raw(Base::Transport, (8 + header_bytes) * 8, 16);
                packets.push(vec![is_destination_unreachable(ip), is_among(quoted_port, CHECK_PORTS)]);
            }
        }
        packets
    }

    /// The alternative conditions for a packet from a local peer's process to its own port. The socket of a refused
    /// connection is gone before playdead can list it.
    fn sent_to_itself(&self, table: &Table) -> Vec<Vec<Stmt>> {
        let may_be_client =
            self.fault.scope.is_some() || matches!(self.facts.processes, Some(SocketOwner::SharedUsers(..)));
        let mut packets = Vec::new();
        if let Some(is_own) = self.opened()
            && !may_be_client
        {
            for served in table.sets.iter().filter(|set| sets::PORTS.contains(&set.name)) {
                packets.push(vec![is_own.clone(), Stmt::In(served.key.clone(), served.name)]);
            }
        }
        packets
    }
}

/// Makes a rule record the packets that it counts. A jump ends a rule, so it needs a rule of its own with the same
/// conditions. If those cannot be tested twice, the statements from the counter on move into a chain among `endings`.
fn with_recording(mut original: Rule, endings: &mut Vec<Chain>) -> Vec<Rule> {
    for way in [Way::To, Way::From] {
        let Some(position) = original.0.iter().position(|stmt| *stmt == count(way)) else { continue };
        let record = jump(entry_name(way));
        let conditions = &original.0[..position];
        if conditions.iter().all(is_repeatable) {
            return vec![rule(conditions.iter().cloned().chain([record])), original];
        }

        let rules = vec![rule([record]), Rule(original.0.split_off(position))];
        let number = endings.iter().position(|known| known.rules == rules).unwrap_or(endings.len());
        let name = format!("hit{number}");
        if number == endings.len() {
            endings.push(chain(&name, None, rules));
        }
        original.0.push(goto(&name));
        break;
    }
    vec![original]
}

/// False for a random choice and a rate limit.
fn is_repeatable(condition: &Stmt) -> bool {
    match condition {
        Stmt::Is(key, ..) => !matches!(key, Key::Random(_)),
        Stmt::In(..) | Stmt::NotIn(..) => true,
        _ => false,
    }
}

fn entry_name(way: Way) -> &'static str {
    if way == Way::To { "hit_to" } else { "hit_from" }
}

fn has_statement(chain: &Chain, stmt: &Stmt) -> bool {
    chain.rules.iter().any(|rule| rule.0.contains(stmt))
}

fn record_arp_sender() -> Stmt {
    Stmt::Add(vec![Key::ArpSaddr], Ip::V4.name(Recorded::NeighbourRequest.set_names()))
}

fn is_among(port: Key, ports: RangeInclusive<u16>) -> Stmt {
    let range = [ports.start(), ports.end()];
    Stmt::Is(port, Order::Within, range.map(|port| port.to_be_bytes()).concat())
}
