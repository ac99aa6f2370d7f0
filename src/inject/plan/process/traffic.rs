//! Sorts the TCP sockets of a namespace by their relation to the peers' processes.

use std::collections::HashSet;

use crate::fault::{Fault, has_endpoint};
use crate::inject::netns::processes::Processes;
use crate::linux::netlink::sockets::Socket;

#[derive(Debug, Default)]
pub(super) struct Traffic {
    /// Connections that the processes opened.
    pub(super) opened: Vec<Socket>,
    /// Connections that the processes accepted.
    pub(super) accepted: Vec<Socket>,
    /// Connections of other programs.
    pub(super) others: Vec<Socket>,
}

impl Traffic {
    /// Omits connections that are outside the fault's scope, and those between the processes themselves.
    pub(super) fn classify<'a>(
        sockets: impl IntoIterator<Item = &'a Socket>,
        processes: &Processes,
        fault: &Fault,
    ) -> Self {
        let listening: HashSet<_> = processes.serve.iter().filter_map(|at| Some(at.ports?.first)).collect();
        let mut traffic = Self::default();
        for socket in sockets.into_iter().copied().filter(|socket| fault.includes(socket.remote)) {
            if !processes.sockets.contains(&socket.inode) {
                traffic.others.push(socket);
            } else if listening.contains(&socket.local.port()) {
                traffic.accepted.push(socket);
            } else if !has_endpoint(&processes.serve, socket.remote) {
                traffic.opened.push(socket);
            }
        }
        traffic
    }

    pub(super) fn retain(&mut self, keep: impl Fn(&Socket) -> bool) {
        for sockets in [&mut self.opened, &mut self.accepted, &mut self.others] {
            sockets.retain(&keep);
        }
    }
}

/// Whether both ends of the connection are on one host.
pub(super) fn is_internal(socket: &Socket) -> bool {
    socket.local.ip() == socket.remote.ip() || socket.remote.ip().is_loopback()
}

/// Builds sockets from `LOCAL>REMOTE` pairs.
#[cfg(test)]
pub(super) fn sockets(pairs: &str) -> Vec<Socket> {
    use crate::id::Inode;
    use crate::linux::snapshot::description::ends;

    pairs.split_whitespace().map(|pair| Socket::idle(ends(pair), Inode(1))).collect()
}
