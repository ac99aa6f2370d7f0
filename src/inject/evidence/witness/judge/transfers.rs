//! Recognizes a transfer that a fault has stopped while its receiver was behind.
//!
//! The rules then see only data that was written before the fault. If the receiver's window is full, they see only
//! window updates and probes, which look like keepalives. The transfer has met the fault once its receiver has read all
//! that had arrived, and has got no more.

use std::time::Duration;

use super::flow::Flow;
use super::input::AtStart;
use super::sockets::MIN_TRANSFER_BYTES;
use crate::linux::netlink::sockets::{Socket, TcpTimer};

/// A fast reader may have an empty buffer in every listing. Its last data is at most this much older than the commit.
const MAX_DATA_AGE: Duration = Duration::from_millis(50);

impl AtStart {
    /// The sockets at either end of the clients' connections that are receiving, and have more data to come.
    pub(crate) fn unfinished_receivers(&self) -> Vec<Socket> {
        let mut receivers = Vec::new();
        for flow in self.clients.keys().flat_map(|flow| [*flow, flow.reversed()]) {
            let Some(receiver) = self.sockets.in_use(flow) else { continue };
            let has_more = match self.sockets.get(flow.reversed()) {
                // A FIN counts as a written byte.
                Some(sender) => sender.unsent > 0 && sender.written > receiver.received + 1,
                None => receiver.is_window_full == Some(true),
            };
            if has_more && self.is_receiving(receiver) {
                receivers.push(*receiver);
            }
        }
        receivers
    }

    /// The flows of the servers' unseen sockets that could show an unfinished transfer.
    pub(crate) fn missing_transfer_ends(&self) -> Vec<Flow> {
        let mut missing = Vec::new();
        for flow in self.clients.keys() {
            let Some(client) = self.sockets.get(*flow) else { continue };
            if (is_uploading(client) || self.is_receiving(client)) && self.sockets.get(flow.reversed()).is_none() {
                missing.push(self.sockets.nated.at_sender(flow.reversed()));
            }
        }
        missing
    }

    /// Adds the `missing` ends among `sockets` that wait for room or receive an upload. Any other may have begun to
    /// retransmit since the first listing, and would seem to have been stuck before the fault.
    pub(crate) fn add_transfer_ends(&mut self, missing: &[Flow], sockets: &[Socket]) {
        for server in sockets {
            let flow = Flow::sent_by(server);
            let is_needed = waits_for_room(server) || self.sockets.get(flow.reversed()).is_some_and(is_uploading);
            if is_needed && missing.contains(&flow) {
                self.sockets.add_linked([server]);
            }
        }
    }

    /// False for a transfer that had already run dry, as under an earlier fault.
    fn is_receiving(&self, socket: &Socket) -> bool {
        let age = Duration::from_millis(socket.ms_since_received.into());
        let was_behind = socket.unread > 0 || self.had_unread.contains(&socket.cookie);
        was_behind || (socket.received >= MIN_TRANSFER_BYTES && age <= self.listing_delay + MAX_DATA_AGE)
    }
}

fn is_uploading(client: &Socket) -> bool {
    waits_for_room(client) || u64::from(client.unsent) >= MIN_TRANSFER_BYTES
}

/// The kernel also sets this timer if its own host has dropped a segment.
fn waits_for_room(sender: &Socket) -> bool {
    sender.heard_window == 0 && matches!(sender.timer, Some((TcpTimer::WindowProbe, _)))
}

/// For one of the [`unfinished_receivers`](AtStart::unfinished_receivers). A heal lets more data arrive, so `now` must precede it.
pub(crate) fn has_run_dry(at_start: &Socket, now: &Socket) -> bool {
    now.cookie == at_start.cookie && now.unread == 0 && now.received == at_start.received
}
