//! Rules for a namespace that has NAT.
//!
//! The other rules see a packet before DNAT or after SNAT. A connection's real endpoints appear together only between
//! the two: in the forward hook, at the end of the output hook and at the start of the input hook.
//!
//! These rules use conntrack, so they are added only where NAT has already turned it on.
//!
//! On the host that does the NAT, a UDP send on a NATed flow can fail with `EPERM`. An inbound sidecar, or a
//! transparent proxy on a router, fails together with the peer.

use super::super::key::{FIN, RST, SYN};
use super::hooks::{LOCAL, by_bridge, fib, rerouting, sixteen_bytes};
use super::statements::{accept, carries_data, goto, has_flags, is_ip, is_tcp, is_udp, jump};
use super::tags::{self, has_tag, tag};
use super::verdict_chains::{FROM_PEER, REFUSE, TO_PEER};
use super::{Chain, Compiler, Failure, Fault, Ip, Key, Order, Rule, Stmt, Verdict, Way, chain, rule, when, with_extra};
use crate::fault::{NetnsFacts, Proto};

/// The values of `ct direction`.
pub(super) const ORIGINAL: u8 = 0;
pub(super) const REPLY: u8 = 1;

const UNTRACK_ACKS: &str = "untrack_acks";

impl Compiler<'_> {
    /// Whether SNAT can hide a `--with` or `--except` address, or a scope's flow, from the rules that run before DNAT
    /// and after SNAT.
    pub(super) fn matches_before_snat(&self) -> bool {
        let Fault { with, except, scope, .. } = self.fault;
        self.facts.translates && !(with.is_empty() && except.is_empty() && scope.is_none())
    }

    /// Whether this host's packets to the peers are filtered only at the end of the output hook. Before that, it is
    /// not known whether a packet goes to a proxy, or will match again after DNAT and be lost twice as often.
    pub(super) fn filters_after_dnat(&self) -> bool {
        self.facts.spares_proxy() || (self.facts.translates && self.is_lossy() && self.fault.scope.is_some())
    }

    /// Handles connections that were addressed to a peer and then DNATed.
    pub(super) fn translated(&self, to: bool, from: bool, refuses: bool) -> Vec<Rule> {
        let mut rules = Vec::new();
        if refuses || to {
            let chain = if refuses { REFUSE } else { TO_PEER };
            rules.extend(when(&self.matches_translated(Way::To), &goto(chain)));
        }
        if from {
            rules.extend(when(&self.matches_translated(Way::From), &goto(FROM_PEER)));
        }
        rules
    }

    /// Handles this host's packets after DNAT.
    pub(super) fn output_translated(&self, to: bool, refuses: bool) -> Vec<Rule> {
        if !refuses && !to {
            return Vec::new();
        }
        let chain = if refuses { REFUSE } else { rerouting(Way::To) };
        let mut rules = when(&self.matches_translated(Way::To), &goto(chain));
        if !rules.is_empty() && matches!(self.fault.kind, Failure::DeadProcess(_)) {
            // A reject in this hook makes `sendto` fail with EPERM. The input hook rejects local datagrams instead.
            rules.insert(0, rule([is_udp(), fib(Order::Eq, LOCAL), accept()]));
        }
        // The egress hook would apply the loss a second time.
        if self.matches_before_snat() && !self.is_lossy() {
            rules.extend(when(&with_extra(self.matches(Way::To), Some(&is_dnat())), &goto(chain)));
        }
        if self.filters_after_dnat() {
            // The output device is still the one from before DNAT.
            let is_local = || rule([fib(Order::Eq, LOCAL), accept()]);
            rules.push(if self.facts.spares_proxy() { self.is_covered() } else { is_local() });
            rules.extend(when(&self.matches(Way::To), &goto(chain)));
        }
        rules
    }

    /// Matches datagrams to a local address of a dead process, such as a published port. They are rejected before
    /// DNAT, which may take them to another host, and after which their sender would get EPERM.
    pub(super) fn local_datagrams_before_dnat(&self) -> Vec<Vec<Stmt>> {
        let NetnsFacts { translates, rewrites, here, .. } = self.facts;
        let applies = *translates && *rewrites && !here.is_empty() && self.fault.proto != Proto::Tcp;
        if !applies || !matches!(self.fault.kind, Failure::DeadProcess(_)) {
            return Vec::new();
        }
        let matches = Ip::BOTH.into_iter().flat_map(|ip| self.matches_incoming(Way::To, ip));
        matches.map(|conditions| [vec![is_udp(), self.oif_is_lo(Order::Eq)], conditions].concat()).collect()
    }

    /// Handles replies to this host while they have the real addresses of both ends.
    pub(super) fn input_before_snat(&self, from: bool) -> Vec<Rule> {
        if !from || !self.matches_before_snat() {
            return Vec::new();
        }
        let of = |nat: Stmt| when(&with_extra(self.matches(Way::From), Some(&nat)), &goto(FROM_PEER));
        let mut rules = Vec::new();
        if !self.is_lossy() {
            rules.extend(of(is_dnat()));
        }
        // The prerouting hook cannot recognize a scope's flow while the reply has the address and port that SNAT chose.
        if self.fault.scope.is_some() {
            rules.extend(of(is_snat()));
        }
        rules
    }

    /// Handles packets from other hosts that DNAT sent to a local peer. This host's own pass the prerouting hook later.
    pub(super) fn dnat_to_local_peer(&self, to: bool) -> Vec<Rule> {
        let is_remote = Stmt::Is(Key::IifName, Order::Ne, sixteen_bytes("lo"));
        let conditions = with_extra(self.matches_local_backend(Way::To, ORIGINAL), Some(&is_remote));
        if to { when(&conditions, &goto(TO_PEER)) } else { Vec::new() }
    }

    /// Handles a local peer's replies before they get back the address that the client connected to.
    pub(super) fn dnat_from_local_peer(&self, from: bool) -> Vec<Rule> {
        let conditions = self.matches_local_backend(Way::From, REPLY);
        if from { when(&conditions, &goto(rerouting(Way::From))) } else { Vec::new() }
    }

    fn matches_local_backend(&self, way: Way, direction: u8) -> Vec<Vec<Stmt>> {
        // The other rules would apply the loss a second time if DNAT changes only the port.
        if !self.facts.translates || self.facts.here.is_empty() || self.is_lossy() {
            return Vec::new();
        }
        let matches = Ip::BOTH.into_iter().flat_map(|ip| self.matches_incoming(way, ip));
        matches.map(|conditions| [conditions, vec![is_dnat(), has_direction(direction)]].concat()).collect()
    }

    /// With `br_netfilter`, a packet that is DNATed to a peer on the same bridge passes no egress hook.
    pub(super) fn dnat_within_bridge(&self, to: bool) -> Vec<Rule> {
        if !to || !self.has_nat_and_bridge() {
            return Vec::new();
        }
        let conditions = with_extra(with_extra(self.matches(Way::To), Some(&by_bridge())), Some(&is_dnat()));
        when(&conditions, &goto(TO_PEER))
    }

    /// The kernel sends the RST for a bridged packet straight to the bridge port, without reverse NAT. Undoing the
    /// DNAT before the reject gives the RST the address that the client connected to.
    pub(super) fn undo_dnat_before_reset(&self, refuse: &mut Chain) {
        let rejects = |rule: &Rule| rule.0.iter().any(|stmt| matches!(stmt, Stmt::Reject(_)));
        let Some(first_reject) = refuse.rules.iter().position(rejects) else { return };
        if !self.has_nat_and_bridge() || !self.resets() {
            return;
        }
        let undo = |ip: Ip| {
            let address = Stmt::Copy(ip.daddr(), Key::CtOriginalDaddr(ip.kind()));
            let port = Stmt::Copy(Key::TcpDport, Key::CtOriginalDport);
            rule([is_ip(ip), is_tcp(), by_bridge(), is_dnat(), has_direction(ORIGINAL), address, port])
        };
        refuse.rules.splice(first_reject..first_reject, Ip::BOTH.map(undo));
    }

    /// Lets a connection pass that `REDIRECT` sent to a local proxy: a real failure affects only the proxy's own
    /// connection to the peer.
    pub(super) fn spare_proxy(&self, chain: &mut Chain) {
        if self.facts.spares_proxy() && !chain.rules.is_empty() {
            let is_local = |ip: Ip| Stmt::Is(Key::CtReplySaddr(ip.kind()), Order::Eq, ip.loopback());
            chain.rules.splice(0..0, Ip::BOTH.map(|ip| rule([is_ip(ip), is_dnat(), is_local(ip), accept()])));
        }
    }

    /// A forged probe for sequence numbers is invalid to conntrack and would not be NATed, so it already has the
    /// addresses that its receiver expects. A forged FIN or RST must be tracked, or later packets would be invalid.
    pub(super) fn untracked(&self) -> Option<Rule> {
        if !self.facts.translates || !self.speaks_for_others() {
            return None;
        }
        let is_probe = Stmt::Is(Key::TcpFlags(FIN | RST), Order::Eq, vec![0]);
        Some(rule([has_tag(tags::FORGED_TAG), is_probe, Stmt::NoTrack]))
    }

    /// Exempts this host's bare ACKs to a dead process from DNAT, after which the output hook would drop them. They then
    /// reach lo, where playdead reads from them which sequence number a client expects of the FIN.
    pub(super) fn untrack_acks(&self) -> Chain {
        let mut rules = Vec::new();
        if self.has_acks_to_untrack() {
            let others = [carries_data(), vec![has_flags(SYN | FIN | RST)]];
            rules = when(&others, &Stmt::Do(Verdict::Return));
            rules.push(rule([is_tcp(), Stmt::NoTrack]));
        }
        chain(UNTRACK_ACKS, None, self.by_age(Way::To, rules))
    }

    /// Leads to [`untrack_acks`](Self::untrack_acks).
    pub(super) fn acks_before_dnat(&self) -> Vec<Rule> {
        if self.has_acks_to_untrack() { when(&self.matches(Way::To), &jump(UNTRACK_ACKS)) } else { Vec::new() }
    }

    /// Before DNAT, it is not known whether a connection leads to a proxy.
    fn has_acks_to_untrack(&self) -> bool {
        self.facts.translates && self.ends_open() && self.fault.direction.to() && !self.facts.spares_proxy()
    }

    fn has_nat_and_bridge(&self) -> bool {
        self.facts.translates && !self.facts.ports.is_empty()
    }

    /// Matches the packets of connections whose destination before DNAT was a peer.
    pub(super) fn matches_translated(&self, way: Way) -> Vec<Vec<Stmt>> {
        if !self.facts.translates {
            return Vec::new();
        }
        // nft can parse a port only after the protocol.
        let is_protocol = |number: &u8| Some(Stmt::Is(Key::L4proto, Order::Eq, vec![*number]));
        let protocols: Vec<_> = self.fault.proto.numbers().iter().map(is_protocol).collect();
        let of = |ip: Ip| {
            let (direction, other) = match way {
                Way::To => (ORIGINAL, ip.saddr()),
                Way::From => (REPLY, ip.daddr()),
            };
            let keys = [Key::CtOriginalDaddr(ip.kind()), Key::CtOriginalDport, other];
            self.matches_by(ip, &[is_dnat(), has_direction(direction)], keys, &protocols)
        };
        Ip::BOTH.into_iter().flat_map(of).collect()
    }
}

/// Keeps DNAT from acting on the loopback address that a packet gets when it is rerouted to be dropped. Podman, for
/// example, would send it to the container that publishes its port. The source becomes a loopback address too, because
/// Kubernetes drops other packets to 127.0.0.0/8 in the output hook, and their senders would get EPERM.
pub(super) fn hide_doomed(chain: &mut Chain) {
    for Rule(statements) in &mut chain.rules {
        if let Some(doomed) = statements.iter().position(|stmt| *stmt == tag(tags::DOOMED)) {
            statements.insert(doomed, Stmt::NoTrack);
        }
        let loopback = Ip::V4.loopback();
        if let Some(rerouted) = statements.iter().position(|stmt| *stmt == Stmt::Write(Key::Daddr4, loopback.clone())) {
            statements.insert(rerouted, Stmt::Write(Key::Saddr4, loopback));
        }
    }
}

pub(super) fn is_dnat() -> Stmt {
    Stmt::Is(Key::Translated, Order::Ne, vec![0; 4])
}

pub(super) fn is_snat() -> Stmt {
    Stmt::Is(Key::SourceTranslated, Order::Ne, vec![0; 4])
}

pub(super) fn has_direction(direction: u8) -> Stmt {
    Stmt::Is(Key::CtDirection, Order::Eq, vec![direction])
}
