//! Where packets are judged: one table a family, one chain a hook.

use super::super::element::Element;
use super::neighbours::asks;
use super::statements::{accept, goto, has_vlan_tag, is_mark, is_neighbour_discovery, is_udp};
use super::verdict_chains::{FROM_PEER, REFUSE, TO_PEER, count_and_drop_of};
use super::{
    ABSORB, COPY_MARK, COVERED_SET, Chain, Compiler, DOOMED_MARK, DropMethod, FIN_WAIT, FIRST, FORGED_MARK, Failure,
    Family, Hook, Ip, Key, LAST, Order, PACED, PACED_LIFE, Per, Rate, Rule, Set, Stmt, TO, Table, Update, Verdict, Way,
    chain, rule, sets, when, with_extra,
};
use crate::fault::{BridgeReject, Connections, Device, Feature, NetnsFacts, Proto};

/// `XRLIM_BURST_FACTOR`: so many ICMP errors to one host may be sent at once.
pub(super) const ICMP_BURST: u32 = 6;
/// The class selector of precedence 6.
const INTERNETWORK_CONTROL: u8 = 0x30;
/// The kernel's `RTN_UNICAST`: not for this host.
const UNICAST: u32 = 1;
/// The kernel's `RTN_LOCAL`: an address of this host.
const LOCAL: u32 = 2;

impl Compiler<'_> {
    pub(super) fn inet(&self) -> Option<Table> {
        let mut chains = vec![
            self.peer_chain(Way::To, DropMethod::Drop),
            self.peer_chain(Way::From, DropMethod::Drop),
            self.refuse(),
        ];
        let [to, from] = [Way::To, Way::From]
            .map(|way| Chain { name: rerouting(way).into(), ..self.peer_chain(way, DropMethod::Reroute) });
        let (to_rerouted, from_rerouted) = (!to.rules.is_empty(), !from.rules.is_empty());
        chains.extend([to, from]);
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
        let mut sets = self.sets.clone();
        sets.extend(self.absorb());
        sets.push(self.covered());
        self.table(Family::Inet, sets, chains)
    }

    /// Packets that have just come in, before they are routed.
    fn prerouting(&self, to: bool, from: bool, refuses: bool) -> Vec<Rule> {
        let mut rules = vec![rule([is_mark(DOOMED_MARK), Stmt::Do(Verdict::Drop)])];
        rules.extend(self.untracked());
        if self.is_lossy() {
            // The dice must not roll twice: what a bridge passes on or up to this host was judged there. With
            // br_netfilter even what it passes on comes by here.
            rules.push(rule([by_bridge(), accept()]));
        }
        rules.extend(self.local_is_spared(&[on_lo(), fib(Order::Eq, LOCAL)]));
        rules.extend(self.errors(DropMethod::Drop));
        if from {
            // A packet that only passes through is judged when it leaves.
            let here = self.is_lossy().then(|| fib(Order::Ne, UNICAST));
            rules.extend(when(&with_extra(self.matches_here(Way::From), here.as_ref()), &goto(FROM_PEER)));
            rules.extend(self.opened().map(|opened| rule([opened, goto(FROM_PEER)])));
            rules.extend(self.gateway_frames(Way::From, FROM_PEER));
        }
        if to {
            rules.extend(self.sought(goto(TO_PEER)));
            rules.extend(when(&with_extra(self.matches_here(Way::To), Some(&fib(Order::Eq, LOCAL))), &goto(TO_PEER)));
        }
        if to {
            rules.extend(self.sent_to_all());
        }
        // Without the egress hook only copies come back on lo, and the input chain rejects those. On Linux 5.10,
        // rejecting them here leaks a route, which keeps the namespace from ever being freed.
        if refuses && self.uses_egress() {
            // Stolen on their way out, they come back on lo as if they were for this host; copies do so by themselves.
            let stolen = [on_lo(), fib(Order::Ne, LOCAL)];
            rules.extend(self.after_the_way(&stolen));
            rules.extend(self.refused_unlimited(&stolen));
        }
        rules
    }

    /// A dead machine hears nothing of what is sent to all, or to a group, on its segment. Its other addresses are still
    /// looked for by such packets.
    fn sent_to_all(&self) -> Vec<Rule> {
        let of = |device: &String| {
            [1, 2].map(|kind| {
                let came = Stmt::Is(Key::IifName, Order::Eq, sixteen_bytes(device));
                rule([came, Stmt::Is(Key::PktType, Order::Eq, vec![kind]), goto(TO_PEER)])
            })
        };
        let rules: Vec<_> = self.facts.devices_of_peers.iter().flat_map(of).collect();
        let discovery = (!rules.is_empty()).then(|| rule([is_neighbour_discovery(), accept()]));
        discovery.into_iter().chain(rules).collect()
    }

    /// Refuses what meets the conditions, by ICMP no more often than the peer or router would: the kernel limits the
    /// errors that it sends to another host, but not those that it sends to itself, or below the IP stack.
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
        // One a second to one host (`icmp_ratelimit`); ICMPv6 allows more.
        let per_second = if ip == Ip::V4 { 1 } else { self.facts.icmp6_errors };
        let rate = Rate { packets: per_second, per: Per::Second, burst: ICMP_BURST };
        let key = super::paced_key(self.fault, ip);
        let sent = Stmt::Update(Update { set: ip.name(PACED), key, timeout: PACED_LIFE, over: Some(rate) });
        let too_many = [sent, Stmt::Count(TO), Stmt::Do(Verdict::Drop)];
        let pace = |stmts: &Vec<Stmt>| rule(stmts.iter().cloned().chain(by_icmp.clone()).chain(too_many.clone()));
        conditions.iter().map(pace).chain(when(&conditions, &goto(REFUSE))).collect()
    }

    /// Packets for a process of this host.
    fn input(&self, to: bool, from: bool, refuses: bool) -> Vec<Rule> {
        let mut judged = Vec::new();
        if refuses {
            // What a dead process had written goes on its way, and is acknowledged.
            judged.extend(
                (self.ends_open() && self.facts.has_sockets()).then(|| rule([Stmt::Marked(FORGED_MARK), accept()])),
            );
            judged.extend(when(&self.matches_here(Way::To), &goto(REFUSE)));
            if !self.uses_egress() {
                // `matches_here` skips lo for the connections that the peer opened.
                let copies = Ip::BOTH.into_iter().filter_map(|ip| self.matches_outgoing(Way::To, ip)).collect();
                judged.extend(when(&with_extra(copies, Some(&is_mark(COPY_MARK))), &goto(REFUSE)));
            }
        }
        judged.extend(self.translated(to, from, refuses));
        let spared = self.local_is_spared(&[on_lo()]).filter(|_| !judged.is_empty());
        spared.into_iter().chain(judged).collect()
    }

    /// No router is asked about what a host sends to itself.
    fn local_is_spared(&self, local: &[Stmt]) -> Option<Rule> {
        matches!(self.fault.kind, Failure::Unreachable(_)).then(|| rule(local.iter().cloned().chain([accept()])))
    }

    /// Packets on their way through this router.
    fn forward(&self, to: bool, from: bool, refuses: bool) -> Vec<Rule> {
        let mut rules = self.stop_forwarding(to, from);
        if refuses {
            rules.extend(when(&self.matches(Way::To), &goto(REFUSE)));
        }
        rules.extend(self.translated(to, from, refuses));
        rules.extend(self.dnat_within_bridge(to));
        let mut own = Vec::new();
        if from && (!refuses || self.matches_before_snat()) {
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

    /// Packets of this host, before they are given a device that has no egress hook of ours, or are cut into fragments.
    fn output(&self, to: bool, from: bool) -> Vec<Rule> {
        let mut rules = self.errors(DropMethod::Reroute);
        if from {
            rules.extend(when(&self.matches(Way::From), &goto(rerouting(Way::From))));
        }
        if to {
            // Only after NAT is it known whether a packet goes to the proxy.
            if !self.facts.spares_proxy() {
                rules.extend(when(&self.matches(Way::To), &goto(rerouting(Way::To))));
            }
            rules.extend(self.gateway_routes(rerouting(Way::To)));
        }
        if !rules.is_empty() {
            rules.insert(0, self.is_covered());
        }
        rules.extend(self.opened().filter(|_| from).map(|opened| rule([opened, goto(rerouting(Way::From))])));
        let mut marked = if from { self.mark_opened() } else { Vec::new() };
        if !marked.is_empty() {
            marked.insert(0, rule([is_mark(FORGED_MARK), accept()]));
        }
        let untracked = self.untracked().into_iter().collect();
        [untracked, self.signed_by_peer(), self.in_their_name(), self.whole(), marked, rules].concat()
    }

    /// The kernel signs an ICMP error with an address of the host that rejects; a client can read it, and has to find
    /// the peer's. The quoted packet has it as its destination.
    fn signed_by_peer(&self) -> Vec<Rule> {
        // TCP is refused by RST.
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

    /// What `output` need not look at: devices with an egress hook of ours, and lo, whose packets come in again. From
    /// Linux 6.16 on a hook belongs to a name, before to a device: only one with both is sure to have it.
    pub(super) fn covered(&self) -> Set {
        let lo = Device { index: self.facts.loopback, name: "lo".into() };
        let element = |device: &Device| {
            let [index, name] = covered_by(device);
            Element::one(&[&index, &name])
        };
        let ports = ports_with_rules(self.fault.kind, self.facts);
        let elements = self.facts.devices.iter().chain(ports).chain([&lo]).map(element).collect::<Vec<_>>().into();
        let (name, key) = (COVERED_SET, covered_key());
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
        self.facts.support.has(Feature::Egress) && !is_lossy_nat_router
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
                // lo gives a stolen frame to nobody, since its address is another machine's.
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
            // What is refused in the bridge leaves by the port that the packet came by, too.
            if self.uses_egress() {
                chains.extend(super::chains("egress_ports", Hook::Egress, ports, &self.as_by_the_stack()));
            }
        }
        chains.extend(self.drop_tagged().into_iter().filter(|_| self.fault.direction.to()));
        self.table(Family::Netdev, self.netdev_sets(), chains)
    }

    /// An ICMP error that is made in a bridge or at its port has DF, no id and no type of service
    /// (`nf_reject_iphdr_put`); `icmp_send` gives it an id, may cut it, and has it sent as internetwork control
    /// (RFC 1812, 4.3.2.5).
    fn as_by_the_stack(&self) -> Vec<Rule> {
        let Some(set) = self.set(sets::QUOTED[0]).filter(|_| matches!(self.fault.kind, Failure::DeadProcess(_))) else {
            return Vec::new();
        };
        let is = |key: Key, value: &[u8]| Stmt::Is(key, Order::Eq, value.to_vec());
        let error = [is(Key::IcmpType, &[3]), is(Key::IcmpCode, &[3]), is(Key::Id, &[0, 0])];
        let about = Stmt::In(set.key.clone(), set.name);
        // Any number will do that differs from one to the next: the checksum of the error.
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

    /// The set that is there while bare acknowledgments are taken in silently.
    pub(super) fn absorb(&self) -> Option<Set> {
        self.ends_open().then(|| sets::gate(ABSORB, Some(FIN_WAIT), &Ip::BOTH.map(Ip::ether_type)))
    }

    /// Frames that leave this host, its own and those it forwards.
    fn egress(&self, to: bool, from: bool) -> Vec<Rule> {
        let mut rules = self.errors(DropMethod::RedirectToLo);
        if from {
            if !self.facts.devices_of_peers.is_empty() && self.silences_neighbours() {
                // The kernel's own ARP is silent already; that of programs passes no other hook.
                rules.extend(self.arp_rules(Family::Bridge, false, true));
            }
            rules.extend(when(&self.matches(Way::From), &goto(FROM_PEER)));
            rules.extend(self.opened().map(|opened| rule([opened, goto(FROM_PEER)])));
        }
        if to {
            // The question whether the peer is there goes out, as it does when nobody answers it.
            rules.extend(self.sends_neighbour_requests().then(|| rule([asks(), accept()])));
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

    /// ICMP errors about the peers' ports, whoever sends them.
    fn errors(&self, drop: DropMethod) -> Vec<Rule> {
        if self.fault.kind != Failure::Hush || !self.fault.direction.from() {
            return Vec::new();
        }
        // A message that a packet was too big is about the path: IPv4 has it as a code, IPv6 as a type.
        let too_big = Stmt::Is(Key::IcmpCode, Order::Ne, vec![4]);
        let v4 = vec![Stmt::Is(Key::IcmpType, Order::Eq, vec![3]), too_big];
        let v6 = vec![Stmt::Is(Key::Icmp6Type, Order::Eq, vec![1])];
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

fn fib(order: Order, kind: u32) -> Stmt {
    Stmt::Is(Key::FibDaddrType, order, kind.to_ne_bytes().to_vec())
}

fn on_lo() -> Stmt {
    Stmt::Is(Key::IifName, Order::Eq, sixteen_bytes("lo"))
}

/// Index and name, as they stand in the set.
pub(super) fn covered_by(device: &Device) -> [Vec<u8>; 2] {
    [device.index.to_ne_bytes().to_vec(), sixteen_bytes(&device.name)]
}

/// The ports of a bridge at which frames are refused, or what refuses them leaves.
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
