//! A connection that a fault has ended is a hit only once its program has noticed, which may happen after the heal.
//!
//! Reading the FIN or the error, or writing, shows that. Closing the socket does not, because an idle program that exits
//! or cleans up does the same. After the heal, a close counts together with a new connection.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::net::SocketAddr;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::flow::Flow;
use super::process::SocketProcess;
use crate::fault::{CHECK_PORTS, Fault, Kind, OpenConnections};
use crate::id::Inode;
use crate::linux::net::ended_socket::EndedSocket;
use crate::linux::netlink::sockets::{Socket, TcpState};

/// Reading a reset leaves no trace in a closed socket. A program that closes it this soon after the reset was waiting
/// on it.
const MAX_REACTION_MS: u32 = 250;

/// A process that still holds connections which the fault has ended.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct EndedClient {
    pub(crate) process: SocketProcess,
    /// Their sockets at the start of the fault.
    pub(crate) connections: BTreeMap<Inode, Socket>,
}

/// For an ended connection that the kernel still lists.
pub(crate) fn has_read_eof(socket: &Socket) -> bool {
    socket.state == TcpState::CloseWait && !socket.has_unread_fin
}

/// Whether a program had noticed the fault when it closed its socket. `last` is the socket's state after that.
pub(super) fn has_noticed_before_close(fault: &Fault, at_start: &Socket, last: &Socket) -> bool {
    // The kernel has given up on its keepalives, or one of them was answered by a reset. A program's own close
    // leaves the same state if there is unread data, because the kernel then resets the connection.
    if last.state == TcpState::Closed && last.unanswered_probes > 0 && last.unread == 0 {
        return true;
    }
    if !closes_clients(fault) {
        return false;
    }

    // Once the socket is closed, a FIN counts as one byte in both.
    if last.received > at_start.received {
        return last.unread == 0;
    }
    last.ms_since_received.saturating_sub(at_start.ms_since_received) <= MAX_REACTION_MS
}

/// Whether a program closed its socket in reaction to a reset, which came this long after the start of the fault.
pub(super) fn has_reacted_to_reset(at_start: &Socket, last: &Socket, reset_after: Duration) -> bool {
    // A close before the reset has queued a FIN, which counts as a written byte.
    let was_open_at_reset = last.state == TcpState::Closed && last.written == at_start.written;
    let closed_after_ms = last.ms_since_received.saturating_sub(at_start.ms_since_received);
    was_open_at_reset && u128::from(closed_after_ms.saturating_sub(MAX_REACTION_MS)) <= reset_after.as_millis()
}

/// Whether the fault sends the clients a FIN or an RST when it begins.
fn closes_clients(fault: &Fault) -> bool {
    matches!(fault.kind, Kind::DeadProcess(OpenConnections::Fin | OpenConnections::Reset)) && fault.direction.from()
}

impl EndedClient {
    /// `held` are the sockets that the process has now.
    pub(crate) fn has_closed_any(&self, held: &HashSet<Inode>) -> bool {
        self.connections.keys().any(|inode| !held.contains(inode))
    }

    /// Whether it has read from or written to a connection that was reset or has timed out.
    pub(crate) fn has_used(&self, inode: Inode, now: &EndedSocket) -> bool {
        let at_start = &self.connections[&inode];
        // A reset can follow the FIN, and its error then stays although the program has read EOF.
        let has_read_fin = now.received > at_start.received && !now.has_unread;
        !now.has_error || has_read_fin || now.written > at_start.written
    }

    /// Identifies the connections with its servers among the `recent` sockets of its namespace. Addresses would not do
    /// that, because a new connection can reuse those of one in TIME-WAIT.
    pub(crate) fn cookies(&self, recent: &[Socket]) -> BTreeSet<u64> {
        self.with_servers(recent).values().map(|socket| socket.cookie).collect()
    }

    /// Whether one of the `recent` sockets is newer than the `old` [`cookies`](Self::cookies), and may show a
    /// connection of this process.
    pub(crate) fn may_have_new_connection(
        &self,
        recent: &[Socket],
        held: &HashSet<Inode>,
        old: &BTreeSet<u64>,
    ) -> bool {
        let servers = self.servers();
        let sockets = self.with_servers(recent);
        for (flow, socket) in &sockets {
            let may_be_own = if servers.contains(&flow.destination) {
                !socket.is_held() || held.contains(&socket.inode)
            } else {
                // Only the end that closes first stays in TIME-WAIT, so the server's socket may be all that is left.
                !sockets.contains_key(&flow.reversed())
            };
            if may_be_own && !old.contains(&socket.cookie) {
                return true;
            }
        }
        false
    }

    /// Selects both ends of the connections with its servers.
    fn with_servers<'a>(&self, sockets: &'a [Socket]) -> HashMap<Flow, &'a Socket> {
        let servers = self.servers();
        let mut selected = HashMap::new();
        for socket in sockets {
            let flow = Flow::sent_by(socket);
            let from_client = if servers.contains(&flow.destination) { flow } else { flow.reversed() };
            if servers.contains(&from_client.destination) && !CHECK_PORTS.contains(&from_client.source.port()) {
                selected.insert(flow, socket);
            }
        }
        selected
    }

    fn servers(&self) -> BTreeSet<SocketAddr> {
        self.connections.values().map(|socket| Flow::sent_by(socket).destination).collect()
    }
}
