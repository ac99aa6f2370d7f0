//! Follows the sockets that the clients had at the start of a fault, because a client may exit before the heal.
//!
//! This keeps the clients' namespaces alive until the heal: the kernel reports a destroyed socket only inside its namespace.

use std::collections::{HashMap, HashSet};
use std::sync::Mutex;
use std::time::{Duration, Instant};

use anyhow::Result;

use super::judge::{AtStart, Flow, SocketTable};
use crate::id::Inode;
use crate::linux::netlink::sockets::{DestroyedSockets, Ends, Socket};
use crate::linux::netns::NetNs;
use crate::linux::process::child::poll_until;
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
    half_closed: Mutex<HashSet<Flow>>,
}

struct ClientNamespace {
    ns: NetNs,
    connections: Vec<Ends>,
    subscription: DestroyedSockets,
}

impl ClientWatch {
    /// Each client is in one of the `candidates`.
    pub(super) fn start(start: &AtStart, candidates: &[&Snapshot]) -> Result<Self> {
        let mut watch = Self::default();
        let mut missing: HashSet<Inode> = start.clients.values().copied().collect();
        for candidate in candidates {
            // No client was found in a namespace that cannot be listed.
            let sockets = candidate.tcp_sockets().unwrap_or_default();
            let clients: Vec<_> = sockets.iter().filter(|socket| missing.remove(&socket.inode)).collect();
            if clients.is_empty() {
                continue;
            }

            let ns = candidate.ns()?.try_clone()?;
            let ports = clients.iter().map(|socket| socket.local.port()).collect();
            let subscription = DestroyedSockets::subscribe(&ns, &ports)?;
            let connections = clients.iter().map(|socket| socket.ends()).collect();
            watch.namespaces.push(ClientNamespace { ns, connections, subscription });
            watch.cookies.extend(clients.iter().map(|socket| socket.cookie));
        }
        Ok(watch)
    }

    /// Returns the clients' sockets that are still open, and remembers those that are half closed.
    pub(super) fn sample(&self) -> Result<Vec<Socket>> {
        let mut sockets = Vec::new();
        for ClientNamespace { ns, connections, .. } in &self.namespaces {
            sockets.extend(Snapshot::of(ns).look_up(connections)?);
        }
        lock(&self.half_closed).extend(SocketTable::of(&sockets).half_closed());
        Ok(sockets)
    }

    /// The flows of the clients that a [`sample`](Self::sample) has found half closed.
    pub(super) fn half_closed(&self) -> HashSet<Flow> {
        lock(&self.half_closed).clone()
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
