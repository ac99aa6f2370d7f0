//! Follows the sockets that the clients had at the start of a fault, until the kernel has destroyed them.

use std::collections::{HashMap, HashSet};
use std::sync::Mutex;
use std::time::{Duration, Instant};

use anyhow::Result;

use super::judge::AtStart;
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
    /// The connections of the clients outside the target. The peers' ends may not last until the heal, and so cannot lead
    /// to them.
    elsewhere: Vec<(NetNs, Vec<Ends>)>,
    subscriptions: Vec<DestroyedSockets>,
    /// The cookies of the clients' sockets.
    cookies: HashSet<u64>,
    destroyed: Mutex<HashMap<u64, Socket>>,
}

impl ClientWatch {
    /// The clients are in the `target` or in one of the `others`.
    pub(super) fn start(start: &AtStart, target: &Snapshot, others: &[&Snapshot]) -> Result<Self> {
        let mut watch = Self::default();
        let mut missing: HashSet<Inode> = start.clients.values().copied().collect();
        watch.subscribe(target, &mut missing)?;
        for other in others {
            let connections = watch.subscribe(other, &mut missing)?;
            if !connections.is_empty() {
                watch.elsewhere.push((other.ns()?.try_clone()?, connections));
            }
        }
        Ok(watch)
    }

    /// Removes the sockets of the namespace from `missing`, and returns their connections.
    fn subscribe(&mut self, namespace: &Snapshot, missing: &mut HashSet<Inode>) -> Result<Vec<Ends>> {
        // No client was found in a namespace that cannot be listed.
        let sockets = namespace.tcp_sockets().unwrap_or_default();
        let clients: Vec<_> = sockets.iter().filter(|socket| missing.remove(&socket.inode)).collect();
        if !clients.is_empty() {
            let ports = clients.iter().map(|socket| socket.local.port()).collect();
            self.subscriptions.push(DestroyedSockets::subscribe(namespace.ns()?, &ports)?);
            self.cookies.extend(clients.iter().map(|socket| socket.cookie));
        }
        Ok(clients.into_iter().map(Socket::ends).collect())
    }

    /// The open sockets of the clients outside the target.
    pub(super) fn sockets_elsewhere(&self) -> Result<Vec<Socket>> {
        let mut sockets = Vec::new();
        for (ns, connections) in &self.elsewhere {
            sockets.extend(Snapshot::of(ns).look_up(connections)?);
        }
        Ok(sockets)
    }

    /// The last states of the destroyed sockets, by their cookies. Waits briefly for the `expected` ones.
    pub(super) fn destroyed(&self, expected: &[u64]) -> HashMap<u64, Socket> {
        let mut by_cookie = lock(&self.destroyed);
        poll_until(Instant::now() + RECORD_TIMEOUT, || {
            for socket in self.subscriptions.iter().flat_map(DestroyedSockets::take) {
                if self.cookies.contains(&socket.cookie) {
                    by_cookie.insert(socket.cookie, socket);
                }
            }
            expected.iter().all(|cookie| by_cookie.contains_key(cookie))
        });
        by_cookie.clone()
    }
}
