//! What the kernel lists about a socket. Plain values, so that a test can describe a socket.

use std::net::SocketAddr;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::id::Inode;

/// How long Linux delays an ACK on a fast link.
pub const MIN_ACK_DELAY: Duration = Duration::from_millis(40);

/// The local and remote address of a socket.
pub type Ends = (SocketAddr, SocketAddr);

/// One end of a TCP connection, or a connected UDP socket. The counters of `struct tcp_info` are 0 if the kernel keeps
/// none, as for a connection that is half open or in TIME-WAIT.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Socket {
    /// The address of this end. IPv4 that is mapped into IPv6 is given as IPv4.
    pub local: SocketAddr,
    /// The address of the other end.
    pub remote: SocketAddr,
    /// A connected UDP socket counts as established.
    pub state: TcpState,
    /// [`Inode::NONE`] before `accept` and after `close`.
    pub inode: Inode,
    /// The user who owns the socket.
    pub uid: u32,
    /// The kernel's ID of the socket. It stays the same in TIME-WAIT, and no later socket gets it.
    pub cookie: u64,
    /// Bytes that have arrived, and that the process has not read yet.
    pub unread: u32,
    /// Whether the other end's FIN has arrived, and the process has not read EOF yet.
    pub has_unread_fin: bool,
    /// Written bytes that the other end has not acknowledged. A FIN counts as one.
    pub unsent: u32,
    /// Whether an ACK is overdue, so that this end repeats its data.
    pub is_retransmitting: bool,
    /// The keepalives or window probes that this end has sent since the last ACK.
    pub unanswered_probes: u8,
    /// The pending timer, with the time until it expires.
    pub timer: Option<(TcpTimer, Duration)>,
    /// Whether it uses MPTCP or TCP-MD5. Only its two ends have the keys that are needed to close it.
    pub keyed: bool,
    /// The unscaled window field of the segments that this end sends. 0 before Linux 6.2.
    pub sent_window: u16,
    /// Whether this end has announced that it has no room for more data. `None` before Linux 6.2.
    pub is_window_full: Option<bool>,
    /// The unscaled window field of the last segment from the other end. 0 before Linux 5.4.
    pub heard_window: u16,
    /// Bytes that the process has written.
    pub written: u64,
    /// How many of them the other end has acknowledged, for a connection that this end has opened.
    pub acknowledged: u64,
    /// Bytes that have arrived.
    pub received: u64,
    /// The time since data last arrived, or else since the socket was created.
    pub ms_since_received: u32,
    /// The time since this end last sent data, if it has. Retransmitted data counts.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ms_since_sent: Option<u32>,
    /// The time from the last data in either direction to the last ACK that arrived. Retransmitted data counts.
    pub ms_from_data_to_ack: u32,
    /// How long this end may delay an ACK. With a high latency, that is up to a round trip. Not serialized, so it is zero
    /// in a socket from another process.
    #[serde(skip)]
    pub ack_delay: Duration,
    /// Segments without data that this end has sent. Most of them are ACKs.
    pub bare_acks: u32,
    /// Whether data was sent or acknowledged after the last data arrived. `None` if both happened within one tick of the
    /// kernel's clock, which lasts up to 10 ms.
    pub has_sent_last: Option<bool>,
    /// Segments with data that this end has sent.
    pub segments_sent: u32,
    /// Segments with data that have arrived.
    pub segments_received: u32,
    /// The number of bytes in a full segment.
    pub segment_size: u32,
}

impl Socket {
    /// The local and remote address.
    pub fn ends(&self) -> Ends {
        (self.local, self.remote)
    }

    /// Whether a process has the socket.
    pub fn is_held(&self) -> bool {
        self.inode != Inode::NONE
    }

    /// Whether the other end has replied to the handshake, and at most one end has sent its FIN.
    pub fn is_open(&self) -> bool {
        use TcpState::{CloseWait, Established, FinWait1, FinWait2, SynReceived};
        matches!(self.state, SynReceived | Established | FinWait1 | FinWait2 | CloseWait)
    }

    /// Whether a process holds the socket and can still write to it.
    pub fn is_writable(&self) -> bool {
        self.is_held() && matches!(self.state, TcpState::SynSent | TcpState::Established | TcpState::CloseWait)
    }

    /// False while it connects, and after either end has closed it.
    pub fn is_established(&self) -> bool {
        self.state == TcpState::Established
    }

    /// Whether the other end has yet to acknowledge written bytes.
    pub fn is_unacknowledged(&self) -> bool {
        self.written > self.acknowledged
    }

    /// An established connection that has carried nothing.
    #[cfg(test)]
    pub(crate) fn idle((local, remote): Ends, inode: Inode) -> Self {
        Self {
            local,
            remote,
            state: TcpState::Established,
            inode,
            uid: 0,
            cookie: inode.0.into(),
            unread: 0,
            has_unread_fin: false,
            unsent: 0,
            is_retransmitting: false,
            unanswered_probes: 0,
            timer: None,
            keyed: false,
            sent_window: 0,
            is_window_full: None,
            heard_window: 0,
            written: 0,
            acknowledged: 0,
            received: 0,
            ms_since_received: 0,
            ms_since_sent: None,
            ms_from_data_to_ack: 0,
            ack_delay: MIN_ACK_DELAY,
            bare_acks: 0,
            has_sent_last: None,
            segments_sent: 0,
            segments_received: 0,
            segment_size: 1448,
        }
    }
}

/// The state of one end of a TCP connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum TcpState {
    /// This end waits for the reply to its SYN.
    SynSent,
    /// Half open: the last segment of the handshake has not come yet.
    SynReceived,
    /// Both directions are open.
    Established,
    /// This end has sent its FIN, which is not acknowledged yet.
    FinWait1,
    /// This end has sent its FIN, and the other has acknowledged it.
    FinWait2,
    /// The other end has sent its FIN, and this end can still send.
    CloseWait,
    /// This end has sent its FIN before the other end's arrived, and waits for the ACK.
    Closing,
    /// This end has sent its FIN after the other end's arrived, and waits for the ACK.
    LastAck,
    /// The connection has ended, or there is none. Includes TIME-WAIT.
    Closed,
}

/// What the kernel will send by itself on a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum TcpTimer {
    /// Data that the other end has not acknowledged.
    Retransmission,
    /// A probe of an idle connection.
    Keepalive,
    /// A probe of the other end's closed window.
    WindowProbe,
}

/// An address at which a socket accepts connections or datagrams from any sender.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Served {
    /// The address.
    pub at: SocketAddr,
    /// The type of the socket.
    pub protocol: Protocol,
    /// The inode, which links the socket to a process's descriptor.
    pub inode: Inode,
    /// How many more connections a TCP socket can queue before its process accepts one.
    pub queue_room: u32,
}

/// TCP or UDP.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Protocol {
    /// A listening socket.
    Tcp,
    /// An unconnected socket, of a server or of a client that has not sent yet.
    Udp,
}

impl Protocol {
    /// Both protocols.
    pub const ALL: [Self; 2] = [Self::Tcp, Self::Udp];
}
