//! Decides what a fault's rules are in one namespace, and what the user must know about them.
//!
//! Planning changes nothing. It learns about the namespace from a [`Snapshot`] and [`Nftables`], so a test can describe
//! a namespace instead of building one. `tests/unprivileged/layers` keeps system calls out of these files. The one
//! other source is `netns::processes`, which also looks up systemd units and whether rules can match cgroups.

pub(super) mod bad_link;
mod devices;
mod except;
mod families;
pub(super) mod limits;
pub(super) mod linked;
mod machine;
mod missed;
pub(super) mod moving_addresses;
mod multicast;
mod own_host;
pub(super) mod peers;
pub(super) mod process;
mod routes;
pub(super) mod routing;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::net::IpAddr;

use anyhow::{Context, Result, bail};
use ipnet::IpNet;

use self::machine::MachineInputs;
use self::routes::Routes;
use super::netns::processes::Processes;
use super::read::nftables::Nftables;
use super::slow;
use crate::fault::{
    Connections, Fault, FaultRequest, HitCheck, Kind, LeftToOtherTargets, MacAddresses, Name, NetnsFacts, Note,
    PeerSpec, Proto, ResolvedPeer, ResolvedScope, in_place,
};
use crate::linux::snapshot::Snapshot;
use crate::nft::{Ruleset, compile, compile_with_digest};

/// What is known about the target namespace.
#[derive(Clone, Copy)]
pub(super) struct Namespace<'a> {
    /// Its name in messages.
    pub(super) label: &'a str,
    pub(super) snapshot: &'a Snapshot<'a>,
    pub(super) nftables: Nftables<'a>,
}

/// What a request's names mean in the target namespace.
#[derive(Default)]
pub(super) struct Resolved {
    pub(super) peers: Vec<ResolvedPeer>,
    pub(super) with: Vec<IpNet>,
    pub(super) except: Vec<ResolvedPeer>,
    pub(super) scope: Option<ResolvedScope>,
    pub(super) hit_check: HitCheck,
    pub(super) allows_no_hits: bool,
    /// See [`ResolvedRequest`](crate::fault::ResolvedRequest) for these three.
    pub(super) machines: BTreeSet<String>,
    pub(super) names_processes: bool,
    pub(super) left_to_others: LeftToOtherTargets,
    /// Whether the peers' local processes can get their own cgroups, once the plan has passed the safety checks.
    pub(super) may_move_servers: bool,
    /// The addresses at both ends of the caller's SSH connections.
    pub(super) login_addresses: Vec<IpAddr>,
}

/// The result of planning.
pub(super) struct Draft {
    pub(super) fault: Fault,
    pub(super) facts: NetnsFacts,
    pub(super) rules: Ruleset,
    /// The peers' local processes.
    pub(super) processes: Processes,
    /// The failed servers' other addresses, which the rules do not match.
    pub(super) missed: Vec<ResolvedPeer>,
    pub(super) notes: Vec<Note>,
}

impl Draft {
    /// A draft without processes or notes.
    pub(super) fn new(fault: Fault, facts: NetnsFacts, rules: Ruleset) -> Self {
        Self { fault, facts, rules, processes: Processes::default(), missed: Vec::new(), notes: Vec::new() }
    }
}

/// Plans a fault that starts at `since`.
pub(super) fn plan(request: &FaultRequest, resolved: Resolved, since: String, namespace: Namespace) -> Result<Draft> {
    let Namespace { label, snapshot, nftables } = namespace;
    let mut notes = Vec::new();

    // The traffic that the user has named.
    let selection = peers::select(snapshot, request, resolved.peers, &resolved.with, resolved.except, &mut notes)?;
    let mut fault = Fault {
        with: resolved.with,
        except: selection.except,
        scope: resolved.scope,
        hit_check: resolved.hit_check,
        allows_no_hits: resolved.allows_no_hits,
        ..unnamed_fault(request, selection.peers, since)
    };
    families::include_other_loopback(snapshot, &mut fault)?;

    // Where the peers are.
    let mut facts = nftables.facts(snapshot)?;
    let routes = routes_to_peers(&fault, &facts, namespace)?;
    facts.here.clone_from(&routes.here);
    facts.hops.clone_from(&routes.hops);
    check_loopback(label, &fault, &facts)?;

    // What else fails together with the named ports or addresses.
    let mut processes = Processes::default();
    if request.kind.needs_port() || resolved.names_processes {
        processes =
            process::include(namespace, request, resolved.may_move_servers, &mut fault, &mut facts, &mut notes)?;
    }
    let inputs = MachineInputs { machines: &resolved.machines, login_addresses: &resolved.login_addresses };
    let of_machines = machine::include(snapshot, inputs, &mut fault, &mut facts, nftables.is_readable())?;
    notes.extend(of_machines.notes);

    // What the rules must spare.
    facts.spared_neighbours = except::spared_neighbours(snapshot, &fault, &facts)?;
    bad_link::read_facts(snapshot, &fault, &mut facts)?;
    facts.left_to_others = resolved.left_to_others;
    if let Kind::Slow(_) = fault.kind {
        facts.delay_line = slow::read_links(snapshot, &fault, &facts).with_context(|| in_place(label))?;
    }

    // How the fault differs from the real failure, or from what the user may expect.
    notes.extend(own_host::etcd_member_note(request, &fault, &facts));
    notes.extend(own_host::listener_note(snapshot, &fault)?);
    let in_other_family = families::find_open(snapshot, &fault, &facts)?;
    notes.extend(in_other_family.notes);
    notes.extend(except::notes(snapshot, &fault, &facts, &selection.before_exceptions)?);
    notes.extend(limits::leader_is_kept(request, &facts));
    notes.extend(limits::own_traffic_is_spared(request, &facts));
    if !nftables.is_readable() && !facts.ports.is_empty() {
        notes.push(Note::advice(
            "cannot check the kernel's bridge reject support without privileges; the actual rules may differ",
        ));
    }
    notes.extend(limits::limits(label, &fault, &facts, &routes));

    let digest = fault.digest();
    fault.name = request.name.clone().unwrap_or_else(|| default_name(request, digest));
    let rules = compile_with_digest(&fault, digest, &facts);
    let missed = [of_machines.missed, in_other_family.missed, missed::of_every_host(&fault)].concat();
    Ok(Draft { fault, facts, rules, processes, missed, notes })
}

/// Plans one namespace's share of a partition. An empty share has no rules.
pub(super) fn plan_share(mut share: Fault, namespace: Namespace) -> Result<Draft> {
    let Namespace { label, snapshot, nftables } = namespace;
    let mut facts = nftables.facts(snapshot).with_context(|| in_place(label))?;
    facts.routing = routing::read(snapshot, &share, &facts, true)?;
    facts.movable = moving_addresses::movable_addresses(snapshot, &share)?;
    moving_addresses::exclude_proxies(snapshot, &mut share)?;

    let mut notes = routing::notes(&share, &facts);
    notes.extend(moving_addresses::virtual_mac_note(&share));
    let blocks_hosts = share.peers.iter().any(|peer| peer.ports.is_none());
    if blocks_hosts && facts.bridges_or_forwards() {
        notes.push(Note::caveat(format!(
            "forwarding is enabled {}, so blocked nodes also lose their routes through that namespace",
            in_place(label)
        )));
    }

    let rules = if is_empty_share(&share) { Ruleset { tables: Vec::new() } } else { compile(&share, &facts) };
    Ok(Draft { notes, ..Draft::new(share, facts, rules) })
}

/// Plans the rules for a fault in the namespace that NATs its target's traffic.
pub(super) fn plan_companion(companion: Fault, snapshot: &Snapshot, nftables: Nftables) -> Result<Draft> {
    let mut facts = nftables.facts(snapshot)?;
    let routes = Routes::look_up(snapshot, &companion.peers, facts.forwards)?;
    facts.here = routes.here;
    facts.hops = routes.hops;
    let rules = compile(&companion, &facts);
    Ok(Draft::new(companion, facts, rules))
}

pub(super) fn is_empty_share(share: &Fault) -> bool {
    share.peers.is_empty() && share.connects_to.is_empty()
}

/// The facts for a fault that was read from the kernel, except for how its processes are recognized. `other_facts` may
/// be those of any fault in the namespace.
pub(super) fn facts_of_listed(snapshot: &Snapshot, fault: &Fault, other_facts: &NetnsFacts) -> Result<NetnsFacts> {
    let mut facts = other_facts.clone();
    facts.here = Routes::look_up(snapshot, &fault.peers, facts.forwards)?.here;
    machine::read_facts(snapshot, fault, &mut facts, false)?;
    facts.movable = moving_addresses::movable_addresses(snapshot, fault)?;
    bad_link::read_facts(snapshot, fault, &mut facts)?;
    // The other targets of the fault are not known.
    facts.left_to_others = LeftToOtherTargets::default();
    facts.spared_neighbours = except::spared_neighbours(snapshot, fault, &facts)?;
    Ok(facts)
}

/// The fault as requested. Its name is a placeholder, because the default name depends on the later steps.
fn unnamed_fault(request: &FaultRequest, peers: Vec<ResolvedPeer>, since: String) -> Fault {
    Fault {
        name: Name::made_up(request.kind, "", 0),
        kind: request.kind,
        peers,
        connects_to: Vec::new(),
        opened_connections: BTreeSet::new(),
        with: Vec::new(),
        except: Vec::new(),
        direction: request.direction,
        // Only TCP has connections.
        proto: if request.connections == Connections::All { request.proto } else { Proto::Tcp },
        connections: request.connections,
        scope: None,
        hit_check: HitCheck::default(),
        allows_no_hits: false,
        lifetime: request.lifetime,
        since,
        members: Vec::new(),
        macs: MacAddresses::default(),
        partition: None,
    }
}

fn routes_to_peers(fault: &Fault, facts: &NetnsFacts, namespace: Namespace) -> Result<Routes> {
    let mut routes = Routes::look_up(namespace.snapshot, &fault.peers, facts.forwards)?;
    let forges_packets = matches!(fault.kind, Kind::DeadHost | Kind::DeadProcess(_) | Kind::Rebooted);
    if !forges_packets || !routes.has_routed_peer || !namespace.nftables.is_readable() {
        return Ok(routes);
    }

    // An identical `dead-host` fault would drop the ping.
    let is_silenced = fault.stops_machines() && namespace.nftables.has_twin_of(fault)?;
    if !is_silenced {
        routes.measure_hops(namespace.snapshot)?;
    }
    Ok(routes)
}

fn default_name(request: &FaultRequest, digest: u32) -> Name {
    let first = request.peers.first().map_or_default(PeerSpec::canonical);
    Name::made_up(request.kind, &first, digest)
}

/// Packets forged in the peer's name reach local sockets through the loopback device. A scoped fault discards packets
/// there.
fn check_loopback(label: &str, fault: &Fault, facts: &NetnsFacts) -> Result<()> {
    let needs_loopback = fault.kind.refuses() || matches!(fault.kind, Kind::HungProcess(_)) || fault.scope.is_some();
    if needs_loopback && !facts.loopback_is_up {
        let verb = fault.kind.verb();
        bail!("{verb} needs the loopback device, which is down {}; run `ip link set lo up`", in_place(label));
    }
    Ok(())
}
