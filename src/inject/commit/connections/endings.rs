//! Decides which connections a fault ends, and whether each gets FIN or RST. Like planning, this only reads a snapshot.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::net::{IpAddr, SocketAddr};

use anyhow::Result;

use crate::fault::Fault;
use crate::id::Inode;
use crate::linux::net::tcp_kill::{self, Ending, How};
use crate::linux::netlink::conntrack::TrackedConnection;
use crate::linux::netlink::sockets::{Ends, Socket, TcpState};
use crate::linux::snapshot::{Snapshot, WantedPeer};

/// Chooses how the peer's connections end.
#[derive(Clone, Copy)]
pub(super) struct CloseMode {
    /// Set if all connections end alike. Otherwise each ends as that of a killed process.
    pub(super) forced: Option<How>,
    /// Whether the fault replaces `hung-process`.
    pub(super) was_hung: bool,
}

impl CloseMode {
    /// How the connection of one of the peer's sockets ends. `None` if it has ended already.
    fn of_socket(self, socket: &Socket) -> Option<How> {
        let how = match tcp_kill::as_killed(socket)? {
            // After `hung-process`, unacknowledged data is a dropped reply. A process that really hung would not have
            // read the request.
            How::Fin if self.was_hung && socket.unsent > 0 => How::Reset,
            how => how,
        };
        Some(self.forced.unwrap_or(how))
    }

    /// The best guess from the client's socket: its unacknowledged data counts as unread by the peer.
    fn seen_by_client(self, socket: &Socket) -> How {
        self.forced.unwrap_or(if socket.unsent > 0 { How::Reset } else { How::Fin })
    }
}

/// By the peer's end and the client's end.
type Endings = BTreeMap<Ends, Ending>;

/// Returns the peers' connections, each once: those among `connections`, and forwarded or NATed ones that conntrack
/// tracks. `peer_sockets` are the inodes of the peers' local processes.
pub(super) fn select(
    snapshot: &Snapshot,
    fault: &Fault,
    mode: CloseMode,
    peer_sockets: &HashSet<Inode>,
    connections: &[Socket],
) -> Result<Vec<Ending>> {
    let mut endings = at_named_ports(fault, mode, connections);
    add_outgoing(&mut endings, fault, mode, peer_sockets, connections);
    add_tracked(&mut endings, fault, mode, snapshot)?;
    Ok(endings.into_values().collect())
}

fn direct(peer: SocketAddr, client: SocketAddr, how: How) -> Ending {
    Ending { peer, client, how, translated: None, is_outgoing: false }
}

fn at_named_ports(fault: &Fault, mode: CloseMode, connections: &[Socket]) -> Endings {
    let mut endings = Endings::new();
    for socket in connections {
        let Socket { local, remote, state, .. } = *socket;
        // A client in CLOSE-WAIT has already received the peer's FIN.
        let is_open_client = || fault.is_between(remote, local) && state != TcpState::CloseWait;
        if fault.is_between(local, remote) {
            // The peer's own socket shows what its kernel would send, so it wins if both ends are local.
            if let Some(how) = mode.of_socket(socket) {
                endings.insert((local, remote), direct(local, remote, how));
            }
        } else if is_open_client() {
            endings.entry((remote, local)).or_insert(direct(remote, local, mode.seen_by_client(socket)));
        }
    }
    endings
}

/// Adds the connections that the peers' local processes have opened.
fn add_outgoing(
    endings: &mut Endings,
    fault: &Fault,
    mode: CloseMode,
    peer_sockets: &HashSet<Inode>,
    connections: &[Socket],
) {
    for socket in connections.iter().filter(|socket| peer_sockets.contains(&socket.inode)) {
        let Socket { local, remote, .. } = *socket;
        let is_affected = fault.includes(remote) && !fault.excepts(local);
        // A process may be connected to itself.
        let is_known = endings.contains_key(&(local, remote)) || endings.contains_key(&(remote, local));
        if is_affected
            && !is_known
            && let Some(how) = mode.of_socket(socket)
        {
            endings.insert((local, remote), Ending { is_outgoing: true, ..direct(local, remote, how) });
        }
    }
}

fn add_tracked(endings: &mut Endings, fault: &Fault, mode: CloseMode, snapshot: &Snapshot) -> Result<()> {
    // Only the peer's own socket shows whether it has unread data.
    let without_socket = mode.forced.unwrap_or(How::Fin);
    for mut ending in tracked_either_way(snapshot, without_socket)? {
        let (peer_as_dialled, client_as_accepted) = ending.translated.unwrap_or((ending.peer, ending.client));
        if !fault.is_between(ending.peer, ending.client) && !fault.is_between(peer_as_dialled, ending.client) {
            continue;
        }
        // Each end's socket has the translated address of the other.
        let of_client = endings.remove(&(peer_as_dialled, ending.client));
        let of_peer = endings.remove(&(ending.peer, client_as_accepted));
        if let Some(of_socket) = of_client.or(of_peer) {
            ending.how = of_socket.how;
        }
        endings.insert((ending.peer, ending.client), ending);
    }
    Ok(())
}

/// Returns each tracked connection twice, with either end as the peer. Omits this host's own connections unless they
/// are NATed, because their sockets give more detail.
fn tracked_either_way(snapshot: &Snapshot, how: How) -> Result<Vec<Ending>> {
    let tracked = snapshot.tracked()?;
    if tracked.is_empty() {
        return Ok(Vec::new());
    }
    let own: HashSet<_> = snapshot.ips()?.into_iter().collect();

    let mut endings = Vec::new();
    for &TrackedConnection { from, to, server, client } in tracked {
        if (from, to) != (client, server) {
            endings.push(Ending { translated: Some((to, client)), ..direct(server, from, how) });
            endings.push(Ending { translated: Some((client, to)), ..direct(from, server, how) });
        } else if !own.contains(&from.ip()) && !own.contains(&server.ip()) {
            endings.extend([direct(server, from, how), direct(from, server, how)]);
        }
    }
    Ok(endings)
}

/// The addresses of the peer's socket.
pub(super) fn peers_ends(ending: &Ending) -> Ends {
    (ending.peer, ending.translated.map_or(ending.client, |(_, client_as_accepted)| client_as_accepted))
}

/// The addresses of the client's socket.
pub(super) fn clients_ends(ending: &Ending) -> Ends {
    (ending.client, ending.translated.map_or(ending.peer, |(peer_as_dialled, _)| peer_as_dialled))
}

/// Corrects FIN and RST from the peers' own sockets in other namespaces, because only those show unread data. Returns
/// the number of connections whose peer was not found.
pub(super) fn correct_by_peer_sockets(
    endings: &mut [Ending],
    snapshot: &Snapshot,
    mode: CloseMode,
    known: &[Socket],
) -> Result<usize> {
    let known: HashSet<_> = known.iter().map(Socket::ends).collect();
    let mut missing = BTreeMap::<IpAddr, Vec<Ends>>::new();
    for ending in endings.iter().filter(|ending| !known.contains(&peers_ends(ending))) {
        missing.entry(ending.peer.ip()).or_default().push(peers_ends(ending));
    }

    let wanted = missing.iter().map(|(ip, ends)| WantedPeer::new((*ip).into(), ends.iter().copied())).collect();
    let mut found = HashMap::new();
    for located in snapshot.locate(wanted)? {
        let ends: Vec<_> =
            located.peers.iter().filter_map(|peer| missing.get(&peer.addr())).flatten().copied().collect();
        for socket in located.snapshot.look_up(&ends).unwrap_or_default() {
            missing.remove(&socket.local.ip());
            found.insert(socket.ends(), socket);
        }
    }

    for ending in endings {
        if let Some(how) = found.get(&peers_ends(ending)).and_then(|socket| mode.of_socket(socket)) {
            ending.how = how;
        }
    }
    Ok(missing.values().map(Vec::len).sum())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fault::{Kind, Lifetime, OpenConnections};
    use crate::id::ProcessId;
    use crate::inject::block_inbound;
    use crate::inject::netns::processes::target;
    use crate::linux::snapshot::description::Description;

    const KILLED: CloseMode = CloseMode { forced: None, was_hung: false };
    const SERVER: ProcessId = ProcessId(7);
    const CLIENT: ProcessId = ProcessId(8);

    /// The endings for `dead-process 10.0.0.2:80`, and how many of them are guesses.
    fn endings(host: &Description, mode: CloseMode) -> (Vec<String>, usize) {
        let peers = vec![target([10, 0, 0, 2].into(), 80, "db")];
        let fault = Fault { kind: Kind::DeadProcess(OpenConnections::Fin), ..block_inbound(peers, Lifetime::Open) };
        let snapshot = host.snapshot();
        let connections = snapshot.tcp_sockets().unwrap();
        let peer_sockets = snapshot.processes().sockets_of(&[SERVER]);
        let mut endings = select(&snapshot, &fault, mode, &peer_sockets, connections).unwrap();
        let guessed = correct_by_peer_sockets(&mut endings, &snapshot, mode, connections).unwrap();
        (endings.iter().map(|one| format!("{}>{} {:?}", one.peer, one.client, one.how)).collect(), guessed)
    }

    #[test]
    fn a_local_process_loses_each_of_its_connections_once() {
        let host = Description::host("10.0.0.2/24")
            .connection(SERVER, "10.0.0.2:80>10.0.0.2:40000")
            .connection(CLIENT, "10.0.0.2:40000>10.0.0.2:80")
            .connection(SERVER, "10.0.0.2:40001>10.0.0.3:5432")
            .connection(CLIENT, "10.0.0.2:40002>10.0.0.3:5432");
        let expected = ["10.0.0.2:80>10.0.0.2:40000 Fin", "10.0.0.2:40001>10.0.0.3:5432 Fin"];
        assert_eq!(endings(&host, KILLED), (expected.map(String::from).into(), 0));
    }

    #[test]
    fn the_peers_socket_decides_between_fin_and_rst_if_it_can_be_found() {
        let client = Description::host("10.0.0.1/24").connection(CLIENT, "10.0.0.1:40000>10.0.0.2:80");
        let server = Description::host("10.0.0.2/24").connection(SERVER, "10.0.0.2:80>10.0.0.1:40000");
        let after_hang = CloseMode { was_hung: true, ..KILLED };
        let forgotten = CloseMode { forced: Some(How::Forget), ..KILLED };
        for (case, host, mode, how, guessed) in [
            ("other machine", client.clone(), KILLED, "Fin", 1),
            ("other machine, unacknowledged request", client.clone().with_queues(0, 5), KILLED, "Reset", 1),
            ("idle", client.clone().unlinked(server.clone()), KILLED, "Fin", 0),
            ("unread request", client.clone().linked(server.clone().with_queues(5, 0)), KILLED, "Reset", 0),
            ("unsent reply", client.clone().linked(server.clone().with_queues(0, 5)), KILLED, "Fin", 0),
            ("dropped reply", client.clone().linked(server.clone().with_queues(0, 5)), after_hang, "Reset", 0),
            ("reboot", client.clone().linked(server.clone().with_queues(5, 0)), forgotten, "Forget", 0),
        ] {
            assert_eq!(endings(&host, mode), (vec![format!("10.0.0.2:80>10.0.0.1:40000 {how}")], guessed), "{case}");
        }
    }
}
