//! The chains that decide the fate of a packet to or from a peer, for each kind. All hooks share them.
//!
//! Known differences from the real failures:
//!
//! - `hung-process`: if a dropped reply carried the ACK for a request, the client gets that ACK only after it
//!   retransmits. If the process really dies, its connections stay silent until the heal.
//! - `hung-process` and `hush`: another program that reuses one of the process's outgoing ports gets no replies.
//! - `unreachable`: with rules on the client, the errors come from its own address. With rules on a router, a bridge or
//!   an IPv6 peer, a fragmented ping gets no error, and the error for a fragmented UDP datagram quotes checksum 0.
//! - `dead-host --connections open`: a new connection also hangs if it reuses an old source port.

use super::super::key::{ACK, FIN, RST, SYN, URG};
use super::super::value::{IcmpCode, Reject};
use super::statements::{
    accept, carries_data, goto, has_flags, has_payload, is_destination_unreachable, is_ip, is_neighbour_discovery,
    is_tcp, is_udp, opens_connection,
};
use super::tags::{self, has_tag, tag};
use super::{
    ABSORB, Base, Chain, Compiler, Connections, DropMethod, FRESH, FRESH_LIFE, FROM, Failure, Ip, Key, LossScope,
    Order, Per, QUEUED, QUEUED_LIFE, Rate, Rule, Stmt, TO, Update, Verdict, Way, chain, rule, tcp_seq,
};
use crate::fault::{Code, Loss, Proto};

/// The chain for packets to a peer.
pub(super) const TO_PEER: &str = "to_peer";
/// The chain for packets from a peer.
pub(super) const FROM_PEER: &str = "from_peer";
/// The chain that rejects packets on the peer's behalf.
pub(super) const REFUSE: &str = "refuse";

impl Compiler<'_> {
    /// The chain for packets in this direction. It is empty if they are not affected.
    pub(super) fn peer_chain(&self, way: Way, drop: DropMethod) -> Chain {
        let mut chain = self.chain_for_any_frame(way, drop);
        if way == Way::To && !chain.rules.is_empty() {
            chain.rules.splice(0..0, self.before_the_peer());
        }
        chain
    }

    /// Like [`peer_chain`](Self::peer_chain), but without the rules that read IP headers, so that ARP can use it.
    pub(super) fn chain_for_any_frame(&self, way: Way, drop: DropMethod) -> Chain {
        let (name, affected) = match way {
            Way::To => (TO_PEER, self.fault.direction.to()),
            Way::From => (FROM_PEER, self.fault.direction.from()),
        };
        let rules = match (affected, way) {
            (false, _) => Vec::new(),
            (true, Way::To) => self.rules_to_peer(drop),
            (true, Way::From) => self.rules_from_peer(drop),
        };
        chain(name, None, self.by_age(way, self.sparing_neighbours(rules)))
    }

    /// Prepends rules that accept the connections which `--connections` excludes. Each direction records new
    /// connections from their SYN or SYN-ACK, so conntrack is not needed.
    pub(super) fn by_age(&self, way: Way, rules: Vec<Rule>) -> Vec<Rule> {
        let first = match self.fault.connections {
            _ if rules.is_empty() => Vec::new(),
            Connections::All => Vec::new(),
            Connections::Open => known(way, Some(&accept())),
            Connections::New => {
                let older = |ip: Ip| rule([is_ip(ip), Stmt::NotIn(tuple(way, ip, true), ip.name(FRESH)), accept()]);
                known(way, None).into_iter().chain(Ip::BOTH.map(older)).collect()
            }
        };
        [first, rules].concat()
    }

    /// Accepts neighbour discovery if the peer is still visible to its neighbours. Unlike ARP, it uses the peer's IP
    /// address, so the rules would match it.
    fn sparing_neighbours(&self, mut rules: Vec<Rule>) -> Vec<Rule> {
        let every_protocol = self.fault.kind.properties().is_path_failure || self.fault.proto == Proto::Ip;
        if every_protocol && !self.silences_neighbours() && !rules.is_empty() {
            rules.insert(0, rule([is_neighbour_discovery(), accept()]));
        }
        rules
    }

    fn rules_to_peer(&self, drop: DropMethod) -> Vec<Rule> {
        match self.fault.kind {
            Failure::DeadHost => count_and_drop(Way::To, drop, vec![]),
            Failure::Lossy(loss) => lost(loss, Way::To, drop),
            Failure::HungProcess(backlog) => self.beyond_the_queue(backlog, drop),
            Failure::DeadProcess(_) => {
                let refused = self.refused(drop, vec![]);
                let asked = self.accept_probes().filter(|_| !refused.is_empty());
                asked.into_iter().chain(refused).collect()
            }
            Failure::Unreachable(_) => self.refused(drop, vec![]),
            Failure::Rebooted if drop != DropMethod::Drop => {
                let new = known(Way::To, Some(&accept()));
                // Accept the RST with which this host refuses a connection from the rebooted peer.
                let refusal = rule([has_flags(RST), accept()]);
                self.accept_probes()
                    .into_iter()
                    .chain([refusal])
                    .chain(new)
                    .chain(self.refused(drop, vec![is_tcp()]))
                    .collect()
            }
            Failure::Hush | Failure::Rebooted | Failure::Slow(_) => Vec::new(),
        }
    }

    /// Passes packets on to the hook that rejects and counts them.
    fn refused(&self, drop: DropMethod, conditions: Vec<Stmt>) -> Vec<Rule> {
        match drop {
            DropMethod::Drop => Vec::new(),
            DropMethod::RedirectToLo => vec![rule(conditions.into_iter().chain([Stmt::RedirectToLo]))],
            DropMethod::Reroute if self.can_copy() => {
                vec![rule(conditions.into_iter().chain([tag(self.refusal_tag()), accept()]))]
            }
            DropMethod::Reroute => vec![rule(conditions.into_iter().chain([goto(REFUSE)]))],
        }
    }

    /// The kernel drops a SYN when more connections wait for `accept` than the backlog allows (`tcp_conn_request`,
    /// `sk_acceptq_is_full`). The process still accepts connections, so the rules count those that would be waiting.
    /// Unlike the real queue, the count is separate for each IP family, and a retransmitted SYN takes a second place.
    fn beyond_the_queue(&self, backlog: Option<u32>, drop: DropMethod) -> Vec<Rule> {
        let places = backlog.map_or(self.facts.accept_queue, |backlog| backlog.saturating_add(1));
        let of = |ip: Ip| {
            let mut conditions = vec![is_ip(ip), has_flags(SYN)];
            if places > 0 {
                let over = Some(Rate { packets: 1, per: Per::Day, burst: places });
                let key = vec![ip.daddr(), Key::Dport];
                conditions.push(Stmt::Update(Update { set: ip.name(QUEUED), key, timeout: QUEUED_LIFE, over }));
            }
            count_and_drop_of(Way::To, drop, &[ip], conditions)
        };
        // The process would act on a check's request, and its traffic on behalf of the check would count as hits.
        let of_checks = self.sent_by_health_check().into_iter().flat_map(|is_check| {
            let unread = drop_unnoticed(drop, &Ip::BOTH, &[is_check.clone(), vec![has_payload()]].concat());
            unread.into_iter().chain([rule(is_check.into_iter().chain([accept()]))])
        });
        of_checks.chain(Ip::BOTH.into_iter().flat_map(of)).collect()
    }

    fn rules_from_peer(&self, drop: DropMethod) -> Vec<Rule> {
        let way = Way::From;
        match self.fault.kind {
            Failure::DeadHost => count_and_drop(way, drop, vec![]),
            Failure::Lossy(loss) => lost(loss, way, drop),
            Failure::Slow(_) => Vec::new(),
            Failure::Hush => {
                let mut rules = vec![data_without_fin()];
                rules.extend(count_and_drop(way, drop, vec![has_flags(FIN | RST)]));
                rules
            }
            Failure::HungProcess(_) => {
                let lost = [vec![has_flags(FIN | RST)], vec![opens_connection()], carries_data(), vec![is_udp()]];
                let lost = lost.into_iter().flat_map(|conditions| count_and_drop(way, drop, conditions));
                // If the process is really killed meanwhile, its kernel refuses a SYN with an RST whose sequence number
                // is 0.
                let refuses = Stmt::Is(Key::TcpFlags(RST | ACK), Order::Eq, vec![RST | ACK]);
                let refusal = rule([refuses, Stmt::Is(Key::TcpSequence, Order::Eq, vec![0; 4]), accept()]);
                [refusal].into_iter().chain(tcp_seq::learned()).chain(lost).chain(tcp_seq::recalled()).collect()
            }
            Failure::DeadProcess(_) => {
                // The rejections on the process's behalf also pass this chain, and so do the FINs that close its
                // connections.
                let mut rules = vec![rule([has_tag(tags::FORGED_TAG), accept()]), rule([has_flags(RST), accept()])];
                if self.fault.direction.to() {
                    // A client that was connecting when the fault began receives the peer's SYN-ACK as a refusal.
                    rules.push(syn_ack_to_reset());
                }
                if self.ends_open() {
                    rules.extend(self.drop_tcp_without_counting_acks(drop));
                }
                rules.extend(count_and_drop(way, drop, vec![]));
                rules
            }
            Failure::Unreachable(_) => {
                // In the peer's own namespace, the ICMP error has the peer's address.
                let mut rules = Ip::BOTH.map(|ip| rule([is_destination_unreachable(ip), accept()])).to_vec();
                rules.extend(count_and_drop(way, drop, vec![]));
                rules
            }
            Failure::Rebooted => {
                let mut rules = vec![rule([has_flags(RST), accept()])];
                rules.extend(known(way, Some(&accept())));
                rules.extend(self.drop_tcp_without_counting_acks(drop));
                rules
            }
        }
    }

    /// The chain that rejects packets on the peer's behalf. It is empty unless the kind refuses.
    pub(super) fn refuse(&self) -> Chain {
        let count = Stmt::Count(TO);
        let rules = match self.fault.kind {
            _ if !self.fault.direction.to() => Vec::new(),
            Failure::DeadProcess(_) => self.refuse_as_closed_port(),
            Failure::Unreachable(code) => {
                let v4 = [is_ip(Ip::V4), count.clone(), Stmt::Reject(Reject::Icmp(icmp(code)))];
                let v6 = [is_ip(Ip::V6), count, Stmt::Reject(Reject::Icmp6(icmp6(code)))];
                fragments_without_checksum().into_iter().chain([rule(v4), rule(v6)]).collect()
            }
            Failure::Rebooted => {
                let old = rule([is_tcp(), count, Stmt::Reject(Reject::TcpReset)]);
                self.accept_probes().into_iter().chain(known(Way::To, Some(&accept()))).chain([old]).collect()
            }
            Failure::DeadHost | Failure::Hush | Failure::HungProcess(_) | Failure::Lossy(_) | Failure::Slow(_) => {
                Vec::new()
            }
        };
        chain(REFUSE, None, self.by_age(Way::To, self.sparing_neighbours(rules)))
    }

    /// Accepts the probes that query the peer for a connection's sequence numbers (`linux::net::tcp_kill`).
    fn accept_probes(&self) -> Option<Rule> {
        if !self.speaks_for_others() {
            return None;
        }
        Some(rule([has_tag(tags::FORGED_TAG), accept()]))
    }

    /// Rejects packets as the kernel does for a closed port.
    fn refuse_as_closed_port(&self) -> Vec<Rule> {
        let reset = || [Stmt::Count(TO), Stmt::Reject(Reject::TcpReset)];
        let mut rules = Vec::new();
        rules.extend(self.accept_probes());
        if self.ends_open() {
            // The ACKs for the FIN and for probes must not be rejected, because a socket in FIN-WAIT-2 accepts them
            // silently.
            rules.push(rule(carries_data().into_iter().chain(reset())));
            rules.push(rule([has_flags(SYN | FIN)].into_iter().chain(reset())));
            rules.push(rule([Stmt::In(vec![Key::Protocol], ABSORB), is_tcp(), Stmt::Do(Verdict::Drop)]));
        }
        rules.push(rule([is_tcp()].into_iter().chain(reset())));
        rules.extend(fragments_without_checksum());
        let port_unreachable = [Reject::Icmp(icmp(Code::Port)), Reject::Icmp6(icmp6(Code::Port))];
        rules.extend(
            Ip::BOTH
                .into_iter()
                .zip(port_unreachable)
                .map(|(ip, reject)| rule([is_ip(ip), Stmt::Count(TO), Stmt::Reject(reject)])),
        );
        rules
    }

    /// Drops TCP from the peer. Bare ACKs are not hits: they answer playdead's own probes for sequence numbers.
    fn drop_tcp_without_counting_acks(&self, drop: DropMethod) -> Vec<Rule> {
        let data = count_and_drop(Way::From, drop, carries_data());
        let syn_or_fin = count_and_drop(Way::From, drop, vec![has_flags(SYN | FIN)]);
        let acks = if drop == DropMethod::Reroute && self.copies_answers() {
            vec![rule([is_tcp(), tag(tags::ANSWER), accept()])]
        } else {
            drop_unnoticed(drop, &Ip::BOTH, &[is_tcp()])
        };
        [data, syn_or_fin, acks].concat()
    }
}

/// Turns a SYN-ACK into an RST-ACK.
fn syn_ack_to_reset() -> Rule {
    let is_syn_ack = Stmt::Is(Key::TcpFlags(SYN | ACK), Order::Eq, vec![SYN | ACK]);
    pass_with_other_flags(vec![is_syn_ack], SYN, RST)
}

/// Passes the last data of a connection without its FIN. The sender then repeats the FIN alone.
fn data_without_fin() -> Rule {
    let is_fin = Stmt::Is(Key::TcpFlags(FIN | URG), Order::Eq, vec![FIN]);
    pass_with_other_flags(vec![is_fin, has_payload()], FIN, 0)
}

/// Counts a segment from a peer, and replaces its TCP flag `old` by `new`.
///
/// The kernel updates a checksum correctly only for whole 16-bit words, and Linux 7.3 does not let a rule write the
/// word with the flags. So the rule changes the flags byte alone, and keeps the checksum valid by adding the opposite
/// difference to the urgent pointer, which is 0 and ignored without URG.
fn pass_with_other_flags(conditions: Vec<Stmt>, old: u8, new: u8) -> Rule {
    let flags = Key::Raw(Base::Transport, 104, 8);
    let urgent_pointer = Key::Raw(Base::Transport, 144, 16);
    let difference = u16::from(old.abs_diff(new));
    let compensation = if new > old { !difference } else { difference };
    let actions = [
        Stmt::Count(FROM),
        Stmt::Flip(flags, old | new),
        Stmt::Write(urgent_pointer, compensation.to_be_bytes().to_vec()),
        accept(),
    ];
    rule(conditions.into_iter().chain(actions))
}

/// Clears the UDP checksum of a first fragment (RFC 768). The kernel does not reject a packet with a wrong checksum,
/// and a datagram's checksum never matches its first fragment alone. Later fragments have no ports, and get no reply.
fn fragments_without_checksum() -> [Rule; 2] {
    // Byte 6 identifies a fragment in both versions. In IPv4 it has the "more fragments" flag, next to DF. In IPv6 it
    // is the next header, which is a fragment header.
    let byte = |value: u8| Stmt::Is(Key::Raw(Base::Network, 48, 8), Order::Eq, vec![value]);
    let no_checksum = Stmt::Write(Key::UdpChecksum, vec![0, 0]);
    [(Ip::V4, 0x20), (Ip::V6, 44)].map(|(ip, value)| rule([is_ip(ip), is_udp(), byte(value), no_checksum.clone()]))
}

fn icmp(code: Code) -> IcmpCode {
    match code {
        Code::Net => IcmpCode(0, "net-unreachable"),
        Code::Host => IcmpCode(1, "host-unreachable"),
        Code::Protocol => IcmpCode(2, "prot-unreachable"),
        Code::Port => IcmpCode(3, "port-unreachable"),
        Code::NetProhibited => IcmpCode(9, "net-prohibited"),
        Code::HostProhibited => IcmpCode(10, "host-prohibited"),
        Code::AdminProhibited => IcmpCode(13, "admin-prohibited"),
    }
}

fn icmp6(code: Code) -> IcmpCode {
    match code {
        Code::Net => IcmpCode(0, "no-route"),
        Code::HostProhibited | Code::AdminProhibited => IcmpCode(1, "admin-prohibited"),
        Code::Host => IcmpCode(3, "addr-unreachable"),
        Code::Port | Code::Protocol => IcmpCode(4, "port-unreachable"),
        Code::NetProhibited => IcmpCode(6, "reject-route"),
    }
}

pub(super) fn count(way: Way) -> Stmt {
    Stmt::Count(if way == Way::To { TO } else { FROM })
}

/// Counts and drops the packets that match the conditions.
fn count_and_drop(way: Way, drop: DropMethod, conditions: Vec<Stmt>) -> Vec<Rule> {
    count_and_drop_of(way, drop, &Ip::BOTH, conditions)
}

/// Like [`count_and_drop`], for conditions that only these IP versions can match.
pub(super) fn count_and_drop_of(way: Way, drop: DropMethod, ips: &[Ip], conditions: Vec<Stmt>) -> Vec<Rule> {
    drop_unnoticed(drop, ips, &conditions.into_iter().chain([count(way)]).collect::<Vec<_>>())
}

/// Drops packets without counting them.
fn drop_unnoticed(drop: DropMethod, ips: &[Ip], base: &[Stmt]) -> Vec<Rule> {
    let then = |end| vec![rule(base.iter().cloned().chain([end]))];
    match drop {
        DropMethod::Drop => then(Stmt::Do(Verdict::Drop)),
        DropMethod::RedirectToLo => then(Stmt::RedirectToLo),
        DropMethod::Reroute => ips.iter().map(|ip| rerouted(*ip, base)).collect(),
    }
}

fn rerouted(ip: Ip, conditions: &[Stmt]) -> Rule {
    rule([is_ip(ip)].into_iter().chain(conditions.iter().cloned()).chain(doomed(ip)))
}

/// Reroutes a packet to a loopback address, and tags it so that it is dropped before delivery.
pub(super) fn doomed(ip: Ip) -> [Stmt; 3] {
    [tag(tags::DOOMED), Stmt::Write(ip.daddr(), ip.loopback()), accept()]
}

/// Drops packets at random. A surviving packet is accepted, so that the loss is not applied twice if both ends are
/// peers.
fn lost(loss: Loss, way: Way, drop: DropMethod) -> Vec<Rule> {
    // nft cannot load a comparison of a random number with its modulus.
    if loss.per_myriad == MYRIAD {
        return count_and_drop(way, drop, Vec::new());
    }

    let below = |key: Key| Stmt::Is(key, Order::Lt, loss.per_myriad.to_be_bytes().to_vec());
    let roll = |keys: Vec<Key>, seed| below(Key::Hash(keys, MYRIAD, seed));
    let mut rules = match loss.scope {
        LossScope::Packet => count_and_drop(way, drop, vec![below(Key::Random(MYRIAD))]),
        LossScope::Connection { seed } => Ip::BOTH
            .into_iter()
            .flat_map(|ip| {
                let dropped = |conditions: Vec<Stmt>| count_and_drop_of(way, drop, &[ip], conditions);
                let by_ports = |proto: Stmt| {
                    let mut rules = dropped(vec![is_ip(ip), proto.clone(), roll(tuple(way, ip, true), seed)]);
                    rules.push(rule([is_ip(ip), proto, accept()]));
                    rules
                };
                let other = dropped(vec![is_ip(ip), roll(tuple(way, ip, false), seed)]);
                [by_ports(is_tcp()), by_ports(is_udp()), other].concat()
            })
            .collect(),
    };
    rules.push(rule([accept()]));
    rules
}

const MYRIAD: u32 = 10_000;

/// The keys of a connection, with the non-peer end first, so that both directions have the same hash.
fn tuple(way: Way, ip: Ip, ports: bool) -> Vec<Key> {
    let other = [ip.saddr(), Key::Sport];
    let peer = [ip.daddr(), Key::Dport];
    let ends = if way == Way::To { [other, peer] } else { [peer, other] };
    ends.into_iter().flat_map(|end| end.into_iter().take(if ports { 2 } else { 1 })).collect()
}

/// Records the connections opened since the fault began, and applies `then` to their packets.
fn known(way: Way, then: Option<&Stmt>) -> Vec<Rule> {
    let of = |ip: Ip| {
        let key = tuple(way, ip, true);
        let update = Stmt::Update(Update { set: ip.name(FRESH), key: key.clone(), timeout: FRESH_LIFE, over: None });
        let is_known = Stmt::In(key, ip.name(FRESH));
        let begins = [is_ip(ip), has_flags(SYN), update.clone()];
        let goes_on = [is_ip(ip), is_tcp(), is_known, update];
        [rule(begins.into_iter().chain(then.cloned())), rule(goes_on.into_iter().chain(then.cloned()))]
    };
    Ip::BOTH.into_iter().flat_map(of).collect()
}
