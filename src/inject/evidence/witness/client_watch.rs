//! Follows the sockets that the clients had at the start of a fault, because a client may exit before the heal.
//!
//! This keeps the clients' namespaces alive until the heal: the kernel reports a destroyed socket only inside its namespace.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::Mutex;
use std::time::{Duration, Instant};

use anyhow::Result;

use super::judge::{AtStart, Flow, Sampled, SocketTable, has_run_dry};
use crate::id::{Inode, ProcessId};
use crate::linux::net::ended_socket::EndedSocket;
use crate::linux::netlink::sockets::{DestroyedSockets, Ends, Socket};
use crate::linux::netns::NetNs;
use crate::linux::process::child::poll_until;
use crate::linux::process::copies_from;
use crate::linux::snapshot::Snapshot;
use crate::linux::thread::lock;

/// A kernel worker sends a socket's record, usually within microseconds of its end.
const RECORD_TIMEOUT: Duration = Duration::from_millis(50);

/// The default has no clients.
#[derive(Default)]
pub(super) struct ClientWatch {
    namespaces: Vec<ClientNamespace>,
    /// The cookies of the clients' sockets.
    cookies: HashSet<u64>,
    destroyed: Mutex<HashMap<u64, Socket>>,
    sampled: Mutex<Sampled>,
}

struct ClientNamespace {
    ns: NetNs,
    connections: Vec<Ends>,
    subscription: DestroyedSockets,
}

impl ClientWatch {
    /// Starts to follow the sockets that it does not follow yet. Each is in one of the `candidates`.
    pub(super) fn add(&mut self, inodes: impl Iterator<Item = Inode>, candidates: &[&Snapshot]) -> Result<()> {
        let mut missing: HashSet<_> = inodes.collect();
        for candidate in candidates {
            // No client was found in a namespace that cannot be listed.
            let sockets = candidate.tcp_sockets().unwrap_or_default();
            let mut clients: Vec<_> = sockets.iter().filter(|socket| missing.remove(&socket.inode)).collect();
            clients.retain(|socket| !self.cookies.contains(&socket.cookie));
            if clients.is_empty() {
                continue;
            }

            let ns = candidate.ns()?.try_clone()?;
            let ports = clients.iter().map(|socket| socket.local.port()).collect();
            let subscription = DestroyedSockets::subscribe(&ns, &ports)?;
            let connections = clients.iter().map(|socket| socket.ends()).collect();
            self.namespaces.push(ClientNamespace { ns, connections, subscription });
            self.cookies.extend(clients.iter().map(|socket| socket.cookie));
        }
        Ok(())
    }

    /// Returns the clients' sockets that are still open, and remembers what they show.
    pub(super) fn sample(&self, start: &AtStart) -> Result<Vec<Socket>> {
        let mut sockets = Vec::new();
        for ClientNamespace { ns, connections, .. } in &self.namespaces {
            sockets.extend(Snapshot::of(ns).look_up(connections)?);
        }

        let mut sampled = lock(&self.sampled);
        sampled.half_closed.extend(SocketTable::of(&sockets).half_closed());
        for receiver in start.unfinished_receivers() {
            if sockets.iter().any(|now| has_run_dry(&receiver, now)) {
                sampled.run_dry.insert(Flow::sent_by(&receiver));
            }
        }
        Ok(sockets)
    }

    /// Remembers the clients that have received an error, which no longer shows once they close their sockets. `open` is
    /// the result of [`sample`](Self::sample).
    pub(super) fn sample_errors(&self, start: &AtStart, open: &[Socket]) {
        let mut ended: HashMap<_, _> = start.clients.iter().map(|(flow, inode)| (*inode, *flow)).collect();
        for socket in open {
            ended.remove(&socket.inode);
        }
        let mut by_process = BTreeMap::<ProcessId, BTreeSet<Inode>>::new();
        for inode in ended.keys() {
            if let Some(process) = start.processes.get(inode) {
                by_process.entry(process.pid).or_default().insert(*inode);
            }
        }

        for (pid, inodes) in by_process {
            for (inode, copy) in copies_from(vec![pid], &inodes) {
                if EndedSocket::examine(&copy).is_some_and(|now| !now.has_error && !now.has_unread) {
                    lock(&self.sampled).read_error.insert(ended[&inode]);
                }
            }
        }
    }

    pub(super) fn sampled(&self) -> Sampled {
        lock(&self.sampled).clone()
    }

    /// The last states of the destroyed sockets, by their cookies. Waits briefly for the `expected` ones.
    pub(super) fn destroyed(&self, expected: &[u64]) -> HashMap<u64, Socket> {
        let mut by_cookie = lock(&self.destroyed);
        poll_until(Instant::now() + RECORD_TIMEOUT, || {
            for socket in self.namespaces.iter().flat_map(|namespace| namespace.subscription.take()) {
                if self.cookies.contains(&socket.cookie) {
                    by_cookie.insert(socket.cookie, socket);
                }
            }
            expected.iter().all(|cookie| by_cookie.contains_key(cookie))
        });
        by_cookie.clone()
    }
}
