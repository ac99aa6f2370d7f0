//! Compares the counts at two times while a fault was active. Pure.
//!
//! | Evidence | Allowance for what was in flight |
//! | --- | --- |
//! | The sender's data was acknowledged. | Everything that it had written at the first time |
//! | Data arrived from a sender that is not visible. | [`ARRIVAL_GRACE`] |
//! | A dead host's device sent frames. | [`FRAMES_IN_FLIGHT`] |

use std::net::SocketAddr;
use std::time::Duration;

use super::counts::Counts;
use super::stopped::{End, StoppedTraffic};
use crate::id::Inode;
use crate::linux::netlink::sockets::Socket;

/// A CPU can stall between the rules and the socket, and a socket's times have a resolution of up to 10 ms.
const ARRIVAL_GRACE: Duration = Duration::from_millis(50);
/// A CPU can stall between the rules and the device.
const FRAMES_IN_FLIGHT: u64 = 1;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Leak {
    Sent(Transfer),
    Received(Transfer),
    Frames { device: String, count: u64 },
}

/// The data that has passed on one socket.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Transfer {
    pub(super) inode: Inode,
    pub(super) from: SocketAddr,
    pub(super) to: SocketAddr,
    pub(super) bytes: u64,
}

/// `elapsed` is the time between the end of the first reading and the start of the second.
pub(super) fn find_leaks(stopped: &StoppedTraffic, before: &Counts, after: &Counts, elapsed: Duration) -> Vec<Leak> {
    let mut leaks = Vec::new();
    for (&(local, remote), socket) in &after.sockets {
        if stopped.spares_older_connections() && before.ends.contains(&(local, remote)) {
            continue;
        }
        let earlier = before.sockets.get(&(local, remote)).filter(|earlier| earlier.inode == socket.inode);
        let other_socket = after.sockets.get(&(remote, local));
        let this_end = End { address: local, inode: Some(socket.inode) };
        let other_end = End { address: remote, inode: other_socket.map(|other| other.inode) };

        let bytes = newly_acknowledged(earlier, socket);
        if bytes > 0 && stopped.includes(this_end, other_end) {
            leaks.push(Leak::Sent(Transfer { inode: socket.inode, from: local, to: remote, bytes }));
        }

        // Only the sender's socket shows how much a killed process had written, which its kernel still delivers.
        let has_seen_sender = other_socket.is_some() || before.ends.contains(&(remote, local));
        let bytes = newly_received(earlier, socket, elapsed);
        if bytes > 0 && !has_seen_sender && stopped.filters_on_arrival() && stopped.includes(other_end, this_end) {
            leaks.push(Leak::Received(Transfer { inode: socket.inode, from: remote, to: local, bytes }));
        }
    }

    for (index, frames) in &after.frames {
        let count = before.frames.get(index).map_or(0, |earlier| frames.count.saturating_sub(earlier.count));
        if count > FRAMES_IN_FLIGHT {
            leaks.push(Leak::Frames { device: frames.device.clone(), count });
        }
    }
    leaks
}

/// An acknowledged FIN would count as a byte, but [`Counts::sockets`] has no socket that has sent one.
fn newly_acknowledged(earlier: Option<&Socket>, socket: &Socket) -> u64 {
    socket.acknowledged.saturating_sub(earlier.map_or(0, |earlier| earlier.written))
}

fn newly_received(earlier: Option<&Socket>, socket: &Socket, elapsed: Duration) -> u64 {
    let since_last_data = Duration::from_millis(socket.ms_since_received.into());
    if since_last_data + ARRIVAL_GRACE > elapsed {
        return 0;
    }
    socket.received.saturating_sub(earlier.map_or(0, |earlier| earlier.received))
}

impl Leak {
    /// 0 for frames, so that a connection is reported first.
    pub(super) fn bytes(&self) -> u64 {
        match self {
            Self::Sent(transfer) | Self::Received(transfer) => transfer.bytes,
            Self::Frames { .. } => 0,
        }
    }

    /// `describe_owner` names the process that has the socket with an inode.
    pub(super) fn describe(&self, describe_owner: &dyn Fn(Inode) -> String) -> String {
        match self {
            Self::Sent(Transfer { inode, from, to, bytes }) => {
                format!("{} delivered {bytes} bytes from {from} to {to} despite the fault", describe_owner(*inode))
            }
            Self::Received(Transfer { inode, from, to, bytes }) => {
                format!("{} received {bytes} bytes from {from} at {to} despite the fault", describe_owner(*inode))
            }
            Self::Frames { device, count } => {
                format!("the dead host sent {count} frames on {device} despite the fault")
            }
        }
    }
}
