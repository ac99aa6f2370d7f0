//! Examines the programs whose connections a fault has ended, at the heal and afterwards.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use anyhow::Result;
use serde::{Deserialize, Serialize};

use super::judge::{EndedClient, has_read_eof};
use super::name::Witness;
use crate::id::{Inode, NetnsId, ProcessId};
use crate::linux::net::ended_socket::EndedSocket;
use crate::linux::netlink::sockets::Socket;
use crate::linux::netns::NetNs;
use crate::linux::snapshot::Snapshot;
use crate::linux::{namespaces, process};

/// Ended connections that their programs have not noticed yet.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct UnreadCloses(BTreeMap<ProcessId, UnnoticedClose>);

/// A program that had not noticed the end of its connections at the heal.
#[derive(Debug, Clone, Serialize, Deserialize)]
struct UnnoticedClose {
    client: EndedClient,
    namespace: NetnsId,
    /// See [`EndedClient::cookies`].
    cookies_at_heal: BTreeSet<u64>,
}

impl UnreadCloses {
    /// Adds the programs that have noticed an ended connection by the heal to `witnesses`, and returns the others.
    pub(super) fn examine(ended_clients: Vec<EndedClient>, witnesses: &mut BTreeSet<Witness>) -> Self {
        let mut unread = Self::default();
        for client in ended_clients {
            let pid = client.process.pid;
            let namespace = NetNs::id_at(&NetNs::path_of_pid(pid));
            if has_used_any(&client) {
                witnesses.insert(client.process.witness());
            } else if let Ok(namespace) = namespace
                // Without the sockets at the heal, no connection could be recognized as new.
                && let Ok(recent) = recent_sockets(pid, namespace)
            {
                unread.0.insert(pid, UnnoticedClose { cookies_at_heal: client.cookies(&recent), client, namespace });
            }
        }
        unread
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Keeps its own entry for a process that both have, because earlier readings are added to the last one.
    pub(in crate::inject::evidence) fn extend(&mut self, more: Self) {
        for (pid, unnoticed) in more.0 {
            self.0.entry(pid).or_insert(unnoticed);
        }
    }

    /// Removes and returns the programs that have noticed since the heal.
    pub(in crate::inject::evidence) fn take_noticed(&mut self) -> Vec<Witness> {
        let mut witnesses = Vec::new();
        for (pid, unnoticed) in std::mem::take(&mut self.0) {
            if has_used_any(&unnoticed.client) || unnoticed.has_reconnected() {
                witnesses.push(unnoticed.client.process.witness());
            } else {
                self.0.insert(pid, unnoticed);
            }
        }
        witnesses
    }
}

impl UnnoticedClose {
    /// A new connection that is already closed has no owner, so the process must have given up an old one too.
    fn has_reconnected(&self) -> bool {
        let pid = self.client.process.pid;
        let held = held_sockets(pid);
        if !self.client.has_closed_any(&held) {
            return false;
        }
        let recent = recent_sockets(pid, self.namespace).unwrap_or_default();
        self.client.may_have_new_connection(&recent, &held, &self.cookies_at_heal)
    }
}

fn held_sockets(pid: ProcessId) -> HashSet<Inode> {
    process::sockets(pid).into_iter().collect()
}

/// Whether the program has read from or written to an ended connection whose socket it still holds.
fn has_used_any(client: &EndedClient) -> bool {
    let pid = client.process.pid;
    let Ok(ns) = NetNs::of_pid(pid) else { return false };
    let ends: Vec<_> = client.connections.values().map(Socket::ends).collect();
    let mut unlisted: BTreeSet<_> = client.connections.keys().copied().collect();
    for socket in Snapshot::of(&ns).look_up(&ends).unwrap_or_default() {
        if unlisted.remove(&socket.inode) && has_read_eof(&socket) {
            return true;
        }
    }

    // The kernel does not list a connection that was reset or has timed out.
    for (inode, copy) in process::copies_from(vec![pid], &unlisted) {
        if EndedSocket::examine(&copy).is_some_and(|now| client.has_used(inode, &now)) {
            return true;
        }
    }
    false
}

/// The open and recently closed connections in the namespace of a process, which may have exited.
fn recent_sockets(pid: ProcessId, namespace: NetnsId) -> Result<Vec<Socket>> {
    let mut likely = [NetNs::of_pid(pid), NetNs::current()].into_iter().flatten();
    let ns = match likely.find(|ns| ns.id().ok() == Some(namespace)) {
        Some(ns) => ns,
        None => namespaces::with_id(namespace)?,
    };
    Snapshot::of(&ns).recent_sockets()
}
