//! Reads the judge's input from the kernel. Whether something is a hit is decided only in `judge`.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::time::{Duration, Instant};

use anyhow::Result;

use super::before::BeforeCommit;
use super::client_watch::ClientWatch;
use super::judge::{Activity, AtEnd, AtStart, BeforeHeal, Flow, Observations, Receivers, Recording};
use super::listing::{add_clients, add_transfer_ends, sockets, sockets_with_clients};
use super::processes::find_processes;
use super::server_watch::ServerWatch;
use crate::fault::{HitCheck, Kind};
use crate::inject::evidence::surroundings::Surroundings;
use crate::inject::fault_plan::FaultPlan;
use crate::inject::read::survey::elements;
use crate::linux::netlink::nft::Nft;
use crate::linux::netlink::sockets::{Protocol, Served};
use crate::linux::netns::NetNs;
use crate::linux::snapshot::Snapshot;
use crate::nft::{Recorded, Set, read_address, read_ends};

/// The start of a search, and what has collected evidence since.
pub(super) struct ActiveSearch {
    pub(super) start: AtStart,
    pub(super) clients: ClientWatch,
    /// Only for `hush`.
    pub(super) servers: Option<ServerWatch>,
}

pub(super) fn start(
    plan: &FaultPlan,
    surroundings: &Surroundings,
    before: BeforeCommit,
    activity: Activity,
    commit_began: Instant,
) -> Result<ActiveSearch> {
    let fault = &plan.fault;
    let target = &surroundings.target;
    let own = NetNs::current()?;
    let mut sockets = sockets(surroundings)?;
    let BeforeCommit { stale_senders, written_before_wait, had_unread, stuck_clients, mut clients } = before;
    let ended_before_listing = sockets.add_ended(&stuck_clients);
    let mut searched = add_clients(&mut sockets, plan, target, &own)?;

    let mut start = AtStart {
        is_behind_nat: plan.facts.translates,
        sockets,
        listing_delay: commit_began.elapsed(),
        addresses: target.ips()?.into_iter().collect(),
        activity,
        stale_senders,
        written_before_wait,
        had_unread,
        ended_before_listing,
        commit_began: Some(commit_began),
        ..AtStart::default()
    };
    for peer in surroundings.linked_peers()? {
        start.linked_addresses.extend(peer.ips().unwrap_or_default());
    }

    if !plan.peer_pids.iter().any(|pid| target.processes().own_ancestors().contains(pid)) {
        start.server_sockets.clone_from(&plan.peer_sockets);
    }
    start.clients = start.sockets.clients(fault);
    if !start.clients.is_empty()
        && let Some(program) = &plan.program
    {
        let inodes = program.socket_inodes()?;
        start.clients.retain(|flow, inode| inodes.contains(inode) || start.ended_before_listing.contains(flow));
    }

    let mut servers = None;
    if fault.kind == Kind::Hush {
        servers = Some(ServerWatch::start(fault, target, &start)?);
    } else {
        if fault.hit_check == HitCheck::Required
            && matches!(fault.kind, Kind::DeadHost | Kind::Unreachable(_) | Kind::Lossy(_))
        {
            searched.extend(add_transfer_ends(&mut start, target)?);
        }
        let mut candidates = vec![target];
        candidates.extend(surroundings.linked_peers()?);
        candidates.extend(&searched);
        let receivers = start.unfinished_receivers().into_iter().map(|socket| socket.inode);
        clients.add(start.clients.values().copied().chain(receivers), &candidates)?;
    }

    if fault.hit_check == HitCheck::Required {
        let inodes = start.clients.values().copied().collect();
        start.processes = find_processes(target.processes(), inodes, &plan.peer_pids);
        if Recorded::Outgoing.is_in(&plan.rules) {
            start.receivers = receivers(target, |_| true)?;
        }
    }

    // A holder keeps these sockets for each of its faults. Only an idle socket's counts tell its keepalives from ACKs
    // for new data.
    if !fault.matches_more_than_addresses(&plan.facts) && !Recorded::BareAck.is_in(&plan.rules) {
        start.sockets.forget_idle_bystanders(fault);
    }
    Ok(ActiveSearch { start, clients, servers })
}

pub(super) fn receivers(namespace: &Snapshot, is_wanted: impl Fn(&Served) -> bool) -> Result<Receivers> {
    Ok(namespace.endpoints(&Protocol::ALL, is_wanted)?.iter().map(|served| (served.at, served.inode)).collect())
}

pub(super) fn before_heal(plan: &FaultPlan, servers: &ServerWatch) -> Result<BeforeHeal> {
    Ok(BeforeHeal::new(&servers.connections()?, sockets_with_clients(plan, &Surroundings::of(plan))?))
}

pub(super) fn end(plan: &FaultPlan, search: &ActiveSearch, recording: &Recording) -> Result<AtEnd> {
    let fault = &plan.fault;
    let start = &search.start;
    let surroundings = Surroundings::of(plan);
    let mut sockets = sockets_with_clients(plan, &surroundings)?;
    // The peers' ends may be gone, and then no longer lead to the clients.
    sockets.add_linked(&search.clients.sample(start)?);
    let has_multicast = recording.new_flows.keys().any(|flow| flow.destination.ip().is_multicast());
    let groups = if has_multicast { surroundings.target.multicast_groups()? } else { BTreeSet::new() };

    let mut end = AtEnd { sockets, groups, sampled: search.clients.sampled(), ..AtEnd::default() };
    if !recording.outgoing.is_empty() {
        let ports: HashSet<_> = recording.outgoing.iter().map(|flow| flow.destination.port()).collect();
        let is_wanted = |listener: &Served| ports.contains(&listener.at.port());
        end.receivers = receivers(&Snapshot::of(&NetNs::current()?), is_wanted)?;
        end.receivers.retain(|address, _| !start.is_local(address.ip()));
        end.receivers.extend(receivers(&surroundings.target, is_wanted)?);
    }
    let inodes = Observations { fault, start, recording, end: &end }.relevant_inodes();
    end.processes = find_processes(surroundings.target.processes(), inodes, &plan.peer_pids);

    let vanished = Observations { fault, start, recording, end: &end }.vanished_cookies();
    end.destroyed = search.clients.destroyed(&vanished);
    Ok(end)
}

/// Adds what the plan's tables have recorded. It is gone once they are deleted.
pub(super) fn add_tables(recording: &mut Recording, plan: &FaultPlan, nft: &Nft) -> Result<()> {
    for table in &plan.rules.tables {
        for set in &table.sets {
            let Some(event) = Recorded::of_set(set) else { continue };
            let elements = elements(nft, table.family, &table.name, set.name)?;
            let now = Instant::now();
            for element in elements {
                let added = now.checked_sub(age(set, element.expires_ms)).unwrap_or(now);
                add_element(recording, event, &element.key, added);
            }
        }
    }
    Ok(())
}

/// The time since the rules added an element.
fn age(set: &Set, expires_ms: Option<u64>) -> Duration {
    match (&set.dynamic, expires_ms) {
        (Some(dynamic), Some(left)) => dynamic.timeout.saturating_sub(Duration::from_millis(left)),
        _ => Duration::ZERO,
    }
}

pub(super) fn add_element(recording: &mut Recording, event: Recorded, key: &[u8], added: Instant) {
    match event {
        Recorded::NewFlow => add_earliest(&mut recording.new_flows, key, added),
        Recorded::Outgoing => recording.outgoing.extend(parse_flow(key)),
        Recorded::Data => add_earliest(&mut recording.data, key, added),
        Recorded::Close => add_earliest(&mut recording.closes, key, added),
        Recorded::BareAck => recording.bare_acks.extend(parse_flow(key)),
        Recorded::Leftover => recording.leftovers.extend(parse_flow(key)),
        Recorded::NeighbourRequest => recording.neighbour_requests.extend(read_address(key)),
        Recorded::OwnCheck => recording.check_senders.extend(read_address(key)),
    }
}

/// Several tables can record the same flow.
fn add_earliest(flows: &mut BTreeMap<Flow, Instant>, key: &[u8], added: Instant) {
    if let Some(flow) = parse_flow(key) {
        let earliest = flows.entry(flow).or_insert(added);
        *earliest = added.min(*earliest);
    }
}

fn parse_flow(key: &[u8]) -> Option<Flow> {
    let (source, destination) = read_ends(key)?;
    Some(Flow { source, destination })
}
