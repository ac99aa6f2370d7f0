//! From what was typed to what is to be written in one place: a value, and nothing written yet.

use std::collections::HashSet;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use anyhow::{Result, bail};
use ipnet::IpNet;
use jiff::{SignedDuration, Timestamp};

use super::facts::{self, Ways};

use super::processes::{self, Processes};
use super::target::NetnsTarget;
use crate::error::Usage;
use crate::fault::{
    BridgeReject, Connections, Fault, FaultRequest, Host, Kind, Loss, LossScope, Members, Name, NetnsFacts, PeerSpec,
    Proto, Target, in_place, is_single, same_family,
};
use crate::linux::netns::NetNs;
use crate::linux::nft::Nft;
use crate::linux::{route, sockets};
use crate::nft::{Ruleset, compile};

/// So many other addresses of a machine are named.
const MOST_SHOWN: usize = 4;

/// One place, and what is to be written there.
pub(crate) struct FaultPlan {
    pub(crate) place: NetnsTarget,
    pub(crate) fault: Fault,
    pub(crate) facts: NetnsFacts,
    pub(crate) rules: Ruleset,
    /// Both ends of the connections that were open then and may have to be ended.
    pub(crate) open: Vec<(SocketAddr, SocketAddr)>,
    /// The sockets of the peers' processes, by inode.
    pub(crate) theirs: HashSet<u32>,
    /// What the user must know of it.
    pub(crate) notes: Vec<String>,
}

impl FaultPlan {
    /// False for an empty share of a partition.
    pub(crate) fn has_rules(&self) -> bool {
        !self.rules.tables.is_empty()
    }

    pub(super) fn rename(&mut self, name: Name) {
        self.rules.tables.iter_mut().for_each(|table| table.name = name.table());
        self.fault.name = name;
    }
}

/// What is to be written in each place, and by which socket: only the one that made a held fault can replace it.
pub(crate) type FaultPlans = Vec<(FaultPlan, Arc<Nft>)>;

/// Compiles a fault for a namespace, about peers that were looked up there. Without `nft` (a dry run without rights) the
/// kernel's abilities are taken for granted.
pub(super) fn plan(
    target: NetnsTarget,
    request: &FaultRequest,
    peers: Vec<Target>,
    nft: Option<&Nft>,
) -> Result<FaultPlan> {
    let (kind, mut notes) = (request.kind, Vec::new());
    let peers = reached(peers, &request.with, &mut notes)?;
    let peers = without_own(&target.ns, peers, &mut notes)?;
    notes.extend(request.peers.iter().filter_map(maybe_a_port));
    let first = request.peers.first().map(PeerSpec::canonical).unwrap_or_default();
    let needs_distance = matches!(kind, Kind::DeadHost | Kind::DeadProcess(_) | Kind::Rebooted);
    let mut ways = facts::ways(&target.ns, &peers, needs_distance && nft.is_some())?;
    let processes =
        if kind.needs_port() { processes::find(&target.ns, &peers, &ways.here)? } else { Processes::default() };
    let needs_open = match kind {
        Kind::DeadProcess(_) | Kind::HungProcess(_) | Kind::Rebooted => true,
        Kind::Hush => !ways.here.is_empty(),
        Kind::DeadHost | Kind::Unreachable(_) | Kind::Lossy(_) => false,
    };
    let mut open =
        if needs_open && request.proto != Proto::Udp { sockets::connections(&target.ns)? } else { Vec::new() };
    notes.extend(processes::connect_again(&open, &processes, &peers, request.connects_to.is_some()));
    // Those of a dead process are ended.
    let hangs = matches!(kind, Kind::Hush | Kind::HungProcess(_));
    let opened = if hangs { processes::opened(&open, &processes) } else { Vec::new() };
    let others = processes.serve.into_iter().filter(|port| !peers.iter().any(|peer| peer.covers(port)));
    let peers: Vec<_> = peers.iter().cloned().chain(others).collect();
    let mut fault = Fault {
        // Until the digest is known.
        name: Name::made_up(kind, &first, 0),
        kind,
        connects_to: connects_to(request, &peers, processes.group.as_ref().map(|_| &ways.here[..])),
        peers,
        with: request.with.clone(),
        direction: request.direction,
        // Only TCP has connections.
        proto: if request.connections == Connections::All { request.proto } else { Proto::Tcp },
        connections: request.connections,
        lifetime: request.lifetime,
        since: now(),
        members: Vec::new(),
        partition: None,
    };
    fault.peers.extend(opened);
    fault.name = request.name.clone().unwrap_or_else(|| Name::made_up(kind, &first, fault.digest()));

    let mut facts = facts::read(&target.ns, nft)?;
    // What is said in the peer's name to a socket of this namespace comes by its loopback device.
    if !facts.loopback_is_up && (kind.refuses() || matches!(kind, Kind::HungProcess(_))) {
        let (place, verb) = (in_place(&target.label), kind.verb());
        bail!("{verb} needs the loopback device, which is down {place}; run `ip link set lo up`");
    }
    if processes.are_missing && kind != Kind::Hush && !facts.translates {
        notes.push(
            "no process is listening on the peer's port, so connections are refused even without this fault".into(),
        );
    }
    facts.processes = processes.group;
    facts.here.clone_from(&ways.here);
    if matches!(kind, Kind::DeadProcess(_) | Kind::HungProcess(_)) && ways.here.is_empty() {
        notes.extend(processes::not_affected(&target.ns, &open, &fault)?);
    }
    if kind == Kind::DeadHost && fault.proto.is_every() && fault.peers.iter().any(|peer| peer.ports.is_none()) {
        let (devices, mut others) = facts::machines(&target.ns, &fault.peers, &ways.here)?;
        let link_local: Vec<_> = others.extract_if(.., |ip| route::is_link_local(ip)).collect();
        if !others.iter().any(IpAddr::is_ipv6) {
            // By these a machine looks for its neighbours, for its other IPv6 addresses too.
            fault.peers.extend(link_local.into_iter().map(Target::implied));
        }
        // With only some of the others, those who speak to all are not known.
        facts.devices_of_peers = if fault.with.is_empty() { devices } else { Vec::new() };
        notes.extend(living(&others));
    }
    facts.hops = std::mem::take(&mut ways.hops);
    if matches!(kind, Kind::HungProcess(None)) && !ways.here.is_empty() {
        facts.accept_queue = facts::accept_queue(&target.ns, &fault.peers)?.unwrap_or(facts.accept_queue);
    }
    notes.extend(request.peers.iter().find_map(|peer| {
        match &peer.host {
            Host::Etcd { which: Members::Leader, .. } if ways.here.is_empty() => Some(
                "the etcd members stay connected and keep their leader; use `playdead partition --isolate leader` \
             to force an election"
                    .into(),
            ),
            _ => None,
        }
    }));
    if nft.is_none() && !facts.ports.is_empty() {
        notes.push(
            "cannot check the kernel's bridge reject support without privileges; the actual rules may differ".into(),
        );
    }
    let rules = compile(&fault, &facts);
    notes.extend(limits(&target, &fault, &facts, &ways));
    let theirs = processes.sockets;
    open.retain(|one| fault.is_about(one.local, one.remote) || theirs.contains(&one.inode));
    let open = open.iter().map(|one| (one.local, one.remote)).collect();
    Ok(FaultPlan { place: target, fault, facts, rules, open, theirs, notes })
}

/// To the microsecond, by which two faults of one name are told apart.
pub(crate) fn now() -> String {
    stamp(Timestamp::now())
}

/// Each process knows its own fault by this, also beside others of the same name and moment: below a millisecond the digits
/// are random.
pub(super) fn stamp(at: Timestamp) -> String {
    let chance = SignedDuration::from_nanos(fastrand::i64(0..1_000_000));
    let whole = Timestamp::from_millisecond(at.as_millisecond()).unwrap_or(at);
    format!("{:.9}", whole.checked_add(chance).unwrap_or(at))
}

/// A machine that has died has lost all of its addresses.
fn living(others: &[IpAddr]) -> Option<String> {
    let shown: Vec<_> = others.iter().take(MOST_SHOWN).map(ToString::to_string).collect();
    let more =
        if others.len() > MOST_SHOWN { format!(" and {} more", others.len() - MOST_SHOWN) } else { String::new() };
    let shown = shown.join(", ");
    let which = if others.len() == 1 { "that address" } else { "those addresses" };
    (!others.is_empty())
        .then(|| format!("the peer appears to be still reachable at {shown}{more}; add {which} to block it completely"))
}

/// Which ports the processes connect to. Those that are known by their control group need none.
fn connects_to(request: &FaultRequest, peers: &[Target], known: Option<&[IpNet]>) -> Vec<Target> {
    let is_known = |peer: &Target| known.is_some_and(|here| !peer.is_named() || here.contains(&peer.net));
    let processes = peers.iter().filter(|peer| request.kind.needs_port() && !is_known(peer));
    let ports = |peer: &Target| request.connects_to.clone().unwrap_or(peer.ports.into_iter().collect());
    let port = |peer: &Target, ports| Target { net: peer.net, ports: Some(ports), label: None };
    processes.flat_map(|peer| ports(peer).into_iter().map(|ports| port(peer, ports))).collect()
}

/// The addresses of the peers that have traffic with the other ends. A name may have addresses of a family of which
/// `--with` names none: they stay as they are, and the user is told.
fn reached(peers: Vec<Target>, with: &[IpNet], notes: &mut Vec<String>) -> Result<Vec<Target>> {
    if with.is_empty() {
        return Ok(peers);
    }
    let (reached, left): (Vec<_>, Vec<_>) =
        peers.into_iter().partition(|peer| with.iter().any(|with| same_family(peer.net, *with)));
    let left: Vec<_> = left.iter().map(ToString::to_string).collect();
    if reached.is_empty() {
        let left = left.join(", ");
        return Err(Usage(format!("--with has no address in the same family as the peers ({left}); add one")).into());
    }
    if !left.is_empty() {
        notes.push(format!("skipped {}: --with has no address in the same family", left.join(", ")));
    }
    Ok(reached)
}

/// By the prefix of its own network a host means the others: it goes on talking to everybody else.
fn without_own(ns: &NetNs, peers: Vec<Target>, notes: &mut Vec<String>) -> Result<Vec<Target>> {
    if peers.iter().all(|peer| is_single(&peer.net)) {
        return Ok(peers);
    }
    let own: Vec<_> = route::addresses(ns)?.iter().map(|(_, net)| net.addr()).filter(|ip| !ip.is_loopback()).collect();
    let of = |peer: Target| {
        let parts = except(peer.net, &own);
        if parts.is_empty() || parts == [peer.net] {
            return vec![peer];
        }
        notes.push(format!("local addresses are excluded from {}", peer.net));
        let label = peer.label.clone().or_else(|| Some(peer.net.to_string()));
        parts.into_iter().map(|net| Target { net, label: label.clone(), ..peer.clone() }).collect()
    };
    Ok(peers.into_iter().flat_map(of).collect())
}

/// All of `net` but these addresses.
fn except(net: IpNet, all: &[IpAddr]) -> Vec<IpNet> {
    let inside: Vec<_> = all.iter().copied().filter(|ip| net.contains(ip)).collect();
    if inside.is_empty() {
        return vec![net];
    }
    let halves = net.subnets(net.prefix_len() + 1).into_iter().flatten();
    halves.flat_map(|half| except(half, &inside)).collect()
}

/// An IPv6 address whose end looks like a port.
fn maybe_a_port(peer: &PeerSpec) -> Option<String> {
    let Host::Net(IpNet::V6(_)) = peer.host else { return None };
    let (host, end) = peer.text.rsplit_once(':').filter(|_| peer.ports.is_none())?;
    let is_port = end.len() > 3 && end.bytes().all(|byte| byte.is_ascii_digit());
    let is_address = host.parse::<std::net::Ipv6Addr>().is_ok();
    (is_port && is_address)
        .then(|| format!("{} was parsed as an IPv6 address; for port {end}, use [{host}]:{end}", peer.text))
}

/// What cannot be done exactly in a place with these facts.
fn limits(place: &NetnsTarget, fault: &Fault, facts: &NetnsFacts, ways: &Ways) -> Vec<String> {
    let mut notes = Vec::new();
    let refuses = fault.kind.refuses() && fault.direction.to();
    if refuses && !facts.ports.is_empty() && facts.bridge_reject == BridgeReject::Missing {
        notes.push(format!(
            "bridged traffic {} is not rejected and still passes: the kernel lacks CONFIG_NFT_BRIDGE_REJECT",
            in_place(&place.label)
        ));
    }
    notes.extend((!facts.rewrites).then(|| without_writes(fault)).flatten());
    if fault.direction.to() && !facts.unnamed.is_empty() {
        let names: Vec<_> = facts.unnamed.iter().map(|device| device.name.as_str()).collect();
        notes.push(format!(
            "nft cannot express these device names: {}; uncached neighbours on them fail with ETIMEDOUT \
             instead of EHOSTUNREACH",
            names.join(", ")
        ));
    }
    match fault.kind {
        Kind::Lossy(Loss { scope: LossScope::Connection { seed }, .. }) => {
            notes.push(format!("use --seed {seed} to drop the same connections again"));
        }
        Kind::Unreachable(_) if fault.peers.iter().all(|peer| peer.net.addr().is_loopback()) => {
            notes.push("unreachable has no effect on loopback addresses, whose traffic never crosses a router".into());
        }
        Kind::DeadHost if fault.direction.to() && ways.routed => {
            notes.push(
                "the peer is behind a router, so clients time out instead of receiving ICMP host unreachable".into(),
            );
        }
        _ => {}
    }
    if matches!(fault.kind, Kind::DeadProcess(_) | Kind::Rebooted)
        && let Some(first) = ways.guessed.first()
    {
        let more = match ways.guessed.len() {
            1 => String::new(),
            all => format!(" and {} more", all - 1),
        };
        notes.push(format!("hop count unknown for {first}{more}; the TTL of RST packets may differ from the peer's"));
    }
    notes
}

/// What is less exact where rules may not write into packets.
fn without_writes(fault: &Fault) -> Option<String> {
    let what = match fault.kind {
        Kind::DeadProcess(_) => {
            "ICMP errors come from this host's address, RSTs carry this host's TTL, and fragmented datagrams \
             are dropped instead of rejected"
        }
        Kind::Unreachable(_) => "fragmented datagrams are dropped instead of rejected",
        Kind::HungProcess(_) => "the sequence numbers of ACKs advance past the dropped replies",
        Kind::Rebooted => "RSTs carry this host's TTL",
        Kind::DeadHost | Kind::Hush | Kind::Lossy(_) => return None,
    };
    Some(format!("the kernel forbids packet rewriting in this user namespace, so {what}"))
}
