//! Reads the judge's input from the kernel. Whether something is a hit is decided only in `judge`.

use std::collections::{BTreeSet, HashSet};
use std::net::SocketAddr;

use anyhow::Result;

use super::judge::{Activity, AtEnd, AtStart, BeforeHeal, Flow, Listeners, Observations, Recording, SocketTable};
use super::processes::find_processes;
use crate::fault::{Fault, HitCheck, Kind, is_single};
use crate::inject::evidence::surroundings::Surroundings;
use crate::inject::fault_plan::FaultPlan;
use crate::inject::read::survey::elements;
use crate::linux::namespaces;
use crate::linux::netlink::nft::Nft;
use crate::linux::netlink::sockets::{Protocol, Served};
use crate::linux::netns::NetNs;
use crate::linux::snapshot::{Snapshot, WantedPeer};
use crate::nft::{Recorded, read_address};

/// The sockets of the target and its linked peers.
pub(super) fn sockets(surroundings: &Surroundings) -> Result<SocketTable> {
    let mut table = SocketTable::of(surroundings.target.tcp_sockets()?);
    for peer in surroundings.linked_peers()? {
        // Any namespace but the target may be disappearing.
        table.add_linked(peer.tcp_sockets().unwrap_or_default());
    }
    Ok(table)
}

/// Also reads the other ends of the peers' sockets. A test's client is usually in playdead's own namespace. Searching
/// the others takes milliseconds each, which is worth it only if hits are required.
fn sockets_with_clients(fault: &Fault, surroundings: &Surroundings) -> Result<SocketTable> {
    let mut table = sockets(surroundings)?;
    if !table.missing_clients(fault).is_empty() {
        table.add_other_ends(Snapshot::of(&NetNs::current()?).tcp_sockets().unwrap_or_default());
    }

    if fault.hit_check == HitCheck::Required {
        let missing = table.missing_clients(fault).into_iter();
        let wanted = missing.map(|(host, ends)| WantedPeer::new(host.into(), ends)).collect();
        for located in surroundings.target.locate(wanted)? {
            table.add_other_ends(located.snapshot.tcp_sockets().unwrap_or_default());
        }
    }
    Ok(table)
}

pub(super) fn start(
    plan: &FaultPlan,
    surroundings: &Surroundings,
    activity: Activity,
    live_senders: HashSet<Flow>,
) -> Result<AtStart> {
    let fault = &plan.fault;
    let target = &surroundings.target;
    let sockets = sockets_with_clients(fault, surroundings)?;
    let mut start = AtStart {
        activity,
        is_behind_nat: plan.facts.translates,
        live_senders,
        clients: sockets.clients(fault),
        sockets,
        addresses: target.ips()?.into_iter().collect(),
        ..AtStart::default()
    };
    for peer in surroundings.linked_peers()? {
        start.linked_addresses.extend(peer.ips().unwrap_or_default());
    }

    if !start.clients.is_empty()
        && let Some(program) = &plan.program
    {
        let inodes = program.socket_inodes();
        start.clients.retain(|_, inode| inodes.contains(inode));
    }
    if !plan.peer_pids.iter().any(|pid| target.processes().own_ancestors().contains(pid)) {
        start.server_sockets.clone_from(&plan.peer_sockets);
    }
    if fault.kind == Kind::Hush {
        start.listeners = listeners(fault, target, &start)?;
    }

    let mut inodes: HashSet<_> = start.listeners.inodes().into_iter().collect();
    if fault.hit_check == HitCheck::Required {
        inodes.extend(start.clients.values());
    }
    start.processes = find_processes(target.processes(), inodes, &plan.peer_pids);
    start.listeners.keep_visible(&start.processes);
    Ok(start)
}

/// The clients' connections identify the namespaces of the peers.
fn listeners(fault: &Fault, target: &Snapshot, start: &AtStart) -> Result<Listeners> {
    let mut wanted = Vec::new();
    for peer in fault.peers.iter().filter(|peer| peer.is_named() && is_single(&peer.net)) {
        let address = peer.net.addr();
        if !start.is_local(address) {
            let flows = start.clients.keys().filter(|flow| flow.destination.ip() == address);
            wanted.push(WantedPeer::new(peer.net, flows.map(|flow| (flow.destination, flow.source))));
        }
    }

    let mut listeners = Listeners::default();
    add_listeners(&mut listeners, fault, target)?;
    for located in target.locate(wanted)? {
        if add_listeners(&mut listeners, fault, &located.snapshot).is_ok() {
            listeners.namespaces.insert(located.snapshot.ns()?.id()?);
        }
    }
    Ok(listeners)
}

fn add_listeners(listeners: &mut Listeners, fault: &Fault, namespace: &Snapshot) -> Result<()> {
    let has_peers_port = |listener: &Served| fault.peers.iter().any(|peer| peer.includes_port(listener.at.port()));
    listeners.add(fault, &namespace.endpoints(&Protocol::ALL, has_peers_port)?, &namespace.ips()?);
    Ok(())
}

pub(super) fn before_heal(plan: &FaultPlan, listeners: &Listeners) -> Result<BeforeHeal> {
    let surroundings = Surroundings::of(plan);
    let mut servers = surroundings.target.tcp_sockets()?.to_vec();
    for id in &listeners.namespaces {
        // The namespace may have ended with its server.
        if let Ok(ns) = namespaces::with_id(*id) {
            servers.extend(Snapshot::of(&ns).tcp_sockets().unwrap_or_default());
        }
    }
    Ok(BeforeHeal::new(&servers, sockets_with_clients(&plan.fault, &surroundings)?))
}

pub(super) fn end(plan: &FaultPlan, start: &AtStart, recording: &Recording) -> Result<AtEnd> {
    let surroundings = Surroundings::of(plan);
    let sockets = sockets_with_clients(&plan.fault, &surroundings)?;
    let has_multicast = recording.new_flows.iter().any(|flow| flow.destination.ip().is_multicast());
    let groups = if has_multicast { surroundings.target.multicast_groups()? } else { BTreeSet::new() };

    let mut end = AtEnd { sockets, groups, ..AtEnd::default() };
    let inodes = Observations { fault: &plan.fault, start, recording, end: &end }.relevant_inodes();
    end.processes = find_processes(surroundings.target.processes(), inodes, &plan.peer_pids);
    Ok(end)
}

/// Adds what the plan's tables have recorded. It is gone once they are deleted.
pub(super) fn add_tables(recording: &mut Recording, plan: &FaultPlan, nft: &Nft) -> Result<()> {
    for table in &plan.rules.tables {
        for set in &table.sets {
            let Some(event) = Recorded::of_set(set) else { continue };
            for element in elements(nft, table.family, &table.name, set.name)? {
                add_element(recording, event, &element.key);
            }
        }
    }
    Ok(())
}

fn add_element(recording: &mut Recording, event: Recorded, key: &[u8]) {
    match event {
        Recorded::NewFlow => recording.new_flows.extend(parse_flow(key)),
        Recorded::Data => recording.data.extend(parse_flow(key)),
        Recorded::Close => recording.closes.extend(parse_flow(key)),
        Recorded::BareAck => recording.bare_acks.extend(parse_flow(key)),
        Recorded::NeighbourRequest => recording.neighbour_requests.extend(read_address(key)),
        Recorded::HealthCheck => recording.health_checks.extend(read_address(key)),
    }
}

fn parse_flow(key: &[u8]) -> Option<Flow> {
    let (source, destination) = key.split_at(key.len() / 2);
    Some(Flow { source: parse_end(source)?, destination: parse_end(destination)? })
}

/// The port is padded to four bytes.
fn parse_end(bytes: &[u8]) -> Option<SocketAddr> {
    let (address, [high, low, _, _]) = bytes.split_last_chunk()?;
    Some(SocketAddr::new(read_address(address)?, u16::from_be_bytes([*high, *low])))
}
