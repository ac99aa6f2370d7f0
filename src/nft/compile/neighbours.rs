//! Rules for ARP and neighbour discovery. A dead host answers neither.

use super::statements::{goto, is_arp};
use super::verdict_chains::{FROM_PEER, TO_PEER};
use super::{
    Compiler, DropMethod, FIRST, Failure, Family, Hook, Ip, Key, Order, Rule, Stmt, Table, Way, chain, rule, sets,
};
use crate::fault::Direction;

/// An NDP neighbour solicitation (RFC 4861).
const SOLICITATION: u8 = 135;

impl Compiler<'_> {
    /// Whether this host's own ARP requests and neighbour solicitations may leave, since the replies are dropped
    /// anyway.
    pub(super) fn sends_neighbour_requests(&self) -> bool {
        self.fault.kind == Failure::DeadHost && self.fault.direction == Direction::Both
    }

    /// Matches neighbour solicitations for a peer that is local or behind a bridge.
    pub(super) fn sought(&self, end: Stmt) -> Vec<Rule> {
        let scope = self.scope(Ip::V6, Key::Saddr6);
        match (self.set(sets::SOUGHT), scope, self.silences_neighbours()) {
            (Some(set), Some(scope), true) => {
                let target = Stmt::In(vec![sets::sought_key()], set.name);
                vec![rule([asks(), target].into_iter().chain(scope).chain([end]))]
            }
            _ => Vec::new(),
        }
    }

    pub(super) fn arp(&self) -> Option<Table> {
        if !self.silences_neighbours() {
            return None;
        }
        let fates = [Way::To, Way::From].map(|way| self.chain_for_any_frame(way, DropMethod::Drop));
        let [to, from] = [0, 1].map(|i| !fates[i].rules.is_empty());
        let mut inward = self.arp_rules(Family::Arp, to, from);
        let mut outward =
            self.arp_rules(Family::Arp, to && !self.sends_neighbour_requests(), from && self.filters_own_packets());
        if from {
            inward.splice(0..0, self.by_sender(Family::Arp));
            outward.extend(self.sent_on_dead_devices(FROM_PEER));
        }
        let [to_peer, from_peer] = fates;
        let chains = vec![
            to_peer,
            from_peer,
            chain("prerouting", Some(Hook::Input(FIRST)), inward),
            chain("output", Some(Hook::Output(FIRST)), outward),
        ];
        self.table(Family::Arp, self.sets.clone(), chains)
    }

    pub(super) fn arp_rules(&self, family: Family, to: bool, from: bool) -> Vec<Rule> {
        let Some(hosts) = self.set(Ip::V4.name(sets::HOSTS)) else { return Vec::new() };
        let ends = [(from, Key::ArpSaddr, Key::ArpDaddr, FROM_PEER), (to, Key::ArpDaddr, Key::ArpSaddr, TO_PEER)];
        let of = |(_, peer, other, fate): (bool, Key, Key, &'static str)| {
            let scope = self.scope(Ip::V4, other)?;
            let mut stmts = Vec::new();
            if family == Family::Bridge {
                stmts.push(is_arp());
            }
            stmts.push(Stmt::In(vec![peer], hosts.name));
            stmts.extend(scope);
            stmts.push(goto(fate));
            Some(Rule(stmts))
        };
        ends.into_iter().filter(|(judged, ..)| *judged).filter_map(of).collect()
    }
}

/// Matches a neighbour solicitation.
pub(super) fn asks() -> Stmt {
    Stmt::Is(Key::Icmp6Type, Order::Eq, vec![SOLICITATION])
}
