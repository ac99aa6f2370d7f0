//! A partition between processes that share their addresses.
//!
//! Each member's packets are tagged, and dropped on input to the sockets of the members that block it. The sender gets
//! no error. A socket keeps the cgroup in which it or its listener was opened, so older sockets are recognized by their
//! addresses.

use super::super::sets::{PORTS, connection_elements};
use super::statements::{accept, goto, is_ip, is_tcp};
use super::tags::{self, has_tag, tag};
use super::{
    Chain, Compiler, FIRST, FROM, Family, Hook, Ip, Key, LAST, Order, Rule, Set, Stmt, Table, Verdict, chain, rule,
    when, with_extra,
};
use crate::fault::Member;

/// The connections across the partition that were already open, each in its blocked direction.
const OLDER: [&str; 2] = ["older4", "older6"];

/// Which end of a packet a rule examines.
#[derive(Clone, Copy)]
enum End {
    Sender,
    Receiver,
}

impl Compiler<'_> {
    pub(super) fn between_processes(&self) -> Option<Table> {
        let members = &self.fault.members;
        let older: Vec<_> = Ip::BOTH.into_iter().filter_map(|ip| older_connections(members, ip)).collect();

        let from_other_host = Stmt::Is(Key::Iif, Order::Ne, self.facts.loopback.to_ne_bytes().to_vec());
        let mut input = vec![rule([from_other_host, accept()])];
        for set in &older {
            input.push(count_and_drop(vec![is_tcp(), Stmt::In(set.key.clone(), set.name)]));
        }
        let mut chains = Vec::new();
        for (index, member) in members.iter().enumerate().filter(|(_, member)| !member.unheard.is_empty()) {
            let drops = self.drops_at(member, &format!("to_member{index}"));
            input.extend(when(&matches_member(member, End::Receiver), &goto(&drops.name)));
            chains.push(drops);
        }

        // After all other faults, which may need the tag that the packet had before.
        chains.push(chain("output", Some(Hook::Output(LAST + 3)), self.tag_members()));
        chains.push(chain("input", Some(Hook::Input(FIRST)), input));

        // No rule uses the sets of ports, but they record the fault's peers.
        let peers = self.sets.iter().filter(|set| PORTS.contains(&set.name)).cloned();
        self.table(Family::Inet, peers.chain(older).collect(), chains)
    }

    fn tag_members(&self) -> Vec<Rule> {
        let members = &self.fault.members;
        let mut rules = vec![rule([self.oif_is_lo(Order::Ne), accept()])];

        // Another fault relies on these tags.
        let of_failed_members = members.iter().map(|member| tags::opened_by(member.owner_key()));
        for kept in [tags::FORGED_TAG, tags::DOOMED, tags::COPY].into_iter().chain(of_failed_members) {
            rules.push(rule([has_tag(kept), accept()]));
        }

        for member in members {
            let own_tag = tag(tags::sent_by_member(member.owner_key()));
            rules.extend(when(&with_extra(matches_member(member, End::Sender), Some(&own_tag)), &accept()));
        }
        rules
    }

    fn drops_at(&self, receiver: &Member, name: &str) -> Chain {
        let mut rules = Vec::new();
        for index in &receiver.unheard {
            let sender = self.fault.members[*index as usize].owner_key();
            rules.push(count_and_drop(vec![has_tag(tags::sent_by_member(sender))]));
            rules.push(count_and_drop(vec![has_tag(tags::opened_by(sender))]));
        }
        chain(name, None, rules)
    }
}

fn count_and_drop(conditions: Vec<Stmt>) -> Rule {
    rule(conditions.into_iter().chain([Stmt::Count(FROM), Stmt::Do(Verdict::Drop)]))
}

/// The alternative conditions that match one end of a packet to a member's sockets.
fn matches_member(member: &Member, end: End) -> Vec<Vec<Stmt>> {
    let mut alternatives: Vec<_> = member.cgroups.iter().map(|cgroup| vec![Stmt::Opened(cgroup.clone())]).collect();
    for (proto, at) in &member.bound {
        let (ip, address) = Ip::encode(at.ip());
        let [address_key, port_key] = match end {
            End::Sender => [ip.saddr(), Key::Sport],
            End::Receiver => [ip.daddr(), Key::Dport],
        };

        let mut conditions = vec![is_ip(ip)];
        if !at.ip().is_unspecified() {
            conditions.push(Stmt::Is(address_key, Order::Eq, address));
        }
        conditions.push(Stmt::Is(Key::L4proto, Order::Eq, proto.numbers().to_vec()));
        conditions.push(Stmt::Is(port_key, Order::Eq, at.port().to_be_bytes().to_vec()));
        alternatives.push(conditions);
    }
    alternatives
}

/// `None` if there are none of this IP version.
fn older_connections(members: &[Member], ip: Ip) -> Option<Set> {
    let connections = members.iter().flat_map(|member| &member.blocked_connections);
    let elements = connection_elements(ip, connections.copied(), &[]);
    Set::fixed(ip.name(OLDER), vec![ip.saddr(), Key::Sport, ip.daddr(), Key::Dport], elements)
}
