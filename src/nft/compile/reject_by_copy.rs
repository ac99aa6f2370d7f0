//! Rejects this host's own packets where the egress hook cannot.
//!
//! Rejecting a packet in the output hook drops it, so its sender gets EPERM. Instead, a copy is rejected and the
//! original is silently discarded on lo. This covers devices without an egress hook, and datagrams that will be
//! fragmented, since fragments cannot be rejected. On a kernel without `dup`, the original is rejected.

use super::hooks::rerouting;
use super::statements::{accept, goto, is_not_tcp, is_tcp};
use super::tags::{self, has_tag, tag};
use super::verdict_chains::{REFUSE, doomed};
use super::{
    Base, Chain, Compiler, FIRST, Failure, Family, Feature, Hook, Ip, Key, Order, Rule, Stmt, Table, Way, chain, rule,
    when, with_extra,
};

const ANSWER: &str = "answer";
/// The minimum MTU of IPv6. Longer packets may be fragmented.
const MIN_MTU: u16 = 1280;
/// The length field of an IPv6 packet excludes the header.
const HEADER6: u16 = 40;

impl Compiler<'_> {
    /// The table that makes the copies. Only the `ip` and `ip6` families support `dup`.
    pub(super) fn copies(&self, ip: Ip) -> Option<Table> {
        if !self.rejects_copies() || self.matches_of(Way::To, ip).is_empty() {
            return None;
        }
        let aside = |conditions: Option<Stmt>, copy: Stmt| {
            let refused = [has_tag(self.refusal_tag())].into_iter().chain(conditions);
            rule(refused.chain([tag(tags::COPY), copy]).chain(doomed(ip)))
        };

        let mut rules = Vec::new();
        if self.resets() {
            // Copy to lo, where the code that closes open connections captures the client's segments.
            rules.push(aside(Some(is_tcp()), Stmt::CopyTo(ip.loopback())));
        }
        // An ICMP error about a packet on lo would need the peer's address as its source, which this host does not
        // have.
        rules.push(aside(None, Stmt::CopyOnward(ip.daddr())));
        if self.copies_answers() {
            let copy = [has_tag(tags::ANSWER), tag(tags::DOOMED), Stmt::CopyTo(ip.loopback())];
            rules.push(rule(copy.into_iter().chain(doomed(ip))));
        }

        let family = if ip == Ip::V4 { Family::Ip } else { Family::Ip6 };
        self.table(family, Vec::new(), vec![chain("copy", Some(Hook::Reroute(FIRST + 2)), rules)])
    }

    /// Rejects outgoing copies. Copies to lo are rejected when they come back in.
    pub(super) fn answer(&self) -> Chain {
        let mut rules = Vec::new();
        if self.rejects_copies() {
            if self.resets() {
                rules.push(rule([is_tcp(), accept()]));
            }
            // The kernel does not limit the errors that it sends to itself.
            let local = with_extra(self.local_datagrams_before_dnat(), Some(&has_tag(tags::COPY)));
            rules.extend(when(&local, &goto(REFUSE)));
            rules.extend(self.after_the_way(&[has_tag(tags::COPY)]));
            rules.extend(self.refused_unlimited(&[has_tag(tags::COPY)]));
        }
        // A base chain would cost every other program time, so a scoped fault's output chain continues here.
        let hook = self.fault.scope.is_none().then_some(Hook::Output(FIRST + 1));
        chain(ANSWER, hook, rules)
    }

    /// Passes copies on to [`answer`](Self::answer), and selects datagrams for rejection before they are fragmented or NATed.
    pub(super) fn whole(&self) -> Vec<Rule> {
        if !self.rejects_copies() {
            return Vec::new();
        }
        let out = || self.oif_is_lo(Order::Ne);
        let of = |ip: Ip| {
            let long = [is_not_tcp(), is_long(ip), out()];
            let whole = self.matches_of(Way::To, ip).into_iter().map(move |stmts| [&stmts[..], &long].concat());
            when(&whole.collect::<Vec<_>>(), &goto(rerouting(Way::To)))
        };

        let copies = rule([has_tag(tags::COPY), if self.fault.scope.is_some() { goto(ANSWER) } else { accept() }]);
        let mut rules = vec![copies];
        // If rules cannot reroute the datagrams, their senders would get EPERM instead.
        if self.fault.kind != Failure::Rebooted && self.facts.rewrites {
            rules.extend(Ip::BOTH.into_iter().flat_map(of));
        }
        rules.extend(when(&self.local_datagrams_before_dnat(), &goto(rerouting(Way::To))));
        rules
    }

    /// playdead reads the answers to its sequence number probes on lo. Without the egress hook, a local peer's answer
    /// gets there with its destination overwritten, so an unchanged copy is sent as well.
    pub(super) fn copies_answers(&self) -> bool {
        self.rejects_copies() && self.speaks_for_others() && !self.has_egress_hook()
    }

    /// Selects a packet for [`copies`](Self::copies). Any fault's table may make the copy, so faults that send it to
    /// different places need different tags.
    pub(super) fn refusal_tag(&self) -> u32 {
        if self.resets() { tags::REFUSED } else { tags::UNREACHABLE }
    }

    pub(super) fn can_copy(&self) -> bool {
        self.facts.support.has(Feature::Dup)
    }

    fn rejects_copies(&self) -> bool {
        self.fault.kind.refuses() && self.fault.direction.to() && self.can_copy()
    }

    /// Whether TCP is rejected with RST.
    pub(super) fn resets(&self) -> bool {
        self.fault.kind.properties().resets
    }
}

fn is_long(ip: Ip) -> Stmt {
    let (bit, longest) = match ip {
        Ip::V4 => (16, MIN_MTU),
        Ip::V6 => (32, MIN_MTU - HEADER6),
    };
    let lengths = [(longest + 1).to_be_bytes(), u16::MAX.to_be_bytes()].concat();
    Stmt::Is(Key::Raw(Base::Network, bit, 16), Order::Within, lengths)
}
