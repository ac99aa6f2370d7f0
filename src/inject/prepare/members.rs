//! Finds the processes of a partition whose nodes share a network namespace, and gives each a cgroup of its own.

use std::collections::{BTreeSet, HashMap};
use std::net::SocketAddr;
use std::sync::Arc;

use anyhow::{Result, bail};

use crate::error::{Missing, Usage};
use crate::fault::partition::shares::Process;
use crate::fault::{Feature, Member, Proto, ResolvedPeer, joined};
use crate::inject::fault_plan::FaultPlan;
use crate::inject::netns::processes::{self, Processes};
use crate::inject::netns::{kernel, target::NetnsTarget};
use crate::inject::scope::MovedServers;
use crate::linux::netlink::sockets::{Ends, Protocol};
use crate::linux::remedy;
use crate::linux::snapshot::Snapshot;

/// Finds the processes of the nodes. Changes nothing.
pub(super) fn find(target: Option<&NetnsTarget>, nodes: Vec<Process>) -> Result<Vec<Member>> {
    let Some(target) = target else {
        let names = joined(nodes.iter().map(|node| &node.name), ", ");
        bail!(Usage(format!("{names} share a network namespace; run the partition on their host, without via")));
    };
    let snapshot = Snapshot::of(&target.ns);
    if !kernel::offers(&snapshot, Feature::Cgroup) {
        let needed = Feature::Cgroup.requirement();
        bail!(Missing::new(format!("a partition between processes in one network namespace needs {needed}")));
    }

    let mut members: Vec<Member> = Vec::new();
    for node in nodes {
        let found = processes_of(&snapshot, &node)?;
        if let Some(same) = members.iter().find(|other| other.pids.iter().any(|pid| found.pids.contains(pid))) {
            bail!(Usage(format!("{} and {} are the same process; check their ports", same.name, node.name)));
        }
        members.push(Member {
            name: node.name,
            serves: node.listens_at,
            unheard: node.blocked,
            pids: found.pids,
            is_moved: found.group.is_none(),
            cgroups: Vec::from_iter(found.group),
            ..Member::default()
        });
    }
    Ok(members)
}

/// Gives each member of an approved plan its own cgroup, and adds the members' sockets to the rules.
pub(super) fn separate(plan: &mut FaultPlan, dry_run: bool) -> Result<()> {
    if plan.fault.members.is_empty() {
        return Ok(());
    }
    let mut all_moved = MovedServers::default();
    for member in plan.fault.members.iter_mut().filter(|member| member.is_moved) {
        let moved = MovedServers::move_to_own_cgroups(&member.pids, dry_run).map_err(|error| {
            let reason = format!("its process cannot get its own cgroup: {error:#}");
            let sudo = if remedy::can_sudo_help() { "use sudo, or " } else { "" };
            refusal(&member.name, &format!("{reason}; {sudo}start it with `systemd-run --scope`"))
        })?;
        member.cgroups = moved.sockets_in_rules().cgroups;
        member.pids = moved.with_forked(&member.pids)?;
        all_moved.extend(moved);
    }
    plan.notes.extend(all_moved.notes());
    plan.moved_servers = Some(Arc::new(all_moved));

    // Every socket that this listing lacks is newer than the cgroups.
    add_older_sockets(&Snapshot::of(&plan.place.ns), &mut plan.fault.members)?;
    plan.recompile();
    Ok(())
}

fn refusal(node: &str, reason: &str) -> Usage {
    Usage(format!("node {node} shares a network namespace with other nodes, and {reason}"))
}

/// The processes that listen at the node's addresses.
fn processes_of(snapshot: &Snapshot, node: &Process) -> Result<Processes> {
    if node.listens_at.is_empty() {
        bail!(refusal(&node.name, "has no client-port or peer-port to identify its process"));
    }
    let peers: Vec<_> = node.listens_at.iter().map(|at| processes::target(at.ip(), at.port(), &node.name)).collect();
    let here: Vec<_> = peers.iter().map(|peer| peer.net).collect();

    let found = processes::find(snapshot, &peers, &here)?;
    for (peer, address) in peers.iter().zip(&node.listens_at) {
        if processes::listeners_of(snapshot, &[peer])?.is_disjoint(&found.sockets) {
            let reason = format!("no process is listening on {address}; start the node or check its ports");
            bail!(refusal(&node.name, &reason));
        }
    }
    Ok(found)
}

/// Lists the sockets that the members have now, which may belong to an earlier cgroup.
fn add_older_sockets(snapshot: &Snapshot, members: &mut [Member]) -> Result<()> {
    let mut owners = HashMap::new();
    for (index, member) in (0..).zip(&*members) {
        owners.extend(snapshot.processes().sockets_of(&member.pids).into_iter().map(|inode| (inode, index)));
    }

    for (protocol, proto) in [(Protocol::Tcp, Proto::Tcp), (Protocol::Udp, Proto::Udp)] {
        for listener in snapshot.listeners(protocol)? {
            if let Some(&owner) = owners.get(&listener.inode) {
                add_bound(&mut members[owner as usize], proto, listener.at);
            }
        }
    }
    for socket in snapshot.connected_udp()? {
        if let Some(&owner) = owners.get(&socket.inode) {
            add_bound(&mut members[owner as usize], Proto::Udp, socket.local);
        }
    }

    // A connection that a member has opened leads to another member's listener, even before that accepts it.
    for socket in snapshot.writable_tcp()? {
        let Some(&client) = owners.get(&socket.inode) else { continue };
        let Some(server) = listener_at(snapshot, members, socket.remote)? else { continue };
        block_if_separated(members, client, server, (socket.local, socket.remote));
        block_if_separated(members, server, client, (socket.remote, socket.local));
    }
    Ok(())
}

fn add_bound(member: &mut Member, proto: Proto, at: SocketAddr) {
    if !member.bound.contains(&(proto, at)) {
        member.bound.push((proto, at));
    }
}

/// The index of the member that accepts TCP connections at this address.
fn listener_at(snapshot: &Snapshot, members: &[Member], address: SocketAddr) -> Result<Option<u32>> {
    if !address.ip().is_loopback() && !snapshot.ips()?.contains(&address.ip()) {
        return Ok(None);
    }
    let peer = processes::implied(address);
    let listens =
        |member: &Member| member.bound.iter().any(|(proto, at)| *proto == Proto::Tcp && processes::serves(*at, &peer));
    Ok((0..).zip(members).find(|(_, member)| listens(member)).map(|(index, _)| index))
}

fn block_if_separated(members: &mut [Member], sender: u32, receiver: u32, connection: Ends) {
    let receiver = &mut members[receiver as usize];
    if receiver.unheard.contains(&sender) {
        receiver.blocked_connections.insert(connection);
    }
}

/// The listening addresses of the blocked processes, labelled for `status`.
pub(super) fn blocked_ports(members: &[Member]) -> Vec<ResolvedPeer> {
    let mut peers = BTreeSet::new();
    for (index, Member { name, serves, .. }) in (0..).zip(members) {
        let receivers = members.iter().filter(|other| other.unheard.contains(&index));
        let receivers: Vec<_> = receivers.map(|other| other.name.as_str()).collect();
        if !receivers.is_empty() {
            // An nftables comment holds 127 bytes.
            let by = if receivers.len() > 3 { format!("{} others", receivers.len()) } else { receivers.join(",") };
            let label = format!("{name} unheard by {by}");
            peers.extend(serves.iter().map(|address| processes::target(address.ip(), address.port(), &label)));
        }
    }
    peers.into_iter().collect()
}
