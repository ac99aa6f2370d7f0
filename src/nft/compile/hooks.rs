//! Builds the base chains: one table per family, and one chain per hook.

use super::super::element::Element;
use super::neighbours::asks;
use super::statements::{accept, goto, has_vlan_tag, is_destination_unreachable, is_udp};
use super::tags::{self, has_tag};
use super::verdict_chains::{FROM_PEER, REFUSE, TO_PEER, count_and_drop_of};
use super::{
    ABSORB, COVERED_SET, Chain, Compiler, DropMethod, FIN_WAIT, FIRST, FORGED_MARK, Failure, Family, Hook, Ip, Key,
    LAST, Order, PACED, PACED_LIFE, Per, Rate, Rule, Set, Stmt, TO, Table, Update, Verdict, Way, chain, rule, sets,
    when, with_extra,
};
use crate::fault::{BridgeReject, Connections, Device, NetnsFacts, Proto};

/// `XRLIM_BURST_FACTOR`: the maximum burst of ICMP errors to one host.
pub(super) const ICMP_BURST: u32 = 6;
/// The class selector of precedence 6.
const INTERNETWORK_CONTROL: u8 = 0x30;
/// The kernel's `RTN_UNICAST`: not for this host.
pub(super) const UNICAST: u32 = 1;
/// The kernel's `RTN_LOCAL`: an address of this host.
pub(super) const LOCAL: u32 = 2;

impl Compiler<'_> {
    pub(super) fn inet(&self) -> Option<Table> {
        let mut chains = vec![
            self.peer_chain(Way::To, DropMethod::Drop),
            self.peer_chain(Way::From, DropMethod::Drop),
            self.refuse(),
        ];
        let [to, from] = [Way::To, Way::From]
            .map(|way| Chain { name: rerouting(way).into(), ..self.peer_chain(way, DropMethod::Reroute) });
        let to_rerouted = !to.rules.is_empty();
        let from_rerouted = !from.rules.is_empty();
        chains.extend([to, from, self.untrack_acks()]);
        let [to, from, refuses] = [0, 1, 2].map(|i| !chains[i].rules.is_empty());
        self.tag_first_packet(&mut chains[0]);
        self.undo_dnat_before_reset(&mut chains[2]);
        let input_nated = [self.dnat_to_local_peer(to), self.input_before_snat(from)].concat();
        let output_nated =
            [self.dnat_from_local_peer(from_rerouted), self.output_translated(to_rerouted, refuses)].concat();
        let mut base_chains = [
            chain("prerouting", Some(Hook::Prerouting(FIRST)), self.prerouting(to, from, refuses)),
            self.tag_detour(),
            chain("input_before_snat", Some(Hook::Input(FIRST)), input_nated),
            chain("input", Some(Hook::Input(LAST)), self.input(to, from, refuses)),
            chain("forward", Some(Hook::Forward(LAST)), self.forward(to, from, refuses)),
            chain("output", Some(Hook::Reroute(FIRST)), self.output(to_rerouted, from_rerouted)),
            self.answer(),
            chain("output_translated", Some(Hook::Reroute(LAST)), output_nated),
        ];
        for chain in &mut base_chains {
            self.spare_proxy(chain);
        }
        chains.extend(base_chains);
        chains.extend(self.record_attempts());
        let mut sets = self.sets.clone();
        sets.extend(self.absorb());
        sets.push(self.covered());
        self.table(Family::Inet, sets, chains)
    }

    /// Handles incoming packets before they are routed.
    fn prerouting(&self, to: bool, from: bool, refuses: bool) -> Vec<Rule> {
        let mut rules = vec![rule([has_tag(tags::DOOMED), Stmt::Do(Verdict::Drop)])];
        rules.extend(self.untracked());
        if self.is_lossy() {
            // The bridge table has already applied the loss to bridged and locally delivered frames. With
            // `br_netfilter`, even bridged ones pass this hook.
            rules.push(rule([by_bridge(), accept()]));
        }
        rules.extend(self.local_is_spared(&[on_lo(), fib(Order::Eq, LOCAL)]));
        rules.extend(self.errors(DropMethod::Drop));
        if from {
            rules.extend(self.by_sender(Family::Inet));
            // The loss is applied to a forwarded packet when it leaves.
            let here = if self.is_lossy() { Some(fib(Order::Ne, UNICAST)) } else { None };
            rules.extend(when(&with_extra(self.matches_here(Way::From), here.as_ref()), &goto(FROM_PEER)));
            rules.extend(self.opened().map(|opened| rule([opened, goto(FROM_PEER)])));
            rules.extend(self.gateway_frames(Way::From, FROM_PEER));
            rules.extend(self.arrived_from_peers());
        }
        if to {
            rules.extend(self.sought(goto(TO_PEER)));
            rules.extend(when(&with_extra(self.matches_here(Way::To), Some(&fib(Order::Eq, LOCAL))), &goto(TO_PEER)));
            rules.extend(self.arrived_on_devices());
        }
        if refuses && self.rejects_on_arrival() {
            // Packets that the egress hook redirected arrive on lo as if they were for this host. So do copies.
            let stolen = [on_lo(), fib(Order::Ne, LOCAL)];
            rules.extend(self.after_the_way(&stolen));
            rules.extend(self.refused_unlimited(&stolen));
        }
        rules
    }

    /// Whether the packets that come back on lo are rejected in the prerouting hook. Without the egress hook they are
    /// only copies, which can wait for the input hook, unless another program may drop or NAT them first. On
    /// Linux 5.10, rejecting them earlier leaks a route, which keeps the namespace from ever being freed.
    fn rejects_on_arrival(&self) -> bool {
        self.uses_egress() || self.facts.translates || self.facts.has_prerouting_filter
    }

    /// Whether packets from the peers' addresses are filtered when they leave this host. A share has filtered them on
    /// arrival, and its host may take over such an address.
    pub(super) fn filters_own_packets(&self) -> bool {
        !self.fault.is_share()
    }

    /// Rejects matching packets, and limits ICMP errors to the rate of a real peer or router. The kernel limits the
    /// errors that it sends to other hosts, but not those to itself or those generated below the IP stack.
    pub(super) fn refused_unlimited(&self, conditions: &[Stmt]) -> Vec<Rule> {
        Ip::BOTH.into_iter().flat_map(|ip| self.refused_unlimited_of(ip, conditions)).collect()
    }

    fn refused_unlimited_of(&self, ip: Ip, conditions: &[Stmt]) -> Vec<Rule> {
        let conditions = self.matches_of(Way::To, ip).into_iter().map(|stmts| [conditions.to_vec(), stmts].concat());
        let conditions: Vec<_> = conditions.collect();
        let by_icmp = match self.fault.kind {
            Failure::DeadProcess(_) => Some(is_udp()),
            Failure::Unreachable(_) if self.fault.connections == Connections::All => None,
            _ => return when(&conditions, &goto(REFUSE)),
        };
        // One per second and host (`icmp_ratelimit`). ICMPv6 allows more.
        let per_second = if ip == Ip::V4 { 1 } else { self.facts.icmp6_errors };
        let rate = Rate { packets: per_second, per: Per::Second, burst: ICMP_BURST };
        let key = super::paced_key(self.fault, ip);
        let sent = Stmt::Update(Update { set: ip.name(PACED), key, timeout: PACED_LIFE, over: Some(rate) });
        let too_many = [sent, Stmt::Count(TO), Stmt::Do(Verdict::Drop)];
        let pace = |stmts: &Vec<Stmt>| rule(stmts.iter().cloned().chain(by_icmp.clone()).chain(too_many.clone()));
        let unlimited = self.sent_by_health_check().map(|is_check| {
            let of_checks: Vec<_> = conditions.iter().map(|stmts| [&stmts[..], &is_check].concat()).collect();
            when(&of_checks, &goto(REFUSE))
        });
        unlimited
            .into_iter()
            .flatten()
            .chain(conditions.iter().map(pace))
            .chain(when(&conditions, &goto(REFUSE)))
            .collect()
    }

    /// Packets for a process of this host.
    fn input(&self, to: bool, from: bool, refuses: bool) -> Vec<Rule> {
        let mut judged = Vec::new();
        if refuses {
            // Data that the dead process had already written is still sent, so its socket must receive the ACKs.
            if self.ends_open() && self.facts.has_sockets() {
                judged.push(rule([Stmt::Marked(FORGED_MARK), accept()]));
            }
            judged.extend(when(&self.matches_here(Way::To), &goto(REFUSE)));
            if !self.uses_egress() {
                // `matches_here` skips lo for the connections that the peer opened.
                let copies = Ip::BOTH.into_iter().filter_map(|ip| self.matches_outgoing(Way::To, ip)).collect();
                judged.extend(when(&with_extra(copies, Some(&has_tag(tags::COPY))), &goto(REFUSE)));
            }
        }
        judged.extend(self.translated(to, from, refuses));
        if to {
            judged.extend(self.received_on_opened());
        }
        let spared = self.local_is_spared(&[on_lo()]).filter(|_| !judged.is_empty());
        spared.into_iter().chain(judged).collect()
    }

    /// Exempts a host's packets to itself from `unreachable`, because they cross no router.
    fn local_is_spared(&self, local: &[Stmt]) -> Option<Rule> {
        if !matches!(self.fault.kind, Failure::Unreachable(_)) {
            return None;
        }
        Some(rule(local.iter().cloned().chain([accept()])))
    }

    /// Handles forwarded packets.
    fn forward(&self, to: bool, from: bool, refuses: bool) -> Vec<Rule> {
        let mut rules = self.stop_forwarding(to, from);
        if refuses {
            rules.extend(when(&self.matches(Way::To), &goto(REFUSE)));
        }
        rules.extend(self.translated(to, from, refuses));
        rules.extend(self.dnat_within_bridge(to));
        let mut own = Vec::new();
        if from && self.filters_own_packets() && (!refuses || self.matches_before_snat()) {
            own.extend(when(&self.matches(Way::From), &goto(FROM_PEER)));
        }
        if to {
            own.extend(when(&self.matches(Way::To), &goto(TO_PEER)));
            own.extend(self.gateway_routes(TO_PEER));
        }
        if !own.is_empty() {
            if self.uses_egress() && !self.matches_before_snat() {
                rules.push(self.is_covered());
            } else if self.is_lossy() {
                // The bridge table has already applied the loss.
                rules.push(rule([by_bridge(), accept()]));
            }
        }
        [rules, own].concat()
    }

    /// Drops what a dead machine would route or bridge.
    fn stop_forwarding(&self, to: bool, from: bool) -> Vec<Rule> {
        let ways = [(to, Way::To, TO_PEER), (from, Way::From, FROM_PEER)].into_iter();
        ways.filter(|(affected, ..)| *affected).flat_map(|(_, way, chain)| self.forwarded_by_peer(way, chain)).collect()
    }

    /// Handles this host's packets before they are fragmented, or reach a device without one of the fault's egress
    /// hooks.
    fn output(&self, to: bool, from: bool) -> Vec<Rule> {
        let mut rules = self.errors(DropMethod::Reroute);
        rules.extend(self.sent_to_published_ports(DropMethod::Reroute));
        if from && self.filters_own_packets() {
            rules.extend(when(&self.matches(Way::From), &goto(rerouting(Way::From))));
            rules.extend(self.sent_on_dead_devices(rerouting(Way::From)));
        }
        if to {
            if !self.filters_after_dnat() {
                rules.extend(when(&self.matches(Way::To), &goto(rerouting(Way::To))));
            }
            rules.extend(self.gateway_routes(rerouting(Way::To)));
        }
        if !rules.is_empty() {
            rules.insert(0, self.is_covered());
        }
        let mut tagging = Vec::new();
        if from && let Some(opened) = self.opened() {
            tagging = self.tag_opened();
            rules.push(rule([opened, goto(rerouting(Way::From))]));
        }
        let untracked = self.untracked().into_iter().collect();
        [untracked, self.acks_before_dnat(), self.signed_by_peer(), self.in_their_name(), self.whole(), tagging, rules]
            .concat()
    }

    /// Sets the source of ICMP errors to the peer's address, which is the destination of the quoted packet. The kernel
    /// uses an address of the rejecting host, and a client can see the difference.
    fn signed_by_peer(&self) -> Vec<Rule> {
        // TCP is rejected with RST.
        let is_tcp = self.fault.proto == Proto::Tcp;
        if !matches!(self.fault.kind, Failure::DeadProcess(_)) || !self.fault.direction.to() || is_tcp {
            return Vec::new();
        }
        let port_unreachable =
            [(Ip::V4, [(Key::IcmpType, 3), (Key::IcmpCode, 3)]), (Ip::V6, [(Key::Icmp6Type, 1), (Key::Icmp6Code, 4)])];
        let of = |(ip, error): (Ip, [(Key, u8); 2])| {
            let set = self.set(ip.name(sets::QUOTED))?;
            let is_error = error.map(|(key, value)| Stmt::Is(key, Order::Eq, vec![value]));
            let quoted = set.key[0].clone();
            let about = [Stmt::In(set.key.clone(), set.name), Stmt::Copy(ip.saddr(), quoted)];
            Some(rule(is_error.into_iter().chain(about)))
        };
        port_unreachable.into_iter().filter_map(of).collect()
    }

    /// The devices that `output` can skip: those with one of the fault's egress hooks, and lo, whose packets come back
    /// in. A hook belongs to a device name since Linux 6.16 and to a device before that, so both the index and the name
    /// must match.
    pub(super) fn covered(&self) -> Set {
        let lo = Device { index: self.facts.loopback, name: "lo".into() };
        let element = |device: &Device| {
            let [index, name] = covered_by(device);
            Element::one(&[&index, &name])
        };
        let ports = ports_with_rules(self.fault.kind, self.facts);
        let elements = self.facts.devices.iter().chain(ports).chain([&lo]).map(element).collect::<Vec<_>>().into();
        let name = COVERED_SET;
        let key = covered_key();
        Set { name, key, data: None, interval: false, timeout: false, dynamic: None, elements }
    }

    /// Accepts packets that a later hook handles.
    pub(super) fn is_covered(&self) -> Rule {
        let later = if self.uses_egress() { Stmt::In(covered_key(), COVERED_SET) } else { self.oif_is_lo(Order::Eq) };
        rule([later, accept()])
    }

    /// Whether outgoing packets are handled at the egress hook. If not, the `inet` output and forward hooks do it.
    fn uses_egress(&self) -> bool {
        // A NAT router must apply loss before SNAT, and the egress hook cannot tell which packets were forwarded.
        let is_lossy_nat_router = self.is_lossy() && self.facts.translates && self.facts.forwards;
        self.has_egress_hook() && !is_lossy_nat_router
    }

    pub(super) fn netdev(&self) -> Option<Table> {
        let fates =
            [self.peer_chain(Way::To, DropMethod::RedirectToLo), self.peer_chain(Way::From, DropMethod::RedirectToLo)];
        let devices = &self.facts.devices;
        let mut chains = Vec::new();
        if self.uses_egress() && !devices.is_empty() {
            chains.extend(fates.clone());
            let rules = self.egress(!fates[0].rules.is_empty(), !fates[1].rules.is_empty());
            chains.extend(super::chains("egress", Hook::Egress, devices, &rules));
            if self.fault.kind.refuses() && self.fault.direction.to() {
                // lo would discard a redirected frame, because it has another host's MAC address.
                let rules = when(&self.matches(Way::To), &Stmt::ForThisHost);
                chains.push(chain("ingress_lo", Some(Hook::Ingress(FIRST, vec!["lo".into()])), rules));
            }
        }
        let ports = ports_with_rules(self.fault.kind, self.facts);
        let refuse = self.refuse();
        if !ports.is_empty() && !refuse.rules.is_empty() {
            if self.facts.bridge_reject == BridgeReject::Ports {
                chains.push(refuse);
                chains.extend(super::chains("ingress", Hook::Ingress, ports, &self.refused_unlimited(&[])));
            }
            // A rejection from the bridge table also leaves through the port on which the packet arrived.
            if self.uses_egress() {
                chains.extend(super::chains("egress_ports", Hook::Egress, ports, &self.as_by_the_stack()));
            }
        }
        chains.extend(self.drop_tagged().into_iter().filter(|_| self.fault.direction.to()));
        self.table(Family::Netdev, self.netdev_sets(), chains)
    }

    /// Makes an ICMP error from a bridge or its port look like one from the IP stack. `nf_reject_iphdr_put` sets DF,
    /// and no ID or type of service. `icmp_send` sets an ID, allows fragmentation and uses the precedence "internetwork
    /// control" (RFC 1812, 4.3.2.5).
    fn as_by_the_stack(&self) -> Vec<Rule> {
        let Some(set) = self.set(sets::QUOTED[0]).filter(|_| matches!(self.fault.kind, Failure::DeadProcess(_))) else {
            return Vec::new();
        };
        let is = |key: Key, value: &[u8]| Stmt::Is(key, Order::Eq, value.to_vec());
        let error = [is(Key::IcmpType, &[3]), is(Key::IcmpCode, &[3]), is(Key::Id, &[0, 0])];
        let about = Stmt::In(set.key.clone(), set.name);
        // The ID only has to vary between errors, so use the ICMP checksum.
        let id = Stmt::Copy(Key::Id, Key::IcmpChecksum);
        // Linux 7.3 does not let a rule clear DF and ends the rule there, so that comes last.
        let rest = [Stmt::Write(Key::Dscp, vec![INTERNETWORK_CONTROL]), id, Stmt::Write(Key::FragOff, vec![0, 0])];
        vec![rule(error.into_iter().chain([about]).chain(rest))]
    }

    fn netdev_sets(&self) -> Vec<Set> {
        let mut sets = self.sets.clone();
        if self.facts.bridge_reject == BridgeReject::Ports {
            sets.extend(self.absorb());
        }
        sets
    }

    /// The set that has elements for as long as bare ACKs are dropped instead of rejected.
    pub(super) fn absorb(&self) -> Option<Set> {
        if !self.ends_open() {
            return None;
        }
        Some(sets::gate(ABSORB, Some(FIN_WAIT), &Ip::BOTH.map(Ip::ether_type)))
    }

    /// Frames that leave this host, its own and those it forwards.
    fn egress(&self, to: bool, from: bool) -> Vec<Rule> {
        let mut rules = self.errors(DropMethod::RedirectToLo);
        rules.extend(self.sent_to_published_ports(DropMethod::RedirectToLo));
        if from && self.filters_own_packets() {
            if !self.facts.devices_of_peers.is_empty() && self.silences_neighbours() {
                // The kernel's own ARP is already dropped. ARP that programs send passes no other hook.
                rules.extend(self.arp_rules(Family::Bridge, false, true));
            }
            rules.extend(when(&self.matches(Way::From), &goto(FROM_PEER)));
            rules.extend(self.opened().map(|opened| rule([opened, goto(FROM_PEER)])));
            rules.extend(self.frames_on_dead_devices());
        }
        if to {
            // Neighbour solicitations are still sent, as they would be to a host that does not reply.
            if self.sends_neighbour_requests() {
                rules.push(rule([asks(), accept()]));
            }
            rules.extend(self.allow_detour());
            rules.extend(when(&self.matches(Way::To), &goto(TO_PEER)));
            rules.extend(self.gateway_frames(Way::To, TO_PEER));
        }
        if !rules.is_empty() {
            // A tagged frame was already handled on the VLAN's own device.
            rules.insert(0, rule([has_vlan_tag(), accept()]));
        }
        rules
    }

    pub(super) fn bridge(&self) -> Option<Table> {
        let fates = [self.peer_chain(Way::To, DropMethod::Drop), self.peer_chain(Way::From, DropMethod::Drop)];
        let [to, from] = [0, 1].map(|i| !fates[i].rules.is_empty());
        let mut rules = self.errors(DropMethod::Drop);
        let mut refuse = self.refuse();
        if from {
            rules.extend(self.by_sender(Family::Bridge));
        }
        if self.silences_neighbours() {
            rules.extend(self.arp_rules(Family::Bridge, to, from));
        }
        if from {
            rules.extend(when(&self.matches(Way::From), &goto(FROM_PEER)));
        }
        if to {
            rules.extend(self.sought(goto(TO_PEER)));
            rules.extend(when(&self.matches(Way::To), &goto(TO_PEER)));
        }
        match self.facts.bridge_reject {
            BridgeReject::Bridge if !refuse.rules.is_empty() => {
                rules.extend(self.refused_unlimited(&[]));
            }
            _ => refuse.rules.clear(),
        }
        let mut sets = self.sets.clone();
        sets.extend(self.absorb());
        let forward = chain("forward", Some(Hook::Forward(FIRST)), self.stop_forwarding(to, from));
        let [to, from] = fates;
        let through = chain("prerouting", Some(Hook::Prerouting(FIRST)), rules);
        self.table(Family::Bridge, sets, vec![to, from, refuse, through, forward])
    }

    /// Drops ICMP errors about the peers' ports, from any sender.
    fn errors(&self, drop: DropMethod) -> Vec<Rule> {
        if self.fault.kind != Failure::Hush || !self.fault.direction.from() {
            return Vec::new();
        }
        // "Packet too big" is about the path, so it must pass. It is a code in IPv4 and a separate type in IPv6.
        let too_big = Stmt::Is(Key::IcmpCode, Order::Ne, vec![4]);
        let v4 = vec![is_destination_unreachable(Ip::V4), too_big];
        let v6 = vec![is_destination_unreachable(Ip::V6)];
        let of = |(ip, mut conditions): (Ip, Vec<Stmt>)| {
            let set = self.set(ip.name(sets::QUOTED))?;
            let scope = self.scope(ip, ip.daddr())?;
            conditions.push(Stmt::In(set.key.clone(), set.name));
            conditions.extend(scope);
            Some(count_and_drop_of(Way::From, drop, &[ip], conditions))
        };
        [(Ip::V4, v4), (Ip::V6, v6)].into_iter().filter_map(of).flatten().collect()
    }
}

pub(super) fn rerouting(way: Way) -> &'static str {
    match way {
        Way::To => "to_peer_by_lo",
        Way::From => "from_peer_by_lo",
    }
}

pub(super) fn fib(order: Order, kind: u32) -> Stmt {
    Stmt::Is(Key::FibDaddrType, order, kind.to_ne_bytes().to_vec())
}

pub(super) fn on_lo() -> Stmt {
    Stmt::Is(Key::IifName, Order::Eq, sixteen_bytes("lo"))
}

/// The device's index and name, as stored in the set.
pub(super) fn covered_by(device: &Device) -> [Vec<u8>; 2] {
    [device.index.to_ne_bytes().to_vec(), sixteen_bytes(&device.name)]
}

/// The bridge ports that need rules, because frames are rejected there or the rejections leave through them.
pub(super) fn ports_with_rules(kind: Failure, facts: &NetnsFacts) -> &[Device] {
    let there = facts.bridge_reject != BridgeReject::Missing && kind.refuses();
    if there || matches!(kind, Failure::Slow(_)) { &facts.ports } else { &[] }
}

pub(super) fn covered_key() -> Vec<Key> {
    vec![Key::Oif, Key::OifName]
}

pub(super) fn by_bridge() -> Stmt {
    Stmt::Is(Key::IifKind, Order::Eq, sixteen_bytes("bridge"))
}

pub(super) fn sixteen_bytes(name: &str) -> Vec<u8> {
    let mut bytes = name.as_bytes().to_vec();
    bytes.resize(16, 0);
    bytes
}
