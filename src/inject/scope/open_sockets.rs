//! Tells the rules about the sockets that a scope's program already has, on which the peer may be the next to send.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;

use anyhow::Result;

use super::program::Program;
use crate::fault::{Fault, ProgramScope, Proto};
use crate::linux::netlink::nft::Nft;
use crate::linux::netlink::sockets::{Protocol, Socket};
use crate::linux::netns::NetNs;
use crate::linux::snapshot::Snapshot;
use crate::nft::encode::Builder;
use crate::nft::{OpenSocket, Ruleset, open_socket_sets};

/// Puts the program's flows into the sets of `rules`, so that they match from the commit on. Otherwise the peers' packets
/// would pass for a moment when the rules replace others.
pub(in crate::inject) fn preload(ns: &NetNs, program: &Program, fault: &Fault, rules: &mut Ruleset) -> Result<()> {
    for open in open_socket_sets(&list(&Snapshot::of(ns), program, fault)?) {
        for set in rules.tables.iter_mut().flat_map(|table| &mut table.sets).filter(|set| set.name == open.name) {
            set.elements = Arc::clone(&open.elements);
        }
    }
    Ok(())
}

/// Adds the flows that began since [`preload`]. Call this after committing `rules`, which record all later ones.
pub(in crate::inject) fn record(
    ns: &NetNs,
    nft: &Nft,
    program: &Program,
    fault: &Fault,
    rules: &Ruleset,
) -> Result<()> {
    let sets = open_socket_sets(&list(&Snapshot::of(ns), program, fault)?);
    let mut batch = Builder::new(0);
    let mut is_empty = true;
    for table in &rules.tables {
        for set in sets.iter().filter(|set| table.sets.iter().any(|declared| declared.name == set.name)) {
            batch.add_elements(table.family, &table.name, set);
            is_empty = false;
        }
    }
    if is_empty { Ok(()) } else { nft.commit(&batch.finalize()) }
}

fn list(snapshot: &Snapshot, program: &Program, fault: &Fault) -> Result<Vec<OpenSocket>> {
    let inodes = program.socket_inodes()?;
    if inodes.is_empty() {
        return Ok(Vec::new());
    }

    // The rules cannot tell when a TCP port has a new listener, and recognize the SYN-ACK of a tagged one anyway. A unit
    // has no tags, and systemd may have opened its listeners in another cgroup.
    let is_unit = matches!(program.scope.program, ProgramScope::Unit(_));
    let protocols: &[_] = if is_unit { &Protocol::ALL } else { &[Protocol::Udp] };
    let mut open = Vec::new();
    for listener in snapshot.endpoints(protocols, |listener| inodes.contains(&listener.inode))? {
        let proto = if listener.protocol == Protocol::Tcp { Proto::Tcp } else { Proto::Udp };
        open.push(OpenSocket { proto, local: listener.at, remote: None });
    }

    let connected = |proto, local, remote| OpenSocket { proto, local, remote: Some(remote) };
    let udp = snapshot.connected_udp()?.iter().filter(|socket| inodes.contains(&socket.inode));
    open.extend(udp.map(|socket| connected(Proto::Udp, socket.local, socket.remote)));
    let tcp = snapshot.connections()?.filter(|connection| inodes.contains(&connection.inode));
    let tcp: BTreeSet<_> = tcp.map(Socket::ends).collect();
    open.extend(tcp.iter().map(|(local, remote)| connected(Proto::Tcp, *local, *remote)));

    // A peer that the program has started, such as a test's server, keeps serving other programs.
    let is_peers_end = |local: SocketAddr, remote| fault.is_between(local, remote) && !fault.is_between(remote, local);
    open.retain(|socket| !socket.remote.is_some_and(|remote| is_peers_end(socket.local, remote)));

    // Behind NAT, each hook sees other addresses.
    for nated in snapshot.tracked()?.iter().filter(|tracked| tcp.contains(&(tracked.from, tracked.to))) {
        open.extend([nated.from, nated.client].map(|local| connected(Proto::Tcp, local, nated.server)));
    }
    Ok(open)
}
