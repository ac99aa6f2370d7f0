//! Sorts the TCP sockets of a namespace by their relation to the peers' processes.

use std::collections::HashSet;

use crate::fault::Fault;
use crate::inject::netns::processes::Processes;
use crate::linux::netlink::sockets::HeldSocket;

#[derive(Debug, Default)]
pub(super) struct Traffic {
    /// Connections that the processes opened.
    pub(super) opened: Vec<HeldSocket>,
    /// Connections that the processes accepted.
    pub(super) accepted: Vec<HeldSocket>,
    /// Connections of other programs.
    pub(super) others: Vec<HeldSocket>,
}

impl Traffic {
    /// Omits connections that are outside the fault's scope, and those between the processes themselves.
    pub(super) fn classify(sockets: &[HeldSocket], processes: &Processes, fault: &Fault) -> Self {
        let listening: HashSet<_> = processes.serve.iter().filter_map(|at| Some(at.ports?.first)).collect();
        let mut traffic = Self::default();
        for socket in sockets.iter().copied().filter(|socket| fault.includes(socket.remote)) {
            if !processes.sockets.contains(&socket.inode) {
                traffic.others.push(socket);
            } else if listening.contains(&socket.local.port()) {
                traffic.accepted.push(socket);
            } else if !processes.serve.iter().any(|at| at.names(socket.remote.ip(), socket.remote.port())) {
                traffic.opened.push(socket);
            }
        }
        traffic
    }

    pub(super) fn retain(&mut self, keep: impl Fn(&HeldSocket) -> bool) {
        for sockets in [&mut self.opened, &mut self.accepted, &mut self.others] {
            sockets.retain(&keep);
        }
    }
}

/// Whether both ends of the connection are on one host.
pub(super) fn is_internal(socket: &HeldSocket) -> bool {
    socket.local.ip() == socket.remote.ip() || socket.remote.ip().is_loopback()
}

/// Builds sockets from `LOCAL>REMOTE` pairs.
#[cfg(test)]
pub(super) fn sockets(pairs: &str) -> Vec<HeldSocket> {
    let socket = |pair: &str| {
        let (local, remote) = pair.split_once('>').unwrap();
        HeldSocket { local: local.parse().unwrap(), remote: remote.parse().unwrap(), inode: 1, uid: 0 }
    };
    pairs.split_whitespace().map(socket).collect()
}
