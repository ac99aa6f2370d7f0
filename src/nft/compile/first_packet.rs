//! Keeps a connection on the dead backend that NAT chose for it.
//!
//! Conntrack stores a connection only after its first packet has passed every `inet` hook. If that packet were dropped
//! in the forward hook, NAT would choose again for the retransmission, and the client would reach another backend. So
//! the packet is only tagged there, and dropped at the egress hook.

use super::hooks::{by_bridge, covered_key};
use super::nat::is_dnat;
use super::statements::accept;
use super::tags::{self, has_tag, lacks_tag, tag};
use super::{
    COVERED_SET, Chain, Compiler, Failure, Hook, Key, LAST, Order, Rule, Stmt, Verdict, Way, chain, chains, rule,
};

impl Compiler<'_> {
    /// Changes the final rule of a `dead-host` verdict chain so that it tags a first packet instead of dropping it.
    pub(super) fn tag_first_packet(&self, chain: &mut Chain) {
        let Some(drop) = chain.rules.pop_if(|_| self.defers_first_packet()) else { return };
        let is_first = [is_dnat(), is_first_packet(), Stmt::In(covered_key(), COVERED_SET)];
        let count = drop.0.iter().filter(|stmt| matches!(stmt, Stmt::Count(_))).cloned();
        let defer = rule(is_first.into_iter().chain(count).chain([tag(tags::DROP_AT_EGRESS), accept()]));
        chain.rules.extend([defer, drop]);
    }

    /// Drops the tagged packets. A bridged packet leaves by a port without passing the bridge device.
    pub(super) fn drop_tagged(&self) -> Vec<Chain> {
        if !self.defers_first_packet() {
            return Vec::new();
        }
        let drop = rule([is_tagged(), Stmt::Do(Verdict::Drop)]);
        let devices = [&self.facts.devices[..], &self.facts.ports].concat();
        // The other egress chains would count the packet again.
        chains("egress_tagged", |first, devices| Hook::Egress(first - 1, devices), &devices, &[drop])
    }

    /// If the peer's neighbour entry is stale, `br_netfilter` sends a DNATed packet through the bridge device before
    /// the forward hook. This chain tags such a packet for [`allow_detour`](Self::allow_detour).
    pub(super) fn tag_detour(&self) -> Chain {
        let of = |ends: Vec<Stmt>| {
            rule([by_bridge(), is_dnat(), is_first_packet()].into_iter().chain(ends).chain([tag(tags::DETOUR)]))
        };
        let rules = self.matches(Way::To).into_iter().filter(|_| self.has_detour()).map(of).collect();
        chain("prerouting_translated", Some(Hook::Prerouting(LAST)), rules)
    }

    /// Lets the packet pass the egress hook of the bridge device. The forward hook still handles it.
    pub(super) fn allow_detour(&self) -> Option<Rule> {
        if !self.has_detour() {
            return None;
        }
        Some(rule([has_tag(tags::DETOUR), accept()]))
    }

    fn has_detour(&self) -> bool {
        self.defers_first_packet() && self.fault.direction.to() && !self.facts.ports.is_empty()
    }

    fn defers_first_packet(&self) -> bool {
        self.fault.kind == Failure::DeadHost && self.facts.is_nat_router() && self.has_egress_hook()
    }
}

pub(super) fn is_first_packet() -> Stmt {
    Stmt::Is(Key::Confirmed, Order::Eq, vec![0; 4])
}

pub(super) fn is_tagged() -> Stmt {
    has_tag(tags::DROP_AT_EGRESS)
}

pub(super) fn is_untagged() -> Stmt {
    lacks_tag(tags::DROP_AT_EGRESS)
}
