//! Compiles a fault into the nftables rules that imitate the real failure, for any namespace on the path.
//!
//! Every packet is filtered at the last hook of a namespace where neither its sender nor its receiver can detect the
//! filtering:
//!
//! | packet path | filtered at |
//! | --- | --- |
//! | to a process here | `inet` prerouting, before conntrack and every other table |
//! | out of this host | `netdev` egress, the only hook where a stolen packet counts as sent |
//! | out of a device that has no such hook (new, or without Ethernet) | `inet` output, by rerouting it to lo |
//! | through this router | egress too, so that the router's own neighbour entry fails as for a dead machine |
//! | through this bridge | `bridge` prerouting |
//!
//! The same rules therefore serve on the client, on the peer, and on a router or bridge in between.
//!
//! Outgoing packets are forwarded to lo, which discards them, because Linux reports a drop to a local sender. A drop
//! in output or postrouting fails UDP sends with `EPERM`. A drop in egress gives `ENOBUFS` with `IP_RECVERR`, and makes
//! a connect fail before its SYN retransmissions would have timed out.
//!
//! With rules on the client, packets reach no router. So no router reports "packet too big", and traceroute may miss
//! hops.

mod bad_link;
mod companion;
mod devices;
mod distance;
mod except;
mod fallback;
mod first_packet;
mod hits;
mod hooks;
mod listing;
mod macs;
mod nat;
mod neighbours;
mod observer;
mod owner;
mod processes;
mod published;
mod reject_by_copy;
mod routing;
mod scope;
mod slow;
mod statements;
mod tags;
mod tcp_seq;
mod twin;
mod verdict_chains;
mod without_writes;

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

pub use fallback::HOLD_LEASE;
pub use hits::{CHECKS_FROM, CHECKS_TO, OWN_PING_SEQUENCE, Recorded};
pub use macs::{BLOCKED_MACS, CONNECTED_MACS};
pub use observer::{DELIVERED_SETS, OBSERVER_PREFIX, RECEIVED_SETS, SENT_SETS, observer_rules};
pub use owner::ENDPOINT_SETS;
pub use scope::{CONTACT_SETS, OpenSocket, UNTRACKED_COUNTER, is_scope_set, open_socket_sets, read_contact};
pub use slow::RUNNING_SET;
pub use tags::{FORGED_MARK, FORGED_MARK_BITS, FORGED_TAG, OLDER_UDP_MARK};
pub use tcp_seq::SAID;

use super::key::{Base, Ip, Key};
use super::sets;
use super::value::{
    Chain, Dynamic, Family, GATE_SET, Hook, Order, Per, Rate, Rule, Ruleset, Set, Stmt, Table, Update, Verdict,
};
use crate::fault::{
    Bounds, BridgeReject, Connections, Device, Fault, Feature, Field, Kind as Failure, Lifetime, LossScope,
    MatchedCgroups, Meta, MovedCgroups, NetnsFacts, OpenConnections, Proto,
};

/// While this set contains a packet's protocol, bare ACKs are dropped silently instead of rejected.
const ABSORB: &str = "absorb";
/// How long a killed process's connections stay in FIN-WAIT-2 (`tcp_fin_timeout`) before their segments get an RST.
const FIN_WAIT: Duration = Duration::from_secs(60);
/// The sets of connections opened since the fault began.
const FRESH: [&str; 2] = ["fresh4", "fresh6"];
const FRESH_LIFE: Duration = Duration::from_secs(3600);
/// The sets that count, per address and port, the connections queued for a hung process since the fault began.
const QUEUED: [&str; 2] = ["queued4", "queued6"];
/// The element timeout of `QUEUED`: one day, the longest rate unit in use.
const QUEUED_LIFE: Duration = Duration::from_hours(24);
/// The sets that rate-limit the ICMP errors sent to each client.
const PACED: [&str; 2] = ["paced4", "paced6"];
/// The element timeout of `PACED`, which is longer than the period of the rate limit.
const PACED_LIFE: Duration = Duration::from_secs(60);
/// Maximum number of elements that rules may add to a set.
const FILLED_SIZE: u32 = 65_535;
/// The set, in the `inet` table, of the devices on which a fault has rules. Packets that leave through these devices
/// are filtered in the egress hook, and those that leave through any other device in the output hook.
pub const COVERED_SET: &str = "covered";

/// The priority of the chains that must see a packet first.
///
/// Before conntrack (-200) and every usual table, so that an accept elsewhere cannot come first.
pub const FIRST: i32 = -300;
/// Maximum number of devices per chain. The kernel rejects the 256th (`NFT_NETDEVICE_MAX`).
const MAX_DEVICES: usize = 255;

/// The priority after every filter, so that a closed port rejects a packet only if the firewall would have accepted it.
const LAST: i32 = 300;

const TO: &str = "to";
const FROM: &str = "from";

/// Builds the ruleset of `fault` for the namespace that `facts` describes.
pub fn compile(fault: &Fault, facts: &NetnsFacts) -> Ruleset {
    compile_with_digest(fault, fault.digest(), facts)
}

/// Like [`compile`], for a caller that already has the [`Fault::digest`], which is slow for many peers.
pub(crate) fn compile_with_digest(fault: &Fault, digest: u32, facts: &NetnsFacts) -> Ruleset {
    let requested = fault;
    let fault = &*fallback::with_lease(fault, facts);
    let sets = [peer_sets(fault), owner::sets(facts), macs::sets(fault, facts), sets::own(facts)].concat();
    let compiler = Compiler { fault, facts, sets };
    let mut tables: Vec<_> = if fault.name.is_companion() {
        compiler.companion()
    } else if let Failure::Slow(_) = fault.kind {
        compiler.slow()
    } else if fault.members.is_empty() {
        let [copies4, copies6] = Ip::BOTH.map(|ip| compiler.copies(ip));
        let mut below_ip = Vec::new();
        if fault.scope.is_none() {
            below_ip.extend([compiler.netdev(), compiler.bridge(), compiler.arp()]);
        }
        [compiler.inet(), copies4, copies6].into_iter().chain(below_ip).flatten().collect()
    } else {
        compiler.between_processes().into_iter().collect()
    };
    for table in &mut tables {
        compiler.record_hits(table);
    }
    fallback::adapt(&mut tables, requested, facts);
    twin::adapt(&mut tables, fault);
    let comment = Meta::new(fault, digest, tables.len()).to_string();
    for table in &mut tables {
        table.comment.clone_from(&comment);
    }
    if let Some(table) = tables.iter_mut().find(|table| table.family == Family::Inet) {
        table.fields = vec![(Field::Version, env!("CARGO_PKG_VERSION").into())];
        if facts.has_companion {
            table.fields.push((Field::Companion, "yes".into()));
        }
        table.fields.extend(MatchedCgroups::of(fault, facts).to_field().map(|ids| (Field::Cgroups, ids)));
        table.fields.extend(MovedCgroups::of(fault, facts).map(|moved| (Field::Moved, moved.to_field())));
        if fault.allows_no_hits {
            table.fields.push((Field::AllowsNoHits, "yes".into()));
        }
        if let Failure::Slow(shape) = fault.kind {
            table.fields.push((Field::Shape, shape.to_string()));
        }
        if let Some(scope) = &fault.scope {
            table.fields.push((Field::Scope, scope.to_string()));
            if !matches!(fault.kind, Failure::Slow(_)) {
                compiler.limit_to_program(table);
            }
        }
        table.bounds = Some(Bounds::of(&fault.peers).to_string());
    }
    for table in &mut tables {
        listing::adapt(table);
    }
    Ruleset { tables }
}

/// Returns the devices of `present` on which a fault has no rules, because they were added or renamed after the
/// injection. `covered` holds the keys of the fault's [`COVERED_SET`], with every field padded to four bytes. A fault
/// without that set has no uncovered devices.
///
/// Packets on an uncovered device are still dropped or rejected, with the differences listed in
/// `docs/evidence/fidelity.md`. Packets that enter through an uncovered bridge port, and should be rejected at that
/// port, pass. Injecting the fault again fixes both problems.
pub fn uncovered<'a>(kind: Failure, present: &'a NetnsFacts, covered: &[Vec<u8>]) -> Vec<&'a Device> {
    let known: HashSet<&[u8]> = covered.iter().map(Vec::as_slice).collect();
    let missed = |device: &&Device| !known.is_empty() && !known.contains(hooks::covered_by(device).concat().as_slice());
    let ports = match (present.bridge_reject, kind) {
        (BridgeReject::Ports, _) | (_, Failure::Slow(_)) => hooks::ports_with_rules(kind, present),
        _ => &[],
    };
    present.devices.iter().chain(ports).filter(missed).collect()
}

struct Compiler<'a> {
    fault: &'a Fault,
    facts: &'a NetnsFacts,
    /// The sets of peers and other endpoints. They are built once, because the rules only check which of them exist.
    sets: Vec<Set>,
}

/// Whether a packet goes to a peer, or comes from it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Way {
    To,
    From,
}

/// How a table discards a packet without its sender noticing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum DropMethod {
    /// Drops the packet. Used for packets that this host did not send.
    Drop,
    /// Redirects a frame of this host to lo, which discards it as addressed to another host.
    RedirectToLo,
    /// Reroutes a packet of this host to lo by changing its address, and drops it there.
    Reroute,
}

impl Compiler<'_> {
    /// Builds a table of this fault from `sets` and the non-empty `chains`. Returns `None` if no base chain has rules.
    fn table(&self, family: Family, sets: Vec<Set>, mut chains: Vec<Chain>) -> Option<Table> {
        if !self.facts.rewrites {
            for chain in &mut chains {
                without_writes::remove_from(chain);
            }
        }
        if self.facts.translates {
            for chain in &mut chains {
                nat::hide_doomed(chain);
            }
        }
        chains.retain(|chain| !chain.rules.is_empty());
        if chains.iter().all(|chain| chain.hook.is_none()) {
            return None;
        }
        Some(self.gated_table(family, sets, chains))
    }

    /// Adds the gate and the exceptions to the base chains, and leaves out unused sets.
    fn gated_table(&self, family: Family, mut sets: Vec<Set>, mut chains: Vec<Chain>) -> Table {
        self.insert_exceptions(family, &mut sets, &mut chains);
        if !self.facts.support.has(Feature::Fib) {
            for chain in &mut chains {
                fallback::replace_route_lookups(chain);
            }
        }
        if family == Family::Inet {
            let rules = chains.iter_mut().flat_map(|chain| &mut chain.rules);
            for stmt in rules.flat_map(|rule| &mut rule.0) {
                in_ip_stack(stmt);
            }
        }
        if let Some(gate) = sets::gate_of(self.fault) {
            // While the gate set is empty, the chain accepts every packet and skips its other rules.
            let shut = rule([Stmt::NotIn(vec![Key::Protocol], gate.name), Stmt::Do(Verdict::Accept)]);
            for chain in chains.iter_mut().filter(|chain| chain.hook.is_some()) {
                chain.rules.insert(0, shut.clone());
            }
            sets.insert(0, gate);
        }
        let is_used = |set: &Set| set.name == GATE_SET || chains.iter().any(|chain| mentions(chain, set.name));
        sets.retain(|set| !self.fault.members.is_empty() || is_used(set));
        Table {
            family,
            name: self.fault.name.table(),
            // Filled in once the number of tables is known.
            comment: String::new(),
            fields: Vec::new(),
            bounds: None,
            owner: self.fault.lifetime == Lifetime::Held || self.fault.kind.needs_holder(),
            holder: None,
            counters: if counts(&chains) { vec![TO, FROM] } else { Vec::new() },
            sets,
            chains,
        }
    }

    /// Returns the set with this name. Empty sets of peers are not built, so they give `None`.
    fn set(&self, name: &str) -> Option<&Set> {
        self.sets.iter().find(|set| set.name == name)
    }

    /// The conditions that match packets in the direction `way`, one list for each set of peers.
    fn matches(&self, way: Way) -> Vec<Vec<Stmt>> {
        Ip::BOTH.into_iter().flat_map(|ip| self.matches_of(way, ip)).collect()
    }

    /// Like `matches`, for a hook that also sees loopback traffic. There both ends have the same address, so the
    /// address does not show which end opened the connection.
    fn matches_here(&self, way: Way) -> Vec<Vec<Stmt>> {
        let of = |ip| {
            let from_elsewhere = Stmt::Is(Key::IifName, Order::Ne, hooks::sixteen_bytes("lo"));
            let outgoing = self.matches_outgoing(way, ip).map(|stmts| [vec![from_elsewhere], stmts].concat());
            self.matches_incoming(way, ip).into_iter().chain(outgoing)
        };
        Ip::BOTH.into_iter().flat_map(of).collect()
    }

    fn matches_of(&self, way: Way, ip: Ip) -> Vec<Vec<Stmt>> {
        self.matches_incoming(way, ip).into_iter().chain(self.matches_outgoing(way, ip)).collect()
    }

    /// The conditions that match packets to or from the addresses and ports that the peers serve, and those of their
    /// opened connections.
    fn matches_incoming(&self, way: Way, ip: Ip) -> Vec<Vec<Stmt>> {
        let (peer, port, other) = match way {
            Way::To => (ip.daddr(), Key::Dport, ip.saddr()),
            Way::From => (ip.saddr(), Key::Sport, ip.daddr()),
        };
        let mut alternatives = self.matches_by(ip, &[], [peer, port, other.clone()], &[None]);
        if let Some(set) = self.set(ip.name(sets::OPENED_CONNECTIONS))
            && let Some(scope) = self.scope(ip, other)
        {
            alternatives.push([vec![Stmt::In(connection_key(way, ip), set.name)], scope].concat());
        }
        alternatives
    }

    /// The condition for a packet that is not at a port of a peer. `None` if no peer has a port of this IP version.
    fn is_not_served(&self, way: Way, ip: Ip) -> Option<Stmt> {
        let (address, port) = if way == Way::To { (ip.daddr(), Key::Dport) } else { (ip.saddr(), Key::Sport) };
        Some(Stmt::NotIn(vec![address, Key::L4proto, port], self.set(ip.name(sets::PORTS))?.name))
    }

    /// The condition for a packet that is not on an opened connection. `None` if there is none of this IP version.
    fn is_not_on_opened_connection(&self, way: Way, ip: Ip) -> Option<Stmt> {
        Some(Stmt::NotIn(connection_key(way, ip), self.set(ip.name(sets::OPENED_CONNECTIONS))?.name))
    }

    /// The conditions that match connections opened by the peers' processes, which are identified by the other end's
    /// port.
    fn matches_outgoing(&self, way: Way, ip: Ip) -> Option<Vec<Stmt>> {
        let (peer, port, other) = match way {
            Way::To => (ip.daddr(), Key::Sport, ip.saddr()),
            Way::From => (ip.saddr(), Key::Dport, ip.daddr()),
        };
        let set = self.set(ip.name(sets::OUTGOING)).filter(|_| !self.fault.is_share())?;
        let theirs = Stmt::In(vec![peer, Key::L4proto, port], set.name);
        Some([theirs].into_iter().chain(self.scope(ip, other)?).collect())
    }

    /// Builds the conditions from the keys for the peer's address, its port and the other end's address. Each list
    /// starts with `before`. The list that matches ports is repeated for each of `protos`.
    fn matches_by(
        &self,
        ip: Ip,
        before: &[Stmt],
        [peer, port, other]: [Key; 3],
        protos: &[Option<Stmt>],
    ) -> Vec<Vec<Stmt>> {
        let Some(scope) = self.scope(ip, other) else { return Vec::new() };
        let host = |set: &Set| [Some(Stmt::In(vec![peer.clone()], set.name)), self.proto()];
        let port = |set: &Set| Some(Stmt::In(vec![peer.clone(), Key::L4proto, port.clone()], set.name));
        let hosts = self.set(ip.name(sets::HOSTS)).into_iter().map(host);
        let ports = self.set(ip.name(sets::PORTS)).into_iter();
        let ports = ports.flat_map(|set| protos.iter().map(|proto| [proto.clone(), port(set)]));
        let all = |own: [Option<Stmt>; 2]| before.iter().cloned().chain(own.into_iter().flatten()).chain(scope.clone());
        hosts.chain(ports).map(|own| all(own).collect()).collect()
    }

    /// The condition that the other end is in `--with`. `None` if `--with` has no address of this IP version.
    fn scope(&self, ip: Ip, other: Key) -> Option<Vec<Stmt>> {
        if self.fault.with.is_empty() {
            return Some(Vec::new());
        }
        self.set(ip.name(sets::WITH)).map(|set| vec![Stmt::In(vec![other], set.name)])
    }

    /// Compares the output device with the loopback device.
    fn oif_is_lo(&self, order: Order) -> Stmt {
        Stmt::Is(Key::Oif, order, self.facts.loopback.to_ne_bytes().to_vec())
    }

    fn proto(&self) -> Option<Stmt> {
        let proto = self.fault.proto;
        if proto.is_every() {
            return None;
        }
        Some(Stmt::Is(Key::L4proto, Order::Eq, proto.numbers().to_vec()))
    }

    /// Whether the fault closes the connections that are open when it begins.
    fn ends_open(&self) -> bool {
        matches!(self.fault.kind, Failure::DeadProcess(OpenConnections::Fin | OpenConnections::Reset))
            && self.fault.connections != Connections::New
    }

    /// Whether playdead forges segments on behalf of the peers and their clients, to close connections.
    fn speaks_for_others(&self) -> bool {
        self.ends_open() || self.fault.kind == Failure::Rebooted
    }

    /// Whether the fault may use the egress hook, which cannot tell which program has sent a packet.
    fn has_egress_hook(&self) -> bool {
        self.facts.support.has(Feature::Egress) && self.fault.scope.is_none()
    }

    fn is_lossy(&self) -> bool {
        matches!(self.fault.kind, Failure::Lossy(_))
    }

    /// Whether the peers are whole hosts whose neighbour discovery is blocked too.
    fn silences_neighbours(&self) -> bool {
        // Neighbour discovery belongs to no connection.
        let per_packet = !matches!(self.fault.kind, Failure::Lossy(loss) if loss.scope != LossScope::Packet);
        // Other programs need the neighbour too.
        self.fault.kind.affects_neighbours()
            && per_packet
            && self.fault.proto == Proto::All
            && self.fault.scope.is_none()
    }
}

/// The keys for a lookup among the [`sets::OPENED_CONNECTIONS`].
fn connection_key(way: Way, ip: Ip) -> Vec<Key> {
    match way {
        Way::To => vec![ip.daddr(), Key::Dport, ip.saddr(), Key::Sport, Key::L4proto],
        Way::From => vec![ip.saddr(), Key::Sport, ip.daddr(), Key::Dport, Key::L4proto],
    }
}

/// Replaces a match on the IP version by a match on the netfilter family, which identifies the version in the IP stack.
/// `nft list` prints addresses only after such a match.
fn in_ip_stack(stmt: &mut Stmt) {
    for (ip, nfproto) in [(Ip::V4, 2), (Ip::V6, 10)] {
        if *stmt == statements::is_ip(ip) {
            *stmt = Stmt::Is(Key::Nfproto, Order::Eq, vec![nfproto]);
        }
    }
}

/// Builds the sets that select a fault's traffic, and the dynamic sets that its rules fill.
fn peer_sets(fault: &Fault) -> Vec<Set> {
    let each = |ip| {
        let [hosts, ports, outgoing] = [sets::hosts(fault, ip), sets::ports(fault, ip), sets::outgoing(fault, ip)];
        [hosts, ports, outgoing, sets::opened_connections(fault, ip), sets::with(fault, ip), sets::quoted(fault, ip)]
    };
    let mut sets: Vec<_> = Ip::BOTH.into_iter().flat_map(each).flatten().collect();
    sets.extend(sets::sought(fault));
    if fault.kind == Failure::Rebooted || fault.connections != Connections::All {
        sets.extend(Ip::BOTH.map(fresh));
    }
    if matches!(fault.kind, Failure::Slow(_)) {
        sets.extend(Ip::BOTH.into_iter().filter_map(|ip| sets::quoted_hosts(fault, ip)));
    }
    if matches!(fault.kind, Failure::HungProcess(_)) {
        sets.extend(Ip::BOTH.map(queued));
        sets.extend(Ip::BOTH.map(tcp_seq::said));
    }
    if matches!(fault.kind, Failure::DeadProcess(_) | Failure::Unreachable(_)) {
        sets.extend(Ip::BOTH.map(|ip| paced(fault, ip)));
    }
    sets
}

/// A dynamic set that rules fill. Each element expires after `life`.
fn filled(name: &'static str, key: Vec<Key>, life: Duration) -> Set {
    let dynamic = Some(Dynamic { size: Some(FILLED_SIZE), timeout: life });
    Set { name, key, data: None, interval: false, timeout: true, dynamic, elements: Arc::default() }
}

/// This set has few elements, and allocating the full size would delay the commit.
fn paced(fault: &Fault, ip: Ip) -> Set {
    let dynamic = Some(Dynamic { size: None, timeout: PACED_LIFE });
    Set { dynamic, ..filled(ip.name(PACED), paced_key(fault, ip), PACED_LIFE) }
}

/// The key of the ICMP rate limit. Each peer has its own limit per client, except with `unreachable`, where one router
/// sends the errors for all peers and the key is the client alone.
fn paced_key(fault: &Fault, ip: Ip) -> Vec<Key> {
    if matches!(fault.kind, Failure::Unreachable(_)) { vec![ip.saddr()] } else { vec![ip.saddr(), ip.daddr()] }
}

fn fresh(ip: Ip) -> Set {
    filled(ip.name(FRESH), vec![ip.saddr(), Key::Sport, ip.daddr(), Key::Dport], FRESH_LIFE)
}

fn queued(ip: Ip) -> Set {
    filled(ip.name(QUEUED), vec![ip.daddr(), Key::Dport], QUEUED_LIFE)
}

fn counts(chains: &[Chain]) -> bool {
    chains.iter().flat_map(|chain| &chain.rules).flat_map(|rule| &rule.0).any(|stmt| matches!(stmt, Stmt::Count(_)))
}

fn mentions(chain: &Chain, set: &str) -> bool {
    chain.rules.iter().flat_map(|rule| &rule.0).any(|stmt| match stmt {
        Stmt::In(_, name) | Stmt::NotIn(_, name) | Stmt::Add(_, name) | Stmt::Delete(_, name) => *name == set,
        Stmt::Update(update) => update.set == set,
        Stmt::Learn(entry, _) | Stmt::Forget(entry) | Stmt::Recall(entry) => entry.map == set,
        _ => false,
    })
}

fn rule(stmts: impl IntoIterator<Item = Stmt>) -> Rule {
    Rule(stmts.into_iter().collect())
}

fn chain(name: &str, hook: Option<Hook>, rules: Vec<Rule>) -> Chain {
    Chain { name: name.to_owned(), hook, rules }
}

/// Builds as many copies of a chain as are needed to attach it to all `devices`.
fn chains(name: &str, hook: fn(i32, Vec<String>) -> Hook, devices: &[Device], rules: &[Rule]) -> Vec<Chain> {
    let numbered = |number: usize| if number == 1 { name.to_owned() } else { format!("{name}{number}") };
    let of = |(number, devices): (usize, &[Device])| {
        let names = devices.iter().map(|device| device.name.clone()).collect();
        chain(&numbered(number), Some(hook(FIRST, names)), rules.to_vec())
    };
    (1..).zip(devices.chunks(MAX_DEVICES)).map(of).collect()
}

/// Builds one rule for each list in `conditions`, with `end` as its last statement.
fn when(conditions: &[Vec<Stmt>], end: &Stmt) -> Vec<Rule> {
    conditions.iter().map(|stmts| rule(stmts.iter().chain([end]).cloned())).collect()
}

fn with_extra(conditions: Vec<Vec<Stmt>>, extra: Option<&Stmt>) -> Vec<Vec<Stmt>> {
    conditions.into_iter().map(|stmts| stmts.into_iter().chain(extra.cloned()).collect()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(index: u32, name: &str) -> Vec<u8> {
        let mut name = name.as_bytes().to_vec();
        name.resize(16, 0);
        [index.to_ne_bytes().to_vec(), name].concat()
    }

    #[test]
    fn a_device_is_covered_under_the_name_and_index_that_it_had() {
        let device = |index, name: &str| Device { index, name: name.into() };
        let present = NetnsFacts {
            devices: vec![device(2, "eth0"), device(3, "wan0"), device(5, "eth1")],
            ports: vec![device(7, "p0")],
            bridge_reject: BridgeReject::Ports,
            ..NetnsFacts::default()
        };
        let covered = [key(1, "lo"), key(2, "eth0"), key(3, "eth3"), key(4, "eth1")];
        let names =
            |kind| uncovered(kind, &present, &covered).iter().map(|device| device.name.as_str()).collect::<Vec<_>>();
        assert_eq!(names(Failure::DeadHost), ["wan0", "eth1"]);
        assert_eq!(names(Failure::Rebooted), ["wan0", "eth1", "p0"]);
        assert_eq!(uncovered(Failure::Rebooted, &present, &[]), Vec::<&Device>::new());
    }
}
