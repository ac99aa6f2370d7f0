//! The liveness check for any TCP server.
//!
//! The kernel completes the handshake even for a stopped process. So the check closes its sending side and waits for
//! the process to react, with data or by closing.

use std::io::Read;
use std::net::{Shutdown, SocketAddr};

use super::answer::{Answer, Live, Quorum};
use super::driver::{Driver, Question};
use super::endpoint::{Endpoint, QueryError};
use crate::linux::netlink::sockets::TcpState;
use crate::linux::snapshot::Snapshot;

pub(super) struct Tcp;

impl Driver for Tcp {
    fn can_answer(&self, _: Question) -> bool {
        false
    }

    fn query(&self, endpoint: &Endpoint) -> Result<Answer, QueryError> {
        let mut stream = endpoint.connect_plain()?;
        let client = stream.socket.local_addr().map_err(|error| endpoint.classify(&error))?;
        let reaction = stream.socket.shutdown(Shutdown::Write).and_then(|()| stream.read(&mut [0]));
        let live = match reaction.map_err(|error| endpoint.classify(&error)) {
            Ok(_) | Err(QueryError::Closed(_)) => Live::Yes,
            Err(QueryError::Timeout(_)) => inspect_server_socket(endpoint, client),
            Err(error) => return Err(error),
        };
        Ok(Answer::new(live, Quorum::Unknown("the tcp check cannot detect a quorum".into())))
    }
}

/// A live server may ignore EOF. Its socket then shows that it has accepted the connection and sent nothing.
fn inspect_server_socket(endpoint: &Endpoint, client: SocketAddr) -> Live {
    let reason = "the port is open, but the process does not respond".to_owned();
    let socket = endpoint.server_ns.and_then(|ns| Snapshot::of(ns).look_up(&[(endpoint.address, client)]).ok());
    match socket.as_deref() {
        Some([socket]) if socket.is_held() && socket.state == TcpState::CloseWait && socket.unsent == 0 => Live::Yes,
        Some(_) => Live::No(reason),
        None => Live::Unknown(reason),
    }
}
