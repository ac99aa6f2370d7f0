//! Recognizes the connections whose clients were not kept waiting by a FIN that `hush` has dropped.
//!
//! `hush` also drops the FIN that ends an ordinary request, before the server stops or after it has restarted. The
//! sockets show that only until the heal, because they disappear once a repeated FIN arrives. The time of the FIN
//! cannot replace them: a graceful stop closes connections before the listener, and a kill can follow a request at once.

use super::flow::Flow;
use super::sockets::{Phase, SocketTable};
use crate::linux::netlink::sockets::{Socket, TcpState};

/// A client that closes this soon after the last data has finished its request. One that closes later has given up.
const MAX_SILENCE_MS: u32 = 50;

/// The sockets while `hush` is still active.
#[derive(Debug, Default)]
pub(crate) struct BeforeHeal {
    servers: SocketTable,
    clients: SocketTable,
}

impl BeforeHeal {
    /// `servers` are the sockets in the namespaces of the servers.
    pub(crate) fn new(servers: &[Socket], clients: SocketTable) -> Self {
        Self { servers: SocketTable::of(servers), clients }
    }

    /// `flow` comes from the server. `None` if its socket is gone. A client that has only shut down its sending side is
    /// still waiting.
    pub(super) fn has_client_waited(&self, flow: Flow) -> Option<bool> {
        let server = self.servers.get(flow)?;
        Some(!has_client_closed_in_time(server) || self.clients.phase(flow.reversed()) == Some(Phase::SentFin))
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
