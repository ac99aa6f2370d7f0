//! ICMP and ICMPv6 echo, as ping(8) does it.

use std::net::SocketAddr;
use std::time::Instant;

use anyhow::Result;
use nix::errno::Errno;
use socket2::{Socket, Type};

use super::echo::{Echo, behind_ipv4_header};
use super::socket::{Received, errno_of, icmp, readable, receive, send, without_port};
use super::trace::{Ended, Trace};
use super::{Options, Outcome, Probe, error_queue, pace};

/// Sends echo requests until one gets a reply or an error, or until the timeout.
pub(super) fn probe(target: SocketAddr, how: &Options) -> Result<Ended> {
    let mut trace = Trace::begin(target, Probe::Ping);
    let pinger = match Pinger::open(target) {
        Ok(pinger) => pinger,
        Err(errno @ (Errno::EACCES | Errno::EPERM)) => {
            let why = format!("{errno:?}: ping needs CAP_NET_RAW or a group in net.ipv4.ping_group_range");
            return Ok(trace.end(Outcome::Untried { why }));
        }
        Err(errno) => return Err(errno.into()),
    };
    error_queue::enable(&pinger.socket, target)?;
    let outcome = match pinger.connect(target) {
        Ok(()) => pinger.exchange(&mut trace, how)?,
        Err(errno) => trace.send_failed(errno),
    };
    Ok(trace.end(outcome))
}

/// Whether this process is allowed to ping from its own namespace.
pub(crate) fn may_ping() -> bool {
    Pinger::open(SocketAddr::from(([127, 0, 0, 1], 0))).is_ok()
}

struct Pinger {
    socket: Socket,
    raw: bool,
    echo: Echo,
}

impl Pinger {
    /// A ping socket, whose identifier the kernel chooses, or a raw socket if this process's group may not open one.
    fn open(target: SocketAddr) -> Result<Self, Errno> {
        let (socket, raw) = match icmp(target, Type::DGRAM) {
            Ok(socket) => (socket, false),
            Err(_) => (icmp(target, Type::RAW)?, true),
        };
        Ok(Self { socket, raw, echo: Echo::to(target) })
    }

    /// A connected socket receives only the peer's packets, and errors about packets to the peer.
    fn connect(&self, target: SocketAddr) -> Result<(), Errno> {
        self.socket.connect(&without_port(target)).map_err(|error| errno_of(&error))
    }

    fn exchange(&self, trace: &mut Trace, how: &Options) -> Result<Outcome> {
        let send = |trace: &mut Trace, turn| match send(&self.socket, &self.echo.request(turn, how)) {
            Ok(()) => Ok(None),
            Err(errno) => {
                trace.errors.extend(self.own_errors()?);
                Ok(Some(trace.send_failed(errno)))
            }
        };
        pace::exchange(trace, how, send, |trace, until| self.answer(trace, until))
    }

    fn answer(&self, trace: &mut Trace, until: Instant) -> Result<Option<Outcome>> {
        let mut buffer = [0; 2048];
        while readable(&self.socket, until)? {
            match receive(&self.socket, &mut buffer) {
                Received::Data(bytes) if self.is_reply(&buffer[..bytes]) => {
                    trace.received(&buffer[..bytes]);
                    trace.first_line = None;
                    return Ok(Some(Outcome::Answered));
                }
                Received::Failed(errno) => {
                    let errors = self.own_errors()?;
                    if !errors.is_empty() {
                        trace.errors.extend(errors);
                        return Ok(Some(trace.receive_failed(errno)));
                    }
                }
                Received::Data(_) | Received::EndOfFile | Received::Nothing => {}
            }
        }
        Ok(None)
    }

    /// A raw socket also receives the errors for other programs that ping the same peer.
    fn own_errors(&self) -> Result<Vec<super::QueuedError>> {
        error_queue::drain(&self.socket, |packet| !self.raw || self.echo.is_ours(packet))
    }

    fn is_reply(&self, packet: &[u8]) -> bool {
        let icmp = if self.raw && !self.echo.v6 { behind_ipv4_header(packet) } else { packet };
        self.echo.is_any_reply(icmp) && (!self.raw || self.echo.is_ours(icmp))
    }
}
