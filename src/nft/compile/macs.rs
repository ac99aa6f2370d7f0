//! Rules for addresses that move between hosts. The sender's MAC address decides whether a frame comes from a peer.

use std::collections::BTreeSet;

use super::super::element::Element;
use super::hooks::on_lo;
use super::routing::ETHER_SADDR;
use super::statements::{accept, goto, is_arp, is_ip};
use super::verdict_chains::FROM_PEER;
use super::{Compiler, Family, Ip, Key, Rule, Set, Stmt, rule, sets};
use crate::fault::{Fault, Mac, NetnsFacts};

/// The set of [`MacAddresses::blocked`](crate::fault::MacAddresses::blocked).
pub const BLOCKED_MACS: &str = "blocked_macs";
/// The set of [`MacAddresses::connected`](crate::fault::MacAddresses::connected).
pub const CONNECTED_MACS: &str = "connected_macs";
/// The sets of [`NetnsFacts::movable`].
const MOVABLE: [&str; 2] = ["movable4", "movable6"];

impl Compiler<'_> {
    /// The rules for incoming packets that precede those which match the peers' IP addresses.
    pub(super) fn by_sender(&self, family: Family) -> Vec<Rule> {
        let mut rules = Vec::new();
        if family == Family::Inet && self.fault.is_share() {
            // This host has taken over the address.
            for ip in Ip::BOTH {
                let Some(hosts) = self.set(ip.name(sets::HOSTS)) else { continue };
                rules.push(rule([on_lo(), Stmt::In(vec![ip.saddr()], hosts.name), accept()]));
            }
        }

        for Sender { is_protocol, ip, address } in self.senders_in(family) {
            if self.set(CONNECTED_MACS).is_some()
                && let Some(movable) = self.set(ip.name(MOVABLE))
            {
                let is_taken_over = [is_among(CONNECTED_MACS), Stmt::In(vec![address], movable.name), accept()];
                rules.push(rule(is_protocol.clone().into_iter().chain(is_taken_over)));
            }
            if self.set(BLOCKED_MACS).is_some() {
                rules.push(rule(is_protocol.into_iter().chain([is_among(BLOCKED_MACS), goto(FROM_PEER)])));
            }
        }
        rules
    }

    /// The protocols that the fault blocks in a table of this family.
    fn senders_in(&self, family: Family) -> Vec<Sender> {
        let arp = |is_protocol| Sender { is_protocol, ip: Ip::V4, address: Key::ArpSaddr };
        if family == Family::Arp {
            return vec![arp(None)];
        }
        let mut senders =
            Vec::from(Ip::BOTH.map(|ip| Sender { is_protocol: Some(is_ip(ip)), ip, address: ip.saddr() }));
        if family == Family::Bridge && self.silences_neighbours() {
            senders.push(arp(Some(is_arp())));
        }
        senders
    }
}

/// Where a protocol has the IP address of its sender.
struct Sender {
    is_protocol: Option<Stmt>,
    ip: Ip,
    address: Key,
}

fn is_among(macs: &'static str) -> Stmt {
    Stmt::In(vec![ETHER_SADDR], macs)
}

/// The sets of this module that have elements.
pub(super) fn sets(fault: &Fault, facts: &NetnsFacts) -> Vec<Set> {
    let macs = [mac_set(BLOCKED_MACS, &fault.macs.blocked), mac_set(CONNECTED_MACS, &fault.macs.connected)];
    let movable = Ip::BOTH.map(|ip| sets::addresses(ip.name(MOVABLE), ip, &facts.movable));
    macs.into_iter().chain(movable).flatten().collect()
}

fn mac_set(name: &'static str, macs: &BTreeSet<Mac>) -> Option<Set> {
    Set::fixed(name, vec![ETHER_SADDR], macs.iter().map(|mac| Element::one(&[mac])).collect())
}
