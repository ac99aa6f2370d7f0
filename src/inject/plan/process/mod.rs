//! Planning step: extends a process fault from the named ports to the process that listens on them.
//!
//! Packets carry no process ID, so outgoing connections are recognized by the best available evidence:
//!
//! | The process is | Its connections are recognized by |
//! | --- | --- |
//! | local | its cgroup, which `prepare` creates if the process shares its own |
//! | local and not movable, with its own user | that user |
//! | local and not movable, with a shared user | that user and the endpoints that the process connects to |
//! | in another namespace of this machine | its address and the ports that it connects to |
//! | not visible, as in another PID namespace | its address and its own ports, which cluster members usually share |

mod earlier;
mod local;
mod nearby;
mod remote;
mod traffic;

use std::collections::{BTreeSet, HashMap};
use std::net::{IpAddr, SocketAddr};

use anyhow::Result;

use self::nearby::Surroundings;
use self::traffic::Traffic;
use super::Namespace;
use crate::fault::{
    Fault, FaultRequest, Kind, NetnsFacts, Note, Ports, ProgramSockets, Proto, ResolvedPeer, SocketOwner, has_endpoint,
    joined, list_peer_names, named, short_list,
};
use crate::inject::netns::processes::{self, Listener, Processes, implied};
use crate::inject::read::nftables::Nftables;
use crate::linux::netlink::sockets::{Ends, Protocol, Socket, TcpState};
use crate::linux::snapshot::{Service, Snapshot};
use crate::shell;

const STILL_CONNECTS: &str = "the process can still open new connections; add --connects-to PORT to block them";
const ONLY_NAMED_PORTS: &str = "the process is hidden, as in another PID namespace, so its other ports and outgoing \
     connections can stay up; name each port as a peer or in --connects-to";
const STILL_EXECUTES: &str =
    "the server still executes requests, and only its replies are dropped; use SIGSTOP to prevent that";
const NOT_SLOWED: &str = "connections that the process opens during the fault are not slowed";
const NO_LISTENER: &str =
    "no process is listening on the peer's port, so connections are refused even without this fault";

/// The kernel stores the burst of a per-day limit in nanoseconds, so a larger queue would overflow 64 bits.
const MAX_QUEUE: u32 = 65_536;

/// Adds the other ports and the outgoing connections of the peers' processes to the fault. Returns the local
/// processes.
pub(super) fn include(
    namespace: Namespace,
    request: &FaultRequest,
    may_move: bool,
    fault: &mut Fault,
    facts: &mut NetnsFacts,
    notes: &mut Vec<Note>,
) -> Result<Processes> {
    let Namespace { snapshot, nftables, .. } = namespace;
    let processes = processes::find(snapshot, &fault.peers, &facts.here)?;

    include_listening_ports(&processes, fault);
    if processes.listener == Listener::Missing && fault.kind != Kind::Hush && !facts.translates {
        notes.push(Note::advice(NO_LISTENER));
    }

    let mut step = Step { snapshot, nftables, explicit: request.connects_to.as_deref(), fault, facts, notes };
    step.include_local(&processes, may_move)?;
    step.include_remote()?;
    step.include_hang()?;
    Ok(processes)
}

/// Completes the fault once its processes have their own cgroups, and returns how the rules recognize their sockets.
/// `snapshot` and `processes` must be newer than the move, so that they have every socket that is older.
pub(in crate::inject) fn include_moved(
    snapshot: &Snapshot,
    processes: &Processes,
    program: ProgramSockets,
    fault: &mut Fault,
) -> Result<SocketOwner> {
    include_listening_ports(processes, fault);
    include_open_connections(snapshot, processes, fault)?;
    let connects_out = connects_out(snapshot, processes, fault)?;
    Ok(SocketOwner::Moved { program, connects_out, wildcards: processes.wildcards.clone() })
}

/// The inputs and results of this step for a process fault.
struct Step<'a> {
    snapshot: &'a Snapshot<'a>,
    nftables: Nftables<'a>,
    /// The ports of `--connects-to`. They replace every guess about new connections.
    explicit: Option<&'a [Ports]>,
    fault: &'a mut Fault,
    facts: &'a mut NetnsFacts,
    notes: &'a mut Vec<Note>,
}

impl Step<'_> {
    /// Covers the outgoing connections of the processes in this namespace.
    fn include_local(&mut self, processes: &Processes, may_move: bool) -> Result<()> {
        if matches!(self.fault.kind, Kind::Slow(_)) {
            self.notes.push(Note::difference(NOT_SLOWED));
        } else if may_move && processes.lack_own_cgroup() {
            // `include_moved` fills this in.
            let program = ProgramSockets::default();
            self.facts.processes = Some(SocketOwner::Moved { program, connects_out: false, wildcards: Vec::new() });
        } else {
            self.include_unmoved(processes)?;
        }

        self.notes.extend(processes.service.as_ref().map(shared_service_note));
        include_open_connections(self.snapshot, processes, self.fault)
    }

    fn include_unmoved(&mut self, processes: &Processes) -> Result<()> {
        let is_local = |peer: &&ResolvedPeer| !peer.is_named() || self.facts.here.contains(&peer.net);
        let peers: Vec<_> = self.fault.peers.iter().filter(is_local).cloned().collect();

        self.facts.processes = processes.exclusive_owner();
        if processes.group.is_none() {
            self.include_without_cgroup(processes, &peers);
        }
        if self.facts.processes.is_none() && self.fault.proto != Proto::Udp && self.fault.direction.from() {
            self.include_shared_user(processes, &peers)?;
        }
        Ok(())
    }

    fn include_without_cgroup(&mut self, processes: &Processes, peers: &[ResolvedPeer]) {
        let is_hidden = processes.listener == Listener::Hidden;
        let has_unknown_owner = is_hidden || (processes.listener == Listener::Found && processes.users.is_none());
        if self.explicit.is_some() || has_unknown_owner {
            self.block_by_port(peers);
        }
        if has_unknown_owner {
            self.note_guess(peers);
        }
        if is_hidden && self.explicit.is_none() {
            self.notes.push(Note::gap(ONLY_NAMED_PORTS));
        }
    }

    fn include_shared_user(&mut self, processes: &Processes, peers: &[ResolvedPeer]) -> Result<()> {
        // `hush` acts on the sockets of a process that has exited, and those have no user.
        if self.fault.kind == Kind::Hush {
            return Ok(());
        }
        let Some(users) = &processes.users else { return Ok(()) };

        let mut traffic = Traffic::classify(self.snapshot.writable_tcp()?, processes, self.fault);
        traffic.others.retain(|socket| users.ids.contains(&socket.uid));
        // The test is likely to use the named ports on other hosts too, but not under a service's account.
        let client_ports = if users.include_caller { named(peers) } else { Vec::new() };
        let decision = match self.explicit {
            Some(_) => local::without_guess(&traffic),
            None => local::decide(&traffic, &client_ports, earlier::endpoints(self.nftables, peers)?),
        };

        self.notes.extend(decision.notes());
        // An idle process is no evidence that it never connects out.
        let has_remote_clients = named(peers).iter().any(|peer| !peer.net.addr().is_loopback());
        if decision == local::Decision::default() && self.explicit.is_none() && has_remote_clients {
            self.notes.push(Note::gap(STILL_CONNECTS));
        }
        if !decision.blocked.is_empty() {
            self.facts.processes = Some(SocketOwner::SharedUsers(users.ids_in_rules.clone(), decision.blocked));
        }
        Ok(())
    }

    /// Covers the outgoing connections of the processes on other hosts.
    fn include_remote(&mut self) -> Result<()> {
        let is_remote =
            |peer: &&ResolvedPeer| peer.is_named() && !peer.is_every_host() && !self.facts.here.contains(&peer.net);
        let mut unseen: Vec<_> = self.fault.peers.iter().filter(is_remote).cloned().collect();
        if unseen.is_empty() {
            return Ok(());
        }
        let surroundings = Surroundings::read(self.snapshot, self.facts)?;

        // What the user has said, or else what earlier faults have learned.
        let mut earlier = Vec::new();
        if self.explicit.is_some() {
            self.block_by_port(&unseen);
        } else if surroundings.is_reachable() {
            earlier = earlier::connects_to(self.nftables, &unseen)?;
        }

        // What the processes' own sockets show.
        if self.fault.proto != Proto::Udp {
            for host in surroundings.take_visible(&mut unseen)? {
                let earlier_ports = take_ports_of(&host.peers, &mut earlier);
                self.include_visible(&host, &surroundings, earlier_ports)?;
            }
        }

        // A guess for the rest. An earlier fault may have closed the connection that led to a process.
        if self.explicit.is_none() {
            unseen.retain(|peer| earlier.iter().all(|target| target.net != peer.net));
            self.fault.connects_to.extend(earlier);
            self.block_by_port(&unseen);
        }
        let may_miss_connections = self.must_block_outgoing() && self.fault.proto != Proto::Udp;
        if !unseen.is_empty() && may_miss_connections && self.facts.here.is_empty() {
            self.notes.extend(unaffected_connections(self.snapshot, self.fault)?);
        }
        unseen.retain(|peer| surroundings.sees_traffic_to(peer.ports));
        self.note_guess(&unseen);
        Ok(())
    }

    fn include_visible(
        &mut self,
        host: &nearby::Host,
        surroundings: &Surroundings,
        earlier: BTreeSet<u16>,
    ) -> Result<()> {
        if host.processes.listener != Listener::Found {
            return Ok(());
        }
        let mut traffic = Traffic::classify(&host.sockets, &host.processes, self.fault);
        let is_from_peer = |local: SocketAddr| host.peers.iter().any(|peer| peer.net.contains(&local.ip()));
        traffic.retain(|socket| is_from_peer(socket.local) && surroundings.sees(socket));
        let decision = match self.explicit {
            Some(ports) => remote::without_guess(&traffic, ports),
            None => remote::decide(&traffic, &surroundings.same_port_servers(host)?, earlier),
        };

        let name = list_peer_names(&host.peers);
        self.notes.extend(decision.bystander_note(&name));
        if self.must_block_outgoing() {
            self.notes.extend(decision.gap_notes(&name, &host.unnamed_ports()));
        }

        for peer in &host.peers {
            for port in &decision.blocked {
                self.fault.connects_to.push(implied(SocketAddr::new(peer.net.addr(), *port)));
            }
        }
        include_connections(decision.opened_connections, &[&host.snapshot, self.snapshot], self.fault)
    }

    /// `hush` does not stop the process from connecting or accepting, and an empty `connects_to` states that it never
    /// connects to the target.
    fn must_block_outgoing(&self) -> bool {
        self.fault.kind.properties().disrupts_traffic && self.explicit != Some(&[])
    }

    /// The kernel of a hung process accepts connections until its queue is full.
    fn include_hang(&mut self) -> Result<()> {
        let Kind::HungProcess(backlog) = self.fault.kind else { return Ok(()) };
        if backlog.is_none()
            && !self.facts.here.is_empty()
            && let Some(room) = queue_room(self.snapshot, &self.fault.peers)?
        {
            self.facts.accept_queue = room;
        }
        self.notes.push(Note::difference(STILL_EXECUTES));
        Ok(())
    }

    /// Blocks connections from these peers' addresses to the `--connects-to` ports, or else to the peers' own ports.
    fn block_by_port(&mut self, peers: &[ResolvedPeer]) {
        for peer in peers {
            for ports in self.explicit.unwrap_or(peer.ports.as_slice()) {
                self.fault.connects_to.push(ResolvedPeer { net: peer.net, ports: Some(*ports), label: None });
            }
        }
    }

    /// Reports that connections to the peers' own ports are blocked without evidence.
    fn note_guess(&mut self, peers: &[ResolvedPeer]) {
        let peers = peers.iter().filter(|peer| !peer.net.addr().is_loopback());
        let ports: BTreeSet<_> = peers.filter_map(|peer| peer.ports).collect();
        if !ports.is_empty() && self.explicit.is_none() {
            self.notes.push(Note::caveat(format!(
                "cannot see the peer's process, so all connections from its host to port {} are affected; use \
                 --connects-to to choose other ports",
                short_list(ports)
            )));
        }
    }
}

fn shared_service_note(Service { name, is_system_unit }: &Service) -> Note {
    let remedy = if *is_system_unit {
        format!("use the peer {}", shell::quote(format!("unit:{name}")))
    } else {
        "add their ports as peers".into()
    };
    Note::gap(format!("other processes of {name} are not affected; {remedy} to include them"))
}

fn include_listening_ports(processes: &Processes, fault: &mut Fault) {
    let is_new = |port: &&ResolvedPeer| !fault.peers.iter().any(|peer| peer.covers(port));
    let other_ports: Vec<_> = processes.serve.iter().filter(is_new).cloned().collect();
    fault.peers.extend(other_ports);
}

/// Adds the processes' open outgoing connections to the fault. Matching by owner can miss them, because a socket keeps
/// its original cgroup and user.
fn include_open_connections(snapshot: &Snapshot, processes: &Processes, fault: &mut Fault) -> Result<()> {
    let closes_them = matches!(fault.kind, Kind::DeadProcess(_) | Kind::Rebooted);
    if closes_them || fault.proto == Proto::Udp || processes.sockets.is_empty() {
        return Ok(());
    }
    let mut opened = BTreeSet::new();
    for Socket { local, remote, inode, .. } in snapshot.connections()? {
        if !processes.sockets.contains(inode) || has_endpoint(&processes.serve, *local) {
            continue;
        }
        if !processes.wildcards.iter().any(|listener| listener.port() == local.port()) {
            opened.insert((*local, *remote));
        } else if !has_endpoint(&fault.peers, *local) {
            // A wildcard listener has accepted this connection at an address that no device has, such as 127.0.0.5.
            fault.peers.push(implied(*local));
        }
    }
    include_connections(opened, &[snapshot], fault)
}

/// Adds each connection, and also its addresses after DNAT in each namespace of `path`.
fn include_connections(mut connections: BTreeSet<Ends>, path: &[&Snapshot], fault: &mut Fault) -> Result<()> {
    if connections.is_empty() {
        return Ok(());
    }
    for snapshot in path {
        for tracked in snapshot.tracked_in_any_state()? {
            if connections.contains(&(tracked.from, tracked.to)) {
                connections.insert((tracked.from, tracked.server));
            }
        }
    }

    for (own, other) in connections {
        fault.add_opened_connection(own, other);
    }
    Ok(())
}

/// Whether the processes have a connection that they have opened, or a UDP socket.
fn connects_out(snapshot: &Snapshot, processes: &Processes, fault: &Fault) -> Result<bool> {
    let traffic = Traffic::classify(snapshot.writable_tcp()?, processes, fault);
    let unconnected = snapshot.listeners(Protocol::Udp)?.iter().map(|socket| socket.inode);
    let mut udp = snapshot.connected_udp()?.iter().map(|socket| socket.inode).chain(unconnected);
    Ok(!traffic.opened.is_empty() || udp.any(|inode| processes.sockets.contains(&inode)))
}

/// Removes the entries of these peers' hosts from `connects_to`, and returns their ports.
fn take_ports_of(peers: &[ResolvedPeer], connects_to: &mut Vec<ResolvedPeer>) -> BTreeSet<u16> {
    let taken = connects_to.extract_if(.., |target| peers.iter().any(|peer| peer.net == target.net));
    taken.filter_map(|target| target.ports).flat_map(|ports| ports.first..=ports.last).collect()
}

/// How many more connections the local peers can queue without accepting one: the minimum over their listening
/// addresses. Sockets that share an address (`SO_REUSEPORT`) add up. `None` if no peer listens here.
fn queue_room(snapshot: &Snapshot, peers: &[ResolvedPeer]) -> Result<Option<u32>> {
    let mut by_address = HashMap::<_, u32>::new();
    for listener in snapshot.listeners(Protocol::Tcp)? {
        if peers.iter().any(|peer| processes::serves(listener.at, peer)) {
            let room = by_address.entry(listener.at).or_default();
            *room = room.saturating_add(listener.queue_room).min(MAX_QUEUE);
        }
    }
    Ok(by_address.into_values().min())
}

/// A note on connections from the peers' hosts to local services that the fault does not affect.
pub(crate) fn unaffected_connections(snapshot: &Snapshot, fault: &Fault) -> Result<Option<Note>> {
    let served = snapshot.listening_ports()?;
    let is_peer = |ip: IpAddr| {
        !ip.is_loopback() && fault.peers.iter().any(|peer| !peer.is_every_host() && peer.net.contains(&ip))
    };
    let mut ports = BTreeSet::new();
    for Socket { local, remote, state, .. } in snapshot.connections()? {
        let is_accepted =
            *state == TcpState::Established && served.contains(&local.port()) && !served.contains(&remote.port());
        if is_accepted && is_peer(remote.ip()) && local.ip() != remote.ip() && !fault.is_between(*remote, *local) {
            ports.insert(local.port());
        }
    }

    if ports.is_empty() {
        return Ok(None);
    }
    let ports = joined(&ports, ",");
    Ok(Some(Note::gap(format!(
        "the peer is still connected to local port {ports}; if the target process opened that connection, add \
         --connects-to {ports}"
    ))))
}
