//! Other programs that are connected to the peers. Their traffic is never evidence about the client, and only lets a
//! hint name them. Finding them reads the descriptors of every process, so it must not happen under a fault.

use std::collections::{HashMap, HashSet};

use anyhow::Result;

use super::peers::Peers;
use crate::id::{Inode, ProcessId};
use crate::inject::netns::processes::listening_at;
use crate::linux::netlink::sockets::{Protocol, Socket};
use crate::linux::process::Stat;
use crate::linux::snapshot::Snapshot;

#[derive(Default)]
pub(super) struct Bystanders {
    connections: HashMap<Inode, Held>,
}

struct Held {
    /// Its ID and name.
    process: (ProcessId, String),
    written: u64,
}

impl Bystanders {
    /// Leaves out the sockets of the client, which are the keys of `owners`, and those of the peers themselves.
    pub(super) fn find(snapshot: &Snapshot, peers: &Peers, owners: &HashMap<Inode, ProcessId>) -> Result<Self> {
        let mut found = Self::default();
        let mut sockets = snapshot.writable_tcp()?.copied().collect::<Vec<_>>();
        sockets.retain(|tcp| tcp.is_established() && peers.contains(tcp.remote) && !owners.contains_key(&tcp.inode));
        if sockets.is_empty() {
            return Ok(found);
        }

        let of_peers = listening_at(snapshot, &[Protocol::Tcp], |endpoint| peers.contains(endpoint))?;
        for tcp in sockets {
            let inodes = HashSet::from([tcp.inode]);
            let Some(pid) = snapshot.processes().socket_owners(&inodes).min() else { continue };
            if !of_peers.contains(&pid)
                && let Some(Stat { name, .. }) = Stat::of(pid)
            {
                found.connections.insert(tcp.inode, Held { process: (pid, name), written: tcp.written });
            }
        }
        Ok(found)
    }

    /// Returns the processes that have written to a connection or lost one since the previous call.
    pub(super) fn update<'a>(&mut self, listed: impl Iterator<Item = &'a Socket>) -> Vec<(ProcessId, String)> {
        let mut active = Vec::new();
        let mut previous = std::mem::take(&mut self.connections);
        for tcp in listed {
            let Some(held) = previous.remove(&tcp.inode) else { continue };
            if tcp.written > held.written {
                active.push(held.process.clone());
            }
            self.connections.insert(tcp.inode, Held { written: tcp.written, ..held });
        }
        active.extend(previous.into_values().map(|held| held.process));
        active
    }
}
