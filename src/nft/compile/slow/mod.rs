//! The rules of a `slow` fault, which divert the peers' packets into a [`DelayLine`].
//!
//! A packet is diverted at the device that faces the peer, so that it waits only once on a router or bridge. For a
//! remote peer, that is the egress hook for packets to it and the ingress hook for packets from it. For a local peer,
//! it is the other way round.
//!
//! A diverted packet loses its mark and its tag, so a process fault in the same namespace can leak outside loopback.
//! The packet passes tc ingress filters twice, and bypasses conntrack on loopback. With an eBPF CNI it could loop, and
//! with macvlan it could wait twice. Both are untested. On 127.0.0.1, only a port tells the directions apart.

mod dnat;

use super::scope::guard_base_chains;
use super::statements::{accept, goto, has_vlan_tag, is_destination_unreachable, is_ip, is_neighbour_discovery};
use super::tags::{self, has_tag, lacks_tag};
use super::verdict_chains::count;
use super::{
    Chain, Compiler, Family, Hook, Ip, Key, Order, Rule, Set, Stmt, Table, Update, Verdict, Way, chain, chains, filled,
    rule, sets, when, with_extra,
};
use crate::fault::{DelayLine, Device, Diversion, Link, LinkKind};

/// Has elements while the holder sends heartbeats.
pub const RUNNING_SET: &str = "running";
const RETURNED: &str = "returned";

/// Before other tables, so that they see each packet once and cannot overwrite its mark.
const PRIORITY: i32 = -100_000;
/// Marks a loopback packet that has lost its route in a delay line.
const UNROUTED_MARK: u32 = 0x5cff_0000;
/// Marks the routed copy of such a packet. Its prefix keeps it out of all lines.
const REROUTED_MARK: u32 = DelayLine::PREFIX | 0xff_0000;
/// Marks a packet of this host that is on its way from a bridge to the port where it will wait.
const PENDING_MARK: u32 = 0x5cff_0001;
/// `PACKET_OTHERHOST`.
const FOR_OTHER_HOST: u8 = 3;

/// The hook at which a packet is diverted.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Side {
    Egress,
    Ingress,
}

fn divert_chain(side: Side, way: Way) -> &'static str {
    match (side, way) {
        (Side::Egress, Way::To) => "to_peer_out",
        (Side::Egress, Way::From) => "from_peer_out",
        (Side::Ingress, Way::To) => "to_peer_in",
        (Side::Ingress, Way::From) => "from_peer_in",
    }
}

impl Compiler<'_> {
    /// The rules for returning packets precede the gate and the exceptions, which must not apply to them.
    pub(super) fn slow(&self) -> Vec<Table> {
        let mut inet = self.gated_table(Family::Inet, self.slow_sets(), self.mark_dnat().into_iter().collect());
        inet.sets.push(self.covered());
        let untrack = rule([is_mark(UNROUTED_MARK), is_ip(Ip::V6), mark(0), Stmt::NoTrack]);
        let mut clear_marks = loopback_return(vec![untrack, rule([has_waited(), mark(0)])]);
        // A hook would cost every packet time. The chain stays, because a table without rules counts as damaged.
        let uses_loopback = !self.devices(true).is_empty();
        clear_marks.hook.take_if(|_| !uses_loopback);
        inet.chains.push(clear_marks);

        let mut netdev = self.gated_table(Family::Netdev, self.slow_sets(), self.diverting_chains());
        if self.fault.scope.is_some() {
            guard_base_chains(&mut netdev.chains, Vec::new());
        }
        for chain in netdev.chains.iter_mut().filter(|chain| chain.hook.is_some()) {
            chain.rules.insert(0, rule([has_waited(), goto(RETURNED)]));
        }
        if let Some(scope) = &self.fault.scope {
            self.tag_for_egress(scope, &mut inet);
            // Before all delay lines, because a packet loses its tag in one.
            let egress = |_, devices| Hook::Egress(PRIORITY - 1, devices);
            let devices: Vec<_> = self.line().links.iter().map(|link| link.device.clone()).collect();
            self.track_at_egress(scope, &mut netdev, |rules| {
                chains("scope_egress", egress, &devices, &[vec![rule([has_waited(), accept()])], rules].concat())
            });
        }
        netdev.chains.insert(0, self.returned());
        netdev.chains.push(self.heartbeats());
        netdev.sets.push(running());

        let mut tables = vec![inet, netdev];
        if uses_loopback {
            // Without a route, the kernel drops an IPv4 packet from one of its own addresses. `dup` routes a copy.
            let copy = [mark(REROUTED_MARK), Stmt::CopyOnward(Key::Daddr4), Stmt::Do(Verdict::Drop)];
            tables.push(Table {
                chains: vec![loopback_return(vec![rule([is_mark(UNROUTED_MARK)].into_iter().chain(copy))])],
                ..self.gated_table(Family::Ip, Vec::new(), Vec::new())
            });
        }
        tables
    }

    fn line(&self) -> &DelayLine {
        &self.facts.delay_line
    }

    fn slow_sets(&self) -> Vec<Set> {
        let local = Ip::BOTH.into_iter().filter_map(|ip| self.local_set(ip));
        self.sets.iter().cloned().chain(Ip::BOTH.map(dnat::flows)).chain(local).collect()
    }

    fn local_set(&self, ip: Ip) -> Option<Set> {
        sets::addresses(ip.name(sets::LOCAL), ip, &self.line().local)
    }

    /// The loopback device or all others. Packets can return to the loopback device only as copies.
    fn devices(&self, is_loopback: bool) -> Vec<Device> {
        let is_usable = !is_loopback || self.can_copy();
        let links =
            self.line().links.iter().filter(|link| is_usable && (link.kind == LinkKind::Loopback) == is_loopback);
        links.map(|link| link.device.clone()).collect()
    }

    /// The devices on which this host sends, and whose packets are diverted only at a port.
    fn bridges(&self) -> Vec<Device> {
        let is_link = |device: &Device| self.line().links.iter().any(|link| link.device == *device);
        self.facts.devices.iter().filter(|device| self.can_copy() && !is_link(device)).cloned().collect()
    }

    /// Another fault may redirect the packet to the loopback device before it reaches the port. It then waits there.
    fn mark_pending(&self) -> Vec<Rule> {
        let of = |ip: Ip| with_extra(self.diverted(Way::To, ip), Some(&Stmt::In(vec![ip.saddr()], ip.name(sets::OWN))));
        // A forged segment does not wait, and needs its own mark.
        when(&with_extra(Ip::BOTH.map(of).concat(), Some(&lacks_tag(tags::FORGED_TAG))), &mark(PENDING_MARK))
    }

    fn affects(&self, way: Way) -> bool {
        if way == Way::To { self.fault.direction.to() } else { self.fault.direction.from() }
    }

    /// The base chains, preceded by the chains that they jump to.
    fn diverting_chains(&self) -> Vec<Chain> {
        let egress = |_, devices| Hook::Egress(PRIORITY, devices);
        let ingress = |_, devices| Hook::Ingress(PRIORITY, devices);
        let to_peer = self.select(Side::Egress, Way::To);
        let from_local_peer = self.select_local(Side::Egress, Way::From);
        let leaving = [self.record_dnat(), self.skip_forwarded_from_peer(), to_peer.clone(), from_local_peer];
        let looping =
            [self.record_dnat(), self.skip_redirected_to_loopback(), to_peer, self.select(Side::Egress, Way::From)];
        let from_peer = [self.select(Side::Ingress, Way::From), self.select_dnat_replies()].concat();
        let arriving = [from_peer, self.select_local(Side::Ingress, Way::To)];
        let base = [
            chains("egress", egress, &self.devices(false), &leaving.concat()),
            chains("egress_bridges", egress, &self.bridges(), &self.mark_pending()),
            chains("egress_lo", egress, &self.devices(true), &looping.concat()),
            chains("ingress", ingress, &self.devices(false), &arriving.concat()),
        ]
        .concat();
        let statements = || base.iter().flat_map(|chain| &chain.rules).flat_map(|rule| &rule.0);
        let all = [Side::Egress, Side::Ingress].into_iter().flat_map(|side| [(side, Way::To), (side, Way::From)]);
        let used = all.filter(|(side, way)| statements().any(|stmt| *stmt == goto(divert_chain(*side, *way))));
        [used.map(|(side, way)| self.divert(side, way)).collect(), base.clone()].concat()
    }

    /// The conditions that match the diverted packets. An ICMP error about a packet to a peer returns over the link that
    /// has delayed that packet, so it counts as coming from the peer.
    fn diverted(&self, way: Way, ip: Ip) -> Vec<Vec<Stmt>> {
        let errors = if way == Way::From { self.errors_about_peers(ip) } else { Vec::new() };
        if self.affects(way) { [self.matches_of(way, ip), errors].concat() } else { Vec::new() }
    }

    fn errors_about_peers(&self, ip: Ip) -> Vec<Vec<Stmt>> {
        let Some(with) = self.scope(ip, ip.daddr()) else { return Vec::new() };
        let protocol = self.fault.proto;
        let about = |set: &Set| {
            let mut conditions = vec![is_destination_unreachable(ip), Stmt::In(set.key.clone(), set.name)];
            if !protocol.is_every() {
                conditions.push(Stmt::Is(sets::quoted_key(ip).swap_remove(1), Order::Eq, protocol.numbers().to_vec()));
            }
            conditions.extend(with.clone());
            conditions
        };
        [sets::QUOTED_HOSTS, sets::QUOTED].into_iter().filter_map(|names| self.set(ip.name(names))).map(about).collect()
    }

    fn select(&self, side: Side, way: Way) -> Vec<Rule> {
        when(&Ip::BOTH.map(|ip| self.diverted(way, ip)).concat(), &goto(divert_chain(side, way)))
    }

    /// A packet from one remote peer to another has already waited when it arrived.
    fn skip_forwarded_from_peer(&self) -> Vec<Rule> {
        let of = |ip| with_extra(self.diverted(Way::From, ip), Some(&is_foreign(ip, ip.saddr())));
        if self.affects(Way::To) { when(&Ip::BOTH.map(of).concat(), &accept()) } else { Vec::new() }
    }

    /// A packet for another host is on the loopback device because another fault has redirected it there, after it has
    /// waited. That fault needs the packet's route to reject it with an ICMP error.
    fn skip_redirected_to_loopback(&self) -> Vec<Rule> {
        let of = |ip| {
            let waited = [self.diverted(Way::To, ip), self.diverted(Way::From, ip)].concat();
            let waited = with_extra(waited, Some(&is_foreign(ip, ip.daddr())));
            let waited = with_extra(waited, Some(&Stmt::Is(Key::Mark, Order::Ne, PENDING_MARK.to_ne_bytes().to_vec())));
            // A copy has a route.
            let unrouted =
                if ip == Ip::V4 { with_extra(waited.clone(), Some(&lacks_tag(tags::COPY))) } else { Vec::new() };
            [when(&unrouted, &mark(UNROUTED_MARK)), when(&waited, &accept())].concat()
        };
        Ip::BOTH.map(of).concat()
    }

    /// Like [`select`](Self::select), for the peers that are addresses of this host.
    fn select_local(&self, side: Side, way: Way) -> Vec<Rule> {
        let of = |ip: Ip| {
            let is_local = self.is_local(ip, if way == Way::To { ip.daddr() } else { ip.saddr() })?;
            Some(when(&with_extra(self.diverted(way, ip), Some(&is_local)), &goto(divert_chain(side, way))))
        };
        Ip::BOTH.into_iter().filter_map(of).flatten().collect()
    }

    /// `None` if no peer of this IP version is local.
    fn is_local(&self, ip: Ip, address: Key) -> Option<Stmt> {
        self.local_set(ip).map(|set| Stmt::In(vec![address], set.name))
    }

    fn divert(&self, side: Side, way: Way) -> Chain {
        let line = self.line();
        let tap = Device { index: line.tap.unwrap_or_default(), name: line.tap_name() };
        let forward = |(link, diversion): (&Link, Diversion)| {
            let device = if side == Side::Ingress { Key::Iif } else { Key::Oif };
            let is_link = Stmt::Is(device, Order::Eq, link.device.index.to_ne_bytes().to_vec());
            let mut stmts = vec![is_link];
            // The kernel would treat a returning frame as addressed to this host.
            if side == Side::Ingress && link.kind == LinkKind::Ethernet {
                stmts.push(Stmt::Is(Key::PktType, Order::Ne, vec![FOR_OTHER_HOST]));
            }
            stmts.extend([count(way), mark(line.mark(diversion)), Stmt::Forward(tap.clone())]);
            rule(stmts)
        };
        // Like ARP, neighbour discovery is not delayed. A tagged frame is diverted at the VLAN's own device.
        let is_stopped = Stmt::NotIn(vec![Key::Protocol], RUNNING_SET);
        let spared = [is_stopped, is_neighbour_discovery(), has_vlan_tag()];
        let mut rules = Vec::from(spared.map(|condition| rule([condition, accept()])));

        // A packet loses its tag in the line, and another fault needs these.
        rules.push(rule([has_tag(tags::FORGED_TAG), accept()]));
        if side == Side::Egress {
            rules.push(rule([self.oif_is_lo(Order::Eq), tags::is_opened_by_any(), accept()]));
        }

        rules.extend(line.diversions(side == Side::Ingress, way == Way::From).map(forward));
        chain(divert_chain(side, way), None, rules)
    }

    /// Clears the mark of a packet that has waited in this line, so that later lines can divert it.
    fn returned(&self) -> Chain {
        let is_own = has_mark_bits(DelayLine::LINE_MASK, self.line().line_mark());
        let looped = rule([is_own.clone(), self.oif_is_lo(Order::Eq), mark(UNROUTED_MARK)]);
        chain(RETURNED, None, vec![looped, rule([is_own, mark(0)])])
    }

    /// The forwarding thread renews and ends its lease by sending marked frames on the TAP device.
    fn heartbeats(&self) -> Chain {
        let line = self.line();
        // A hook belongs to a device name, which a later line may reuse.
        let is_tap = Stmt::Is(Key::Oif, Order::Eq, line.tap.unwrap_or_default().to_ne_bytes().to_vec());
        let key = vec![Key::Protocol];
        let renew = Stmt::Update(Update { set: RUNNING_SET, key: key.clone(), timeout: DelayLine::LEASE, over: None });
        let actions = [(DelayLine::HEARTBEAT, renew), (DelayLine::STOP, Stmt::Delete(key, RUNNING_SET))];
        let rules = actions.map(|(signal, action)| rule([is_mark(signal), is_tap.clone(), action]));
        chain("heartbeats", line.tap.map(|_| Hook::Egress(PRIORITY, vec![line.tap_name()])), rules.into())
    }
}

/// Starts with a lease, so that the fault is active as soon as it is committed.
fn running() -> Set {
    let lease = sets::gate(RUNNING_SET, Some(DelayLine::LEASE), &Ip::BOTH.map(Ip::ether_type));
    Set { elements: lease.elements, ..filled(RUNNING_SET, lease.key, DelayLine::LEASE) }
}

fn is_foreign(ip: Ip, address: Key) -> Stmt {
    Stmt::NotIn(vec![address], ip.name(sets::OWN))
}

fn loopback_return(rules: Vec<Rule>) -> Chain {
    chain("loopback_return", Some(Hook::Prerouting(PRIORITY)), rules)
}

/// Other programs may change the low bits of a copy's mark while it is routed.
fn has_waited() -> Stmt {
    has_mark_bits(DelayLine::PREFIX_MASK, DelayLine::PREFIX)
}

/// A delay line needs marks, because only those reach the process that reads the TAP device.
fn mark(mark: u32) -> Stmt {
    Stmt::Write(Key::Mark, mark.to_ne_bytes().to_vec())
}

fn is_mark(mark: u32) -> Stmt {
    Stmt::Is(Key::Mark, Order::Eq, mark.to_ne_bytes().to_vec())
}

fn has_mark_bits(mask: u32, bits: u32) -> Stmt {
    Stmt::Is(Key::MarkBits(mask), Order::Eq, bits.to_ne_bytes().to_vec())
}
