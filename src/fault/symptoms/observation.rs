//! What a client observed of a peer. [`probe`](crate::probe) produces these values, and they are compared with the
//! [`signature`](super::signature) of a kind.
//!
//! An unexpected observation is a value, never an error. Every time is in milliseconds.

use std::net::{IpAddr, SocketAddr};

use derive_more::Display;
use serde::{Deserialize, Deserializer, Serialize};
use strum::IntoStaticStr;

use crate::fault::text::list::joined;

/// A connectivity test that imitates one kind of client.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, IntoStaticStr, strum::Display,
)]
#[serde(rename_all = "kebab-case")]
#[strum(serialize_all = "kebab-case")]
pub enum Probe {
    /// Opens a TCP connection and sends a request.
    Connect,
    /// Connects without blocking, and records the `poll` events and `SO_ERROR`.
    PollConnect,
    /// Connects before the fault and stays idle.
    Idle,
    /// Connects before the fault and sends during it.
    Writing,
    /// Connects before the fault with `TCP_USER_TIMEOUT`, and sends once during it.
    UserTimeout,
    /// Connects before the fault with `SO_KEEPALIVE`, and stays idle.
    Keepalive,
    /// Sends on a connected UDP socket.
    Udp,
    /// Sends on a connected UDP socket with `IP_RECVERR`, which also reports soft errors.
    UdpRecverr,
    /// Sends echo requests like ping(8). Falls back to a raw socket if `net.ipv4.ping_group_range` forbids ICMP
    /// datagram sockets.
    Ping,
    /// Sends echo requests on an unconnected raw socket, which receives ICMP errors as packets instead of errnos.
    RawPing,
}

impl Probe {
    /// Every probe, in the order in which they are reported.
    pub const ALL: [Self; 10] = [
        Self::Connect,
        Self::PollConnect,
        Self::Idle,
        Self::Writing,
        Self::UserTimeout,
        Self::Keepalive,
        Self::Udp,
        Self::UdpRecverr,
        Self::Ping,
        Self::RawPing,
    ];

    /// The default probes. The others test the same behaviour through different calls, or wait for kernel timers.
    pub const USUAL: [Self; 6] = [Self::Connect, Self::Idle, Self::Writing, Self::Udp, Self::UdpRecverr, Self::Ping];

    /// Whether the probe must connect before the fault starts.
    pub fn opens_before(self) -> bool {
        matches!(self, Self::Idle | Self::Writing | Self::UserTimeout | Self::Keepalive)
    }

    /// Returns the name used on the command line and in output.
    pub fn name(self) -> &'static str {
        self.into()
    }
}

impl std::str::FromStr for Probe {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        Self::ALL.into_iter().find(|probe| probe.name().eq_ignore_ascii_case(name)).ok_or_else(|| {
            let names = joined(Self::ALL.iter().map(|probe| probe.name()), ", ");
            format!("unknown probe; expected one of {names}")
        })
    }
}

/// How a probe ended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Display)]
#[serde(tag = "outcome", rename_all = "kebab-case")]
#[display(rename_all = "lowercase")]
pub enum Outcome {
    /// The peer replied with data, a datagram or an echo reply.
    Answered,
    /// The connection was established, and no request was sent.
    Connected,
    /// The peer's kernel acknowledged the data, but its process never replied.
    #[display("acknowledged, no answer")]
    Acknowledged,
    /// The peer never acknowledged the data.
    #[display("not acknowledged")]
    Unacknowledged,
    /// The peer closed the connection with FIN.
    #[display("end of file")]
    EndOfFile,
    /// Nothing arrived before the timeout.
    Silence,
    /// A system call failed.
    #[display("{errno}")]
    Errno {
        /// `ECONNREFUSED`, `ETIMEDOUT`, ...
        errno: String,
    },
    /// A raw socket received an ICMP or ICMPv6 error packet.
    #[display("ICMP type {kind} code {code}")]
    IcmpError {
        /// ICMP or ICMPv6 type.
        #[serde(rename = "type")]
        kind: u8,
        /// ICMP or ICMPv6 code.
        code: u8,
    },
    /// The probe could not run, so the peer's state is unknown.
    #[display("not tried")]
    Untried {
        /// The reason.
        why: String,
    },
}

impl Outcome {
    /// The outcome of a call that failed with the errno of this name.
    pub fn errno(name: &str) -> Self {
        Self::Errno { errno: name.to_owned() }
    }
}

/// An event during a probe.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "what", rename_all = "kebab-case")]
pub enum What {
    /// The connection was established.
    Connected,
    /// A send succeeded.
    Sent,
    /// A send failed.
    SendFailed {
        /// The name of the errno.
        errno: String,
    },
    /// Data was received.
    Received {
        /// The number of bytes.
        bytes: usize,
    },
    /// The peer's FIN was read.
    EndOfFile,
    /// `poll` returned for the first time.
    Polled {
        /// The events it reported: `POLLOUT|POLLERR|POLLHUP`.
        events: String,
    },
    /// An ICMP error arrived as a packet.
    IcmpError {
        /// ICMP or ICMPv6 type.
        #[serde(rename = "type")]
        kind: u8,
        /// ICMP or ICMPv6 code.
        code: u8,
        /// The sender of the error.
        from: IpAddr,
    },
    /// A receive failed.
    ReceiveFailed {
        /// The name of the errno.
        errno: String,
    },
}

/// One [`What`] and its time.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Step {
    /// Milliseconds since time zero; negative before it.
    pub at_ms: f64,
    /// What happened.
    #[serde(flatten)]
    pub what: What,
}

/// The kernel's own view of a connection at the end of the probe (`TCP_INFO`).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tcp {
    /// `ESTABLISHED`, `CLOSE_WAIT`, ...
    #[serde(deserialize_with = "tcp_state")]
    pub state: TcpState,
    /// Segments sent and not acknowledged.
    pub unacked: u32,
    /// Bytes written by the program and never sent.
    pub not_sent: u32,
    /// Segments retransmitted since the connection was opened, including SYNs.
    pub retransmits: u32,
    /// Bytes that the peer's kernel acknowledged.
    pub bytes_acked: u64,
    /// Bytes received from the peer.
    pub bytes_received: u64,
}

/// An entry of a socket's error queue (`IP_RECVERR`).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueuedError {
    /// The origin of the error: `local`, `icmp`, `icmp6` or the number of another origin.
    pub origin: String,
    /// ICMP or ICMPv6 type.
    #[serde(rename = "type")]
    pub kind: u8,
    /// ICMP or ICMPv6 code.
    pub code: u8,
    /// The errno to which the kernel mapped the error.
    pub errno: String,
    /// Who sent the ICMP error, if the kernel knows.
    pub from: Option<IpAddr>,
}

/// The result of one probe against one address. Time zero is the start of the fault, or else of probing.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Observation {
    /// The probed address. Pings ignore the port.
    pub target: SocketAddr,
    /// The probe that ran.
    pub probe: Probe,
    /// How the probe ended.
    #[serde(flatten)]
    pub outcome: Outcome,
    /// Start time in milliseconds since time zero. Negative for connections opened earlier.
    pub started_ms: f64,
    /// Milliseconds until the outcome or the timeout. Measured from time zero for connections opened earlier.
    pub took_ms: f64,
    /// The events in order. Repeated sends and receives are listed once.
    pub steps: Vec<Step>,
    /// Number of sends.
    pub sent: u32,
    /// The first line of an answer on a TCP connection.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub first_line: Option<String>,
    /// The kernel's view of a TCP connection.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tcp: Option<Tcp>,
    /// The contents of the socket's error queue.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub errors: Vec<QueuedError>,
}

impl Observation {
    /// When a connection was made, in milliseconds since time zero.
    pub fn connected_ms(&self) -> Option<f64> {
        self.steps.iter().find(|step| step.what == What::Connected).map(|step| step.at_ms)
    }

    /// Describes the outcome, and for [`Probe::Connect`] whether the connection was established.
    pub fn summary(&self) -> String {
        let made = self.probe == Probe::Connect && self.connected_ms().is_some();
        match &self.outcome {
            outcome if made && *outcome != Outcome::Connected => format!("connected, {outcome}"),
            outcome => outcome.to_string(),
        }
    }
}

/// The name of a TCP state. The alias keeps serde from borrowing the name from its input.
pub type TcpState = &'static str;

/// Indexed by the kernel's number for the state.
pub(crate) const TCP_STATES: [TcpState; 13] = [
    "unknown",
    "ESTABLISHED",
    "SYN_SENT",
    "SYN_RECV",
    "FIN_WAIT1",
    "FIN_WAIT2",
    "TIME_WAIT",
    "CLOSE",
    "CLOSE_WAIT",
    "LAST_ACK",
    "LISTEN",
    "CLOSING",
    "NEW_SYN_RECV",
];

fn tcp_state<'de, D: Deserializer<'de>>(deserializer: D) -> Result<TcpState, D::Error> {
    let name = String::deserialize(deserializer)?;
    Ok(TCP_STATES.into_iter().find(|state| *state == name).unwrap_or(TCP_STATES[0]))
}
