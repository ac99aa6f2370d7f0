//! Recognizes the connections whose clients were not kept waiting by a FIN that `hush` has dropped.
//!
//! `hush` also drops the FIN that ends an ordinary request, before the server stops or after it has restarted. The
//! sockets show that only until the heal, because they disappear once a repeated FIN arrives.

use std::collections::HashSet;

use super::sockets::{Flow, Phase, SocketTable};
use crate::linux::netlink::sockets::{Socket, TcpState};

/// A client that closes this soon after the last data has finished its request. One that closes later has given up.
const MAX_SILENCE_MS: u32 = 50;

/// The sockets while `hush` is still active.
#[derive(Debug, Default)]
pub(crate) struct BeforeHeal {
    /// The flows of the servers' sockets that have received the client's FIN in time.
    closed_in_time: HashSet<Flow>,
    clients: SocketTable,
}

impl BeforeHeal {
    /// `servers` are the sockets in the namespaces of the servers.
    pub(crate) fn new(servers: &[Socket], clients: SocketTable) -> Self {
        let closed_in_time = servers.iter().filter(|socket| has_client_closed_in_time(socket));
        Self { closed_in_time: closed_in_time.map(Flow::sent_by).collect(), clients }
    }

    /// `flow` comes from the server. A client that has only shut down its sending side is still waiting.
    pub(super) fn is_finished(&self, flow: Flow) -> bool {
        self.closed_in_time.contains(&flow) && self.clients.phase(flow.reversed()) != Some(Phase::SentFin)
    }
}

fn has_client_closed_in_time(server: &Socket) -> bool {
    match server.state {
        TcpState::LastAck => true,
        // Only the server's FIN is unacknowledged, and the client's FIN has carried the last ACK.
        TcpState::Closing => server.unsent <= 1 && server.ms_from_data_to_ack <= MAX_SILENCE_MS,
        _ => false,
    }
}
