//! Probes with a connected UDP socket.

use std::net::SocketAddr;
use std::time::Instant;

use anyhow::Result;
use socket2::{Protocol, Socket, Type};

use super::socket::{Received, client, errno_of, readable, receive, send};
use super::trace::{Ended, Trace};
use super::{Options, Outcome, Probe, error_queue, pace};

/// Sends datagrams until one gets a reply or an error, or until the timeout. With [`Probe::UdpRecverr`], the socket
/// also reports soft errors, and its error queue is read.
pub(super) fn probe(target: SocketAddr, probe: Probe, how: &Options) -> Result<Ended> {
    let mut trace = Trace::begin(target, probe);
    let socket = client(target, Type::DGRAM, Protocol::UDP, how)?;
    if probe == Probe::UdpRecverr {
        error_queue::enable(&socket, target)?;
    }
    let outcome = match socket.connect(&target.into()) {
        Ok(()) => exchange(&mut trace, &socket, how)?,
        Err(error) => trace.send_failed(errno_of(&error)),
    };
    trace.errors = error_queue::drain(&socket, |_| true)?;
    Ok(trace.end(outcome))
}

fn exchange(trace: &mut Trace, socket: &Socket, how: &Options) -> Result<Outcome> {
    let send = |trace: &mut Trace, _| Ok(send(socket, b"playdead probe\n").err().map(|errno| trace.send_failed(errno)));
    pace::exchange(trace, how, send, |trace, until| answer(trace, socket, until))
}

fn answer(trace: &mut Trace, socket: &Socket, until: Instant) -> Result<Option<Outcome>> {
    let mut buffer = [0; 2048];
    while readable(socket, until)? {
        match receive(socket, &mut buffer) {
            Received::Data(bytes) => {
                trace.received(&buffer[..bytes]);
                return Ok(Some(Outcome::Answered));
            }
            // A datagram without data.
            Received::EndOfFile => return Ok(Some(Outcome::Answered)),
            Received::Failed(errno) => return Ok(Some(trace.receive_failed(errno))),
            Received::Nothing => {}
        }
    }
    Ok(None)
}
