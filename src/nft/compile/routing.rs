//! Rules for traffic that a dead machine would forward. Such packets have no address of the peer.

use super::statements::{goto, is_ip};
use super::{Base, Compiler, Ip, Key, Order, Rule, Stmt, Way, rule};
use crate::fault::Gateway;

const ETHER_DADDR: Key = Key::Raw(Base::Link, 0, 48);
pub(super) const ETHER_SADDR: Key = Key::Raw(Base::Link, 48, 48);

impl Compiler<'_> {
    /// Matches the frames sent to or received from a peer that is a gateway of this host. Unlike a list of routes,
    /// this spares traffic that fails over to another gateway.
    pub(super) fn gateway_frames(&self, way: Way, chain: &'static str) -> Vec<Rule> {
        let key = if way == Way::To { ETHER_DADDR } else { ETHER_SADDR };
        self.for_gateways(way, chain, |gateway| Some(Stmt::Is(key.clone(), Order::Eq, gateway.mac?.to_vec())))
    }

    /// Matches the packets routed to such a peer, for hooks that run before there is a frame.
    pub(super) fn gateway_routes(&self, chain: &'static str) -> Vec<Rule> {
        self.for_gateways(Way::To, chain, |gateway| {
            let (ip, address) = Ip::encode(gateway.address);
            Some(Stmt::Is(Key::Nexthop(ip.kind()), Order::Eq, address))
        })
    }

    /// Matches what this host forwards if it is the dead machine: packets from the other ends for [`Way::To`], and
    /// packets to them for [`Way::From`].
    pub(super) fn forwarded_by_peer(&self, way: Way, chain: &'static str) -> Vec<Rule> {
        let of = |ip: Ip| Some(rule([is_ip(ip)].into_iter().chain(self.other_end(way, ip)?).chain([goto(chain)])));
        Ip::BOTH.into_iter().filter(|_| self.facts.routing.is_dead_router).filter_map(of).collect()
    }

    fn for_gateways(&self, way: Way, chain: &'static str, condition: impl Fn(&Gateway) -> Option<Stmt>) -> Vec<Rule> {
        let of = |gateway: &Gateway| {
            let (ip, _) = Ip::encode(gateway.address);
            let conditions = [is_ip(ip), condition(gateway)?].into_iter().chain(self.other_end(way, ip)?);
            Some(rule(conditions.chain([goto(chain)])))
        };
        self.facts.routing.gateways.iter().filter_map(of).collect()
    }

    fn other_end(&self, way: Way, ip: Ip) -> Option<Vec<Stmt>> {
        self.scope(ip, if way == Way::To { ip.saddr() } else { ip.daddr() })
    }
}
