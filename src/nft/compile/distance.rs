//! Adjusts the TTL of packets that are forged for a peer behind routers. Each router would have decremented it.

use ipnet::IpNet;

use super::statements::{accept, is_ip};
use super::{Compiler, Failure, Ip, Key, Order, Rule, Stmt, rule};
use crate::fault::is_single;

/// Linux's initial TTL, for IPv4 (`net.ipv4.ip_default_ttl`) and IPv6 (`net.ipv6.conf.*.hop_limit`).
const TTL: u8 = 64;

impl Compiler<'_> {
    /// Sets the TTL of forged packets. For a packet to another host, this host counts as one more router.
    pub(super) fn in_their_name(&self) -> Vec<Rule> {
        if !self.resets() {
            return Vec::new();
        }
        let mut rules = Vec::new();
        for (peers, hops) in &self.facts.hops {
            let ip = version(peers);
            let here = TTL.saturating_sub(*hops).max(1);
            let set = |order, ttl: u8| {
                let out = self.oif_is_lo(order);
                rule([is_of(ip.saddr(), peers), out, Stmt::Write(ip.ttl(), vec![ttl])])
            };
            if *hops > 0 {
                rules.push(set(Order::Eq, here));
            }
            rules.push(set(Order::Ne, here.saturating_sub(1).max(1)));
        }
        rules
    }

    /// Accepts packets whose TTL expires before the dead host, so that the router replies as `traceroute` expects.
    pub(super) fn before_the_peer(&self) -> Vec<Rule> {
        let of = |(peers, hops): &(IpNet, u8)| {
            let ip = version(peers);
            let ends = Stmt::Is(ip.ttl(), Order::Lt, vec![hops.saturating_add(1)]);
            rule([is_ip(ip), is_of(ip.daddr(), peers), ends, accept()])
        };
        let is_dead = self.fault.kind == Failure::DeadHost;
        let is_behind = |(peer, hops): &&(IpNet, u8)| *hops > 0 && is_single(peer);
        self.facts.hops.iter().filter(|one| is_dead && is_behind(one)).map(of).collect()
    }

    /// Lowers the TTL of a packet before it is rejected, because an ICMP error quotes the packet as it arrived at the
    /// peer.
    pub(super) fn after_the_way(&self, conditions: &[Stmt]) -> Vec<Rule> {
        let quotes = matches!(self.fault.kind, Failure::DeadProcess(_));
        let of = |(peers, hops): &(IpNet, u8)| {
            let ip = version(peers);
            let sent = [is_of(ip.daddr(), peers), Stmt::Is(ip.ttl(), Order::Eq, vec![TTL])];
            let arrived = Stmt::Write(ip.ttl(), vec![TTL.saturating_sub(*hops).max(1)]);
            rule(conditions.iter().cloned().chain(sent).chain([arrived]))
        };
        self.facts.hops.iter().filter(|(_, hops)| quotes && *hops > 0).map(of).collect()
    }
}

fn version(net: &IpNet) -> Ip {
    if net.addr().is_ipv4() { Ip::V4 } else { Ip::V6 }
}

fn is_of(key: Key, net: &IpNet) -> Stmt {
    let [first, last] = match net {
        IpNet::V4(net) => [net.network().octets().to_vec(), net.broadcast().octets().to_vec()],
        IpNet::V6(net) => [net.network().octets().to_vec(), net.broadcast().octets().to_vec()],
    };
    if first == last { Stmt::Is(key, Order::Eq, first) } else { Stmt::Is(key, Order::Within, [first, last].concat()) }
}
