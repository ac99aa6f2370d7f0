//! Rules for the packets of a dead host that its addresses do not identify: those of addresses that it gets later,
//! broadcasts and multicasts.

use super::hooks::sixteen_bytes;
use super::statements::{accept, goto, is_arp, is_for_many_hosts, is_ip, is_neighbour_discovery};
use super::verdict_chains::{FROM_PEER, TO_PEER};
use super::{Compiler, Ip, Key, Order, Rule, Stmt, rule, sets, when};
use crate::fault::DeadDevices;

impl Compiler<'_> {
    /// Drops what arrives on a dead device, and broadcasts and multicasts on any device that has a peer's address.
    /// Neighbour discovery is exempt: other addresses may need it, and most of it is meant for other hosts.
    pub(super) fn arrived_on_devices(&self) -> Vec<Rule> {
        let mut rules: Vec<_> = self.is_dead_device(&Key::Iif).map(|is_dead| rule([is_dead, goto(TO_PEER)])).collect();
        for device in &self.facts.devices_of_peers {
            let has_arrived = Stmt::Is(Key::IifName, Order::Eq, sixteen_bytes(device));
            for is_sender in self.affected_senders() {
                let conditions = is_for_many_hosts()
                    .map(|for_many| [vec![has_arrived.clone(), for_many], is_sender.clone()].concat());
                rules.extend(when(&conditions, &goto(TO_PEER)));
            }
        }
        if !rules.is_empty() {
            rules.insert(0, rule([is_neighbour_discovery(), accept()]));
        }
        rules
    }

    /// The alternative conditions for a packet from a host that the fault applies to.
    fn affected_senders(&self) -> Vec<Vec<Stmt>> {
        if self.fault.with.is_empty() {
            return vec![Vec::new()];
        }
        Ip::BOTH.into_iter().filter_map(|ip| self.scope(ip, ip.saddr())).collect()
    }

    /// Drops the peers' broadcasts and multicasts on a `--with` host. Their destination is not in the `--with` set.
    pub(super) fn arrived_from_peers(&self) -> Vec<Rule> {
        let mut rules = Vec::new();
        if !self.facts.is_with_host {
            return rules;
        }
        for ip in Ip::BOTH {
            let Some(hosts) = self.set(ip.name(sets::HOSTS)) else { continue };
            let is_from_peer = Stmt::In(vec![ip.saddr()], hosts.name);
            rules.extend(is_for_many_hosts().map(|for_many| rule([for_many, is_from_peer.clone(), goto(FROM_PEER)])));
        }
        rules
    }

    /// Sends what leaves through a dead device to `chain`.
    pub(super) fn sent_on_dead_devices(&self, chain: &str) -> Vec<Rule> {
        self.is_dead_device(&Key::Oif).map(|is_dead| rule([is_dead, goto(chain)])).collect()
    }

    /// The same for the egress hook, which sees every protocol. Frames such as those of LLDP are no hits.
    pub(super) fn frames_on_dead_devices(&self) -> Vec<Rule> {
        let mut rules = Vec::new();
        for is_dead in self.is_dead_device(&Key::Oif) {
            rules.extend(Ip::BOTH.map(|ip| rule([is_dead.clone(), is_ip(ip), goto(FROM_PEER)])));
            if self.silences_neighbours() {
                rules.push(rule([is_dead.clone(), is_arp(), goto(FROM_PEER)]));
                rules.push(rule([is_dead, Stmt::RedirectToLo]));
            }
        }
        rules
    }

    /// The alternative conditions for the index of a dead device.
    fn is_dead_device(&self, device: &Key) -> impl Iterator<Item = Stmt> {
        let (order, indexes) = match &self.facts.dead_devices {
            DeadDevices::All => (Order::Ne, std::slice::from_ref(&self.facts.loopback)),
            DeadDevices::Listed(indexes) => (Order::Eq, indexes.as_slice()),
        };
        indexes.iter().map(move |index| Stmt::Is(device.clone(), order, index.to_ne_bytes().to_vec()))
    }
}
