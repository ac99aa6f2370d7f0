//! A connection that a fault has ended is a hit only once its program has noticed, which may happen after the heal.
//!
//! Reading the FIN or the error, or writing, always shows that. So does closing the socket during the fault. After the
//! heal, a close may be a test's clean-up, so it counts only together with a new connection.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::SocketAddr;

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};

use super::judge::Traffic;
use super::name::Witness;
use super::processes::SocketProcess;
use super::recording::Flow;
use super::sockets::Progress;
use crate::fault::HEALTH_CHECK_PORTS;
use crate::linux::net::ended_socket::EndedSocket;
use crate::linux::netlink::sockets::{RecentSocket, TcpState};
use crate::linux::netns::NetNs;
use crate::linux::snapshot::Snapshot;
use crate::linux::{namespaces, process};

/// Ended connections that their programs have not noticed yet, by PID.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct UnreadCloses(BTreeMap<u32, Reader>);

/// A process with ended connections.
#[derive(Debug, Clone, Serialize, Deserialize)]
struct Reader {
    process: SocketProcess,
    /// By inode.
    sockets: BTreeMap<u32, ClientSocket>,
    /// The ID of its network namespace. An open namespace would stay alive.
    namespace: Option<(u64, u64)>,
    /// The cookies of the [`recent_sockets`](Self::recent_sockets) at the heal. Addresses would not identify them,
    /// because a new connection can reuse those of one in TIME-WAIT.
    cookies_at_heal: BTreeSet<u64>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
struct ClientSocket {
    flow: Flow,
    at_start: Progress,
}

impl UnreadCloses {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Keeps its own entry for a process that both have, because earlier readings are added to the last one.
    pub(in crate::inject::evidence) fn extend(&mut self, more: Self) {
        for (pid, reader) in more.0 {
            self.0.entry(pid).or_insert(reader);
        }
    }

    /// Removes and returns playdead's callers, whether they have noticed or not.
    pub(in crate::inject::evidence) fn take_callers(&mut self) -> Vec<Witness> {
        self.take(|reader| reader.process.is_caller)
    }

    /// Removes and returns the programs that have noticed since the heal.
    pub(in crate::inject::evidence) fn take_noticed(&mut self) -> Vec<Witness> {
        self.take(|reader| reader.has_used_any() || reader.has_reconnected().unwrap_or(false))
    }

    fn take(&mut self, is_selected: impl Fn(&Reader) -> bool) -> Vec<Witness> {
        let mut witnesses = Vec::new();
        for (pid, reader) in std::mem::take(&mut self.0) {
            if is_selected(&reader) {
                witnesses.push(Witness::process(pid, &reader.process.name));
            } else {
                self.0.insert(pid, reader);
            }
        }
        witnesses
    }
}

/// Adds the programs that have noticed an ended connection to `witnesses`. Returns the connections of the others.
pub(super) fn judge(traffic: &Traffic, witnesses: &mut BTreeSet<Witness>) -> UnreadCloses {
    let mut unread = UnreadCloses::default();
    for flow in traffic.ended_clients() {
        if traffic.was_closed_before(flow) || traffic.is_server_to_itself(flow) {
            continue;
        }
        if let Some((process, inode)) = traffic.process(flow).zip(traffic.inode(flow)) {
            let socket = ClientSocket { flow, at_start: traffic.start.sockets.progress(flow).unwrap_or_default() };
            unread.0.entry(process.pid).or_insert_with(|| Reader::new(process)).sockets.insert(inode, socket);
        } else if traffic.end.get(flow).is_some_and(|socket| !socket.has_unread_fin) {
            witnesses.insert(traffic.witness(flow));
        }
    }
    witnesses.extend(unread.take(|reader| reader.has_closed_any() || reader.has_used_any()));

    // Without the sockets at the heal, no connection could be recognized as new.
    unread.0.retain(|_, reader| reader.remember_sockets().is_ok());
    unread
}

impl Reader {
    fn new(process: &SocketProcess) -> Self {
        let namespace = NetNs::id_at(&NetNs::path_of_pid(process.pid)).ok();
        Self { process: process.clone(), sockets: BTreeMap::new(), namespace, cookies_at_heal: BTreeSet::new() }
    }

    fn remember_sockets(&mut self) -> Result<()> {
        self.cookies_at_heal = self.recent_sockets()?.values().map(|socket| socket.cookie).collect();
        Ok(())
    }

    fn has_closed_any(&self) -> bool {
        let held: BTreeSet<_> = process::sockets(self.process.pid).into_iter().collect();
        self.sockets.keys().any(|inode| !held.contains(inode))
    }

    /// Whether it has read from or written to an ended connection whose socket it still holds.
    fn has_used_any(&self) -> bool {
        let Ok(ns) = NetNs::of_pid(self.process.pid) else { return false };
        let ends: Vec<_> = self.sockets.values().map(|one| (one.flow.source, one.flow.destination)).collect();
        let mut unlisted: BTreeSet<_> = self.sockets.keys().copied().collect();
        for socket in Snapshot::of(&ns).look_up(&ends).unwrap_or_default() {
            if unlisted.remove(&socket.inode) && socket.state == TcpState::CloseWait && !socket.has_unread_fin {
                return true;
            }
        }

        for (inode, copy) in process::copies_from(vec![self.process.pid], &unlisted) {
            let Some(ended) = EndedSocket::examine(&copy) else { continue };
            let at_start = self.sockets[&inode].at_start;
            // A reset can follow the FIN, and its error then stays although the program has read EOF.
            let has_read_fin = ended.received > at_start.received && !ended.has_unread;
            if !ended.has_error || has_read_fin || ended.written > at_start.written {
                return true;
            }
        }
        false
    }

    /// A new connection that is already closed has no owner, so the process must have given up an old one too.
    fn has_reconnected(&self) -> Result<bool> {
        if !self.has_closed_any() {
            return Ok(false);
        }

        let held = process::sockets(self.process.pid);
        let servers = self.servers();
        let sockets = self.recent_sockets()?;
        for (flow, socket) in &sockets {
            let is_client_end = servers.contains(&flow.destination);
            let may_be_own = if is_client_end {
                socket.inode == 0 || held.contains(&socket.inode)
            } else {
                // Only the end that closes first stays in TIME-WAIT, so the server's socket may be all that is left.
                !sockets.contains_key(&flow.reversed())
            };
            if may_be_own && !self.cookies_at_heal.contains(&socket.cookie) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Both ends of the open and recently closed connections to its servers, as far as its namespace has them.
    fn recent_sockets(&self) -> Result<HashMap<Flow, RecentSocket>> {
        let servers = self.servers();
        let ns = self.open_namespace()?;

        let mut sockets = HashMap::new();
        for socket in Snapshot::of(&ns).recent_sockets()? {
            let flow = Flow::of_socket(socket.ends);
            let from_client = if servers.contains(&flow.destination) { flow } else { flow.reversed() };
            if servers.contains(&from_client.destination) && !HEALTH_CHECK_PORTS.contains(&from_client.source.port()) {
                sockets.insert(flow, socket);
            }
        }
        Ok(sockets)
    }

    fn servers(&self) -> BTreeSet<SocketAddr> {
        self.sockets.values().map(|one| one.flow.destination).collect()
    }

    /// The process may have exited.
    fn open_namespace(&self) -> Result<NetNs> {
        let is_own = |ns: &NetNs| ns.id().ok() == self.namespace;
        if let Some(ns) = [NetNs::of_pid(self.process.pid), NetNs::current()].into_iter().flatten().find(is_own) {
            return Ok(ns);
        }
        namespaces::with_id(self.namespace.context("the namespace is unknown")?)
    }
}
