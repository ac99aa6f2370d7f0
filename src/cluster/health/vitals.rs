//! Whether the process of one member runs.
//!
//! A response alone cannot show that. A fault can silence a running server, a restarted one may answer nothing until it
//! has a quorum, and a supervisor can replace one between two checks. The listening sockets tell these cases apart.

use crate::cluster::check::{Answer, Live, Quorum};
use crate::cluster::node::Node;
use crate::id::Inode;
use crate::linux::netlink::sockets::Protocol;
use crate::linux::snapshot::Snapshot;

/// The sockets on the ports of a node. `snapshot` is of its namespace, which other members may share.
pub(super) fn listeners(node: &Node, owns_loopback: bool, snapshot: &Snapshot) -> Option<Vec<Inode>> {
    let ports = node.ports();
    if ports.is_empty() {
        return None;
    }
    let tcp = snapshot.listeners(Protocol::Tcp).ok()?;
    // Not every kernel can list UDP sockets.
    let udp = snapshot.listeners(Protocol::Udp).unwrap_or_default();

    let mut inodes = Vec::new();
    for socket in tcp.iter().chain(udp) {
        let ip = socket.at.ip();
        let is_own = ip.is_unspecified() || node.addresses.contains(&ip) || (owns_loopback && ip.is_loopback());
        if is_own && ports.contains(&socket.at.port()) {
            inodes.push(socket.inode);
        }
    }
    Some(inodes)
}

/// The signs of life of a member at one time. `None` means unknown.
#[derive(Debug, Clone, Default)]
pub(crate) struct Vitals {
    pub(crate) responds: Option<bool>,
    pub(super) listeners: Option<Vec<Inode>>,
}

impl Vitals {
    pub(crate) fn of(answer: &Answer) -> Self {
        // Without a client port, a check command is the only sign of life.
        let responds = match (&answer.live, &answer.quorum) {
            (Live::Yes | Live::PeerPort, _) | (Live::Unknown(_), Quorum::Yes) => Some(true),
            (Live::No(_), _) | (Live::Unknown(_), Quorum::No(_)) => Some(false),
            (Live::Unknown(_), Quorum::Unknown(_)) => None,
        };
        Self { responds, listeners: answer.listeners.clone() }
    }

    fn sockets(&self) -> &[Inode] {
        self.listeners.as_deref().unwrap_or_default()
    }

    pub(crate) fn listens(&self) -> bool {
        !self.sockets().is_empty()
    }

    /// A paused process counts as running.
    pub(crate) fn is_running(&self) -> Option<bool> {
        if self.responds == Some(true) || self.listens() {
            Some(true)
        } else if self.responds == Some(false) && self.listeners.is_some() {
            Some(false)
        } else {
            None
        }
    }

    pub(crate) fn has_new_listener(&self, earlier: &Self) -> bool {
        earlier.listeners.is_some() && self.sockets().iter().any(|socket| !earlier.sockets().contains(socket))
    }

    /// Whether the process of `earlier` is gone, even if another has replaced it. One closed socket is enough, because
    /// the peer port may belong to a second process, as with Patroni and PostgreSQL.
    pub(crate) fn has_exited(&self, earlier: &Self) -> bool {
        if !earlier.listens() || self.listeners.is_none() {
            return self.responds == Some(false);
        }
        let has_closed = earlier.sockets().iter().any(|socket| !self.sockets().contains(socket));
        has_closed && (self.responds != Some(true) || self.has_new_listener(earlier))
    }
}
