//! What the judge knows about a fault in one namespace.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, Instant};

use super::finished::BeforeHeal;
use super::flow::Flow;
use super::listeners::ListenerHistory;
use super::process::SocketProcesses;
use super::sockets::SocketTable;
use crate::id::Inode;
use crate::linux::netlink::sockets::Socket;

/// Whether a fault is active for the whole time.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Activity {
    #[default]
    Steady,
    Flapping,
}

/// The listening TCP and UDP sockets, by each of their addresses.
pub(crate) type Receivers = HashMap<SocketAddr, Inode>;

/// The state right after the commit, by which the judge recognizes leftovers from before the fault.
#[derive(Debug, Default)]
pub(crate) struct AtStart {
    pub(crate) activity: Activity,
    /// Whether the rules may see other addresses than the sockets have.
    pub(crate) is_behind_nat: bool,
    /// The sockets that were closed or retransmitting before the commit. `None` unless the fault can reset a connection
    /// before [`sockets`](Self::sockets) are listed. Only this tells such a connection from a leftover.
    pub(crate) stale_senders: Option<HashSet<Flow>>,
    /// The written bytes of the sockets that lacked an ACK when the commit began to wait for ACKs.
    pub(crate) written_before_wait: HashMap<Flow, u64>,
    /// The cookies of the sockets that had unread data at that time.
    pub(crate) had_unread: HashSet<u64>,
    pub(crate) sockets: SocketTable,
    /// The clients that were retransmitting before the commit, and whose connections had ended by the first listing.
    /// [`sockets`](Self::sockets) has their earlier state.
    pub(crate) ended_before_listing: HashSet<Flow>,
    pub(crate) commit_began: Option<Instant>,
    /// From the start of the commit until the sockets were listed. On a busy machine, that can outlast an ACK's delay.
    pub(crate) listing_delay: Duration,
    /// The open connections of programs to the peers, from the program's end.
    pub(crate) clients: BTreeMap<Flow, Inode>,
    /// The target's addresses.
    pub(crate) addresses: HashSet<IpAddr>,
    /// The addresses of the linked peers.
    pub(crate) linked_addresses: HashSet<IpAddr>,
    /// The sockets of the peers' local processes, unless one of them has started playdead.
    pub(crate) server_sockets: HashSet<Inode>,
    /// Only for a failed process, and only if hits are required.
    pub(crate) receivers: Receivers,
    /// The processes of the clients if hits are required, so that they can be named after they have exited.
    pub(crate) processes: SocketProcesses,
}

impl AtStart {
    pub(crate) fn is_local(&self, host: IpAddr) -> bool {
        host.is_loopback() || self.addresses.contains(&host)
    }
}

/// The flows and hosts of each [`Recorded`](crate::nft::Recorded). A time is that of the flow's first such packet.
#[derive(Debug, Default)]
pub(crate) struct Recording {
    pub(crate) new_flows: BTreeMap<Flow, Instant>,
    pub(crate) outgoing: BTreeSet<Flow>,
    pub(crate) data: BTreeMap<Flow, Instant>,
    pub(crate) closes: BTreeMap<Flow, Instant>,
    pub(crate) bare_acks: BTreeSet<Flow>,
    pub(crate) leftovers: BTreeSet<Flow>,
    pub(crate) neighbour_requests: BTreeSet<IpAddr>,
    pub(crate) check_senders: BTreeSet<IpAddr>,
    /// Only for `hush`.
    pub(crate) listeners: ListenerHistory,
    /// Only for `hush`.
    pub(crate) before_heal: BeforeHeal,
}

impl Recording {
    pub(super) fn flows(&self) -> impl Iterator<Item = Flow> {
        self.new_flows.keys().chain(self.data.keys()).chain(self.closes.keys()).chain(&self.bare_acks).copied()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.flows().next().is_none() && self.outgoing.is_empty() && self.neighbour_requests.is_empty()
    }
}

/// What the samples have shown at any time during the fault, by the flow that each socket sends.
#[derive(Debug, Clone, Default)]
pub(crate) struct Sampled {
    pub(crate) half_closed: HashSet<Flow>,
    /// The clients whose programs have received the error of an ended connection.
    pub(crate) read_error: HashSet<Flow>,
    /// See [`has_run_dry`](super::has_run_dry).
    pub(crate) run_dry: HashSet<Flow>,
}

/// The state when the fault is judged.
#[derive(Debug, Default)]
pub(crate) struct AtEnd {
    pub(crate) sockets: SocketTable,
    /// The multicast groups that programs in the target have joined.
    pub(crate) groups: BTreeSet<IpAddr>,
    /// The processes of the [relevant sockets](super::Observations::relevant_inodes).
    pub(crate) processes: SocketProcesses,
    /// Only if a failed process has begun a flow.
    pub(crate) receivers: Receivers,
    pub(crate) sampled: Sampled,
    /// The last state of the clients' sockets that no longer exist, by their cookies.
    pub(crate) destroyed: HashMap<u64, Socket>,
}
