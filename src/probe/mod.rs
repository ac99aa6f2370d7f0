//! Probes a peer as a client does: with ordinary sockets in a namespace, timed by the monotonic clock.
//!
//! Every result of a probe is an [`Observation`]. An error always means that playdead itself failed, e.g. because it
//! ran out of descriptors or could not enter a namespace.

mod echo;
mod error_queue;
mod gate;
mod open;
mod pace;
mod ping;
mod raw_ping;
mod report;
mod socket;
mod tcp;
mod tcp_info;
mod trace;
mod udp;
mod watch;

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use anyhow::Result;
use serde::{Deserialize, Serialize};
use socket2::{Protocol, Type};

pub use crate::fault::symptoms::observation::{Observation, Outcome, Probe, QueuedError, Step, Tcp, What};
use crate::linux::netns::NetNs;
pub(crate) use ping::may_ping;
pub(crate) use report::{Ran, Report};
pub use watch::Watch;

/// The probes to run, with their timeouts and request.
#[derive(Debug, Clone)]
pub struct Options {
    /// How long each probe waits: for a connection, then again for the answer on it.
    pub timeout: Duration,
    /// The probes to make. Those that [open before](Probe::opens_before) need a [`Watch`] and an event.
    pub probes: Vec<Probe>,
    /// What to send on a TCP connection.
    pub request: Request,
    /// `TCP_USER_TIMEOUT` of [`Probe::UserTimeout`].
    pub user_timeout: Duration,
    /// The timers of [`Probe::Keepalive`].
    pub keepalive: Keepalive,
    /// Whether the probes verify a fault. Its rules then recognize their packets, and record no hits for them.
    pub verifies_fault: bool,
}

/// TCP keepalive settings, in seconds (tcp(7)).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Keepalive {
    /// `TCP_KEEPIDLE`: the idle time before the first keepalive.
    pub idle: u16,
    /// `TCP_KEEPINTVL`: the interval between keepalives.
    pub interval: u16,
    /// `TCP_KEEPCNT`: the number of unanswered keepalives that ends the connection.
    pub count: u8,
}

/// One second for both timers, and a single keepalive.
impl Default for Keepalive {
    fn default() -> Self {
        Self { idle: 1, interval: 1, count: 1 }
    }
}

impl Keepalive {
    /// The time from the last received segment until the connection times out.
    pub fn patience(self) -> Duration {
        let seconds = u64::from(self.idle) + u64::from(self.interval) * u64::from(self.count);
        Duration::from_secs(seconds)
    }
}

/// How late a kernel timer may fire before the probe concludes that it did not.
const TIMER_SLACK: Duration = Duration::from_millis(500);
/// How long a server may take to greet a new connection.
const GREETING_WAIT: Duration = Duration::from_millis(250);

impl Options {
    fn greeting_wait(&self) -> Duration {
        self.timeout.min(GREETING_WAIT)
    }

    /// How long an open connection is watched after the event: for the timeout, but at least until the kernel's own
    /// timer must have ended it.
    fn watched(&self, probe: Probe) -> Duration {
        match probe {
            // The kernel checks this timeout only when a retransmission is due, and counts from the first one.
            Probe::UserTimeout => self.timeout.max(self.user_timeout * 2 + TIMER_SLACK),
            Probe::Keepalive => self.timeout.max(self.keepalive.patience() + TIMER_SLACK),
            _ => self.timeout,
        }
    }
}

impl Default for Options {
    fn default() -> Self {
        Self {
            timeout: Duration::from_secs(2),
            probes: vec![Probe::Connect, Probe::Udp, Probe::UdpRecverr, Probe::Ping],
            request: Request::HealthOverHttp,
            user_timeout: Duration::from_secs(1),
            keepalive: Keepalive::default(),
            verifies_fault: false,
        }
    }
}

/// What is sent on a TCP connection to see whether a process answers, not only its kernel.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Request {
    /// `GET /health`.
    HealthOverHttp,
    /// These bytes.
    Bytes(Vec<u8>),
    /// Nothing. The probe only connects.
    Nothing,
}

impl Request {
    /// The request of a new connection, which is used once.
    fn once(&self) -> &[u8] {
        match self {
            Self::HealthOverHttp => b"GET /health HTTP/1.0\r\n\r\n",
            Self::Bytes(bytes) => bytes,
            Self::Nothing => b"",
        }
    }

    /// The request for an open connection, which is sent repeatedly. HTTP/1.0 would close the connection.
    fn repeated(&self) -> &[u8] {
        match self {
            Self::HealthOverHttp => b"GET /health HTTP/1.1\r\nHost: peer\r\n\r\n",
            Self::Bytes(bytes) => bytes,
            Self::Nothing => b"\0",
        }
    }
}

/// Returns the source address for packets from `ns` to `target`, without sending any. `None` if there is no route, or
/// if the route rejects packets. Fails if the namespace cannot be entered or a socket cannot be created.
pub fn source_address(ns: &NetNs, target: SocketAddr) -> Result<Option<IpAddr>> {
    ns.run(|| {
        let socket = socket::make(target, Type::DGRAM, Some(Protocol::UDP))?;
        if socket.connect(&target.into()).is_err() {
            return Ok(None);
        }
        Ok(socket.local_addr()?.as_socket().map(|address| address.ip()))
    })?
}

/// Runs every probe of `how` against every target concurrently, from inside `ns`. Time zero is the start of the call.
/// Fails if the namespace cannot be entered, or if sockets or threads cannot be created.
pub fn look(ns: &NetNs, targets: &[SocketAddr], how: &Options) -> Result<Vec<Observation>> {
    let mut watch = Watch::open(ns, targets, how)?;
    watch.event();
    watch.finish()
}
