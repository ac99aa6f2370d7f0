//! `--except`: rules at the head of every base chain accept excepted traffic before the fault's rules see it.
//!
//! They do not spare ICMP errors, or the fragments of a packet after the first.

use super::nat::is_dnat;
use super::statements::{accept, is_arp, is_neighbour_discovery};
use super::tags::{self, lacks_tag};
use super::{Chain, Compiler, Family, Hook, Ip, Key, Order, Set, Stmt, rule, sets};

/// The ICMPv6 types of neighbour solicitations and advertisements, which have a target address.
const HAS_TARGET: [u8; 2] = [135, 136];

/// The conditions of one rule.
type Match = Vec<Stmt>;

impl Compiler<'_> {
    /// Adds the exceptions, including those of a slow or lossy fault, to the sets and base chains of one table.
    pub(super) fn insert_exceptions(&self, family: Family, table_sets: &mut Vec<Set>, chains: &mut [Chain]) {
        let neighbours = if self.silences_neighbours() { &self.facts.spared_neighbours[..] } else { &[] };
        let sets = sets::exceptions(self.fault, neighbours);
        let mut matches = match family {
            Family::Inet => [by_endpoint(), self.by_original_destination(), ndp()].concat(),
            Family::Netdev | Family::Bridge => [by_endpoint(), ndp(), arp(family)].concat(),
            Family::Arp => arp(family),
            // These tables see only packets that the inet table has tagged.
            Family::Ip | Family::Ip6 => Vec::new(),
        };
        let has_set = |stmt: &Stmt| matches!(stmt, Stmt::In(_, name) if sets.iter().any(|set| set.name == *name));
        matches.retain(|conditions| conditions.iter().any(has_set));
        matches.extend(self.skipped_on_bad_link(family, table_sets));
        for chain in chains.iter_mut().filter(|chain| chain.hook.is_some()) {
            // A packet that was rerouted to lo to be dropped has a loopback address now, which may be excepted.
            let sees_doomed = family == Family::Inet && matches!(chain.hook, Some(Hook::Prerouting(_)));
            let not_doomed = if sees_doomed { Some(lacks_tag(tags::DOOMED)) } else { None };
            let accepting = |conditions: &Match| rule(not_doomed.iter().chain(conditions).cloned().chain([accept()]));
            chain.rules.splice(0..0, matches.iter().map(accepting));
        }
        table_sets.extend(sets);
    }

    /// Matches connections that were addressed to an exception before DNAT. Without NAT this must not load conntrack.
    fn by_original_destination(&self) -> Vec<Match> {
        if !self.facts.translates {
            return Vec::new();
        }
        let mut matches = Vec::new();
        for ip in Ip::BOTH {
            let address = Key::CtOriginalDaddr(ip.kind());
            matches.push(vec![is_dnat(), Stmt::In(vec![address.clone()], ip.name(sets::EXCEPT_HOSTS))]);
            let port = Stmt::In(vec![address, Key::L4proto, Key::CtOriginalDport], ip.name(sets::EXCEPT_PORTS));
            // nft needs the protocol to know the type of the port.
            let is_proto = |proto: &u8| Stmt::Is(Key::L4proto, Order::Eq, vec![*proto]);
            matches
                .extend(self.fault.proto.numbers().iter().map(|proto| vec![is_dnat(), is_proto(proto), port.clone()]));
        }
        matches
    }
}

/// Matches packets whose source or destination is an exception.
fn by_endpoint() -> Vec<Match> {
    let mut matches = Vec::new();
    for ip in Ip::BOTH {
        for (address, port) in [(ip.saddr(), Key::Sport), (ip.daddr(), Key::Dport)] {
            matches.push(vec![Stmt::In(vec![address.clone()], ip.name(sets::EXCEPT_HOSTS))]);
            matches.push(vec![Stmt::In(vec![address, Key::L4proto, port], ip.name(sets::EXCEPT_PORTS))]);
        }
    }
    matches
}

/// Matches NDP from, to or about a spared neighbour.
fn ndp() -> Vec<Match> {
    let by_address = |key| vec![is_neighbour_discovery(), Stmt::In(vec![key], Ip::V6.name(sets::SPARED))];
    let has_target = Stmt::Is(Key::Icmp6Type, Order::Within, HAS_TARGET.to_vec());
    let by_target = vec![has_target, Stmt::In(vec![sets::sought_key()], sets::SPARED_SOUGHT)];
    vec![by_address(Key::Saddr6), by_address(Key::Daddr6), by_target]
}

/// Matches ARP from or to a spared neighbour.
fn arp(family: Family) -> Vec<Match> {
    let by_address = |key| {
        let is_spared = Stmt::In(vec![key], Ip::V4.name(sets::SPARED));
        if family == Family::Arp { vec![is_spared] } else { vec![is_arp(), is_spared] }
    };
    vec![by_address(Key::ArpSaddr), by_address(Key::ArpDaddr)]
}
