//! Diverts the connections that were addressed to a peer and then DNATed.

use std::time::Duration;

use super::super::statements::{accept, goto};
use super::super::{
    Chain, Compiler, Hook, Ip, Key, LAST, Order, Rule, Set, Stmt, Update, Way, chain, filled, rule, when,
};
use super::{Side, divert_chain, is_mark, mark};

/// The DNATed connections to the peers, with the addresses and ports that their replies arrive with.
const FLOWS: [&str; 2] = ["flows4", "flows6"];
const FLOW_TIMEOUT: Duration = Duration::from_secs(600);
/// With the line number, marks a DNATed packet for the egress hook, which cannot query conntrack.
const DNAT_MARK: u32 = 0x5c00_0000;

impl Compiler<'_> {
    fn dnat_mark(&self) -> u32 {
        DNAT_MARK | u32::from(self.line().number) << 16
    }

    /// Marks the packets that were addressed to a peer before DNAT. Rules for SNAT have used the old mark by then.
    pub(super) fn mark_dnat(&self) -> Option<Chain> {
        let is_forwarded = Stmt::Is(Key::Iif, Order::Ne, vec![0; 4]);
        let was_diverted = |ip: Ip| {
            let was_local = self.is_local(ip, Key::CtOriginalDaddr(ip.kind()))?;
            Some(rule([is_forwarded.clone(), was_local, accept()]))
        };
        let marking = when(&self.matches_translated(Way::To), &mark(self.dnat_mark()));
        let rules = Ip::BOTH.into_iter().filter_map(was_diverted).chain(marking).collect();
        let mut chain = chain("postrouting", Some(Hook::Postrouting(LAST)), rules);
        self.spare_proxy(&mut chain);
        self.facts.translates.then_some(chain)
    }

    /// Diverts the packets that [`mark_dnat`](Self::mark_dnat) has marked, and remembers their connections.
    pub(super) fn record_dnat(&self) -> Vec<Rule> {
        if !self.facts.translates {
            return Vec::new();
        }
        let record = |ip: Ip| {
            let set = ip.name(FLOWS);
            let key = reply_key(ip, Side::Egress);
            rule([is_mark(self.dnat_mark()), Stmt::Update(Update { set, key, timeout: FLOW_TIMEOUT, over: None })])
        };
        let mut divert = vec![is_mark(self.dnat_mark()), mark(0)];
        if self.affects(Way::To) {
            divert.push(goto(divert_chain(Side::Egress, Way::To)));
        }

        let mut rules = Vec::new();
        if self.affects(Way::From) {
            rules.extend(Ip::BOTH.map(record));
        }
        rules.push(Rule(divert));
        rules
    }

    pub(super) fn select_dnat_replies(&self) -> Vec<Rule> {
        let is_reply = Ip::BOTH.map(|ip| vec![Stmt::In(reply_key(ip, Side::Ingress), ip.name(FLOWS))]);
        let divert = goto(divert_chain(Side::Ingress, Way::From));
        if self.facts.translates && self.affects(Way::From) { when(&is_reply, &divert) } else { Vec::new() }
    }
}

/// The source and destination of a reply, as found in the outgoing request or in the incoming reply.
fn reply_key(ip: Ip, side: Side) -> Vec<Key> {
    match side {
        Side::Egress => vec![ip.daddr(), Key::Dport, ip.saddr(), Key::Sport],
        Side::Ingress => vec![ip.saddr(), Key::Sport, ip.daddr(), Key::Dport],
    }
}

pub(super) fn flows(ip: Ip) -> Set {
    filled(ip.name(FLOWS), reply_key(ip, Side::Ingress), FLOW_TIMEOUT)
}
