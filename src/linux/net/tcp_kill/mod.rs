//! Ends established TCP connections as a dying peer would, without that peer's help.
//!
//! A FIN or RST needs the exact sequence number, which only the two ends know. But an end reveals its numbers in reply
//! to any segment outside its window (RFC 9293, 3.10.7.4). For each connection, playdead therefore:
//!
//! 1. sends such a probe to the peer, in the client's name;
//! 2. captures the reply, which the fault's rules keep from the client;
//! 3. sends the client the FIN or RST that the peer's kernel would send next;
//! 4. resets the peer's end, unless the client rejects that segment.
//!
//! On a connection that the peer's process opened, no rule absorbs the client's ACK of the FIN. There the reset waits for
//! that ACK, and playdead itself refuses what the client sends with it.
//!
//! If the peer does not reply, the client is probed instead. It then receives segments that a real crash does not send.
//!
//! The reset discards the peer's unsent data. `unsent` delivers that data only if the rules are on the peer's host, no
//! bridge or NAT is in between, and `pidfd_getfd` is allowed. Forged packets can differ from real ones in TTL, flow
//! label, DF, IP ID and TOS.

mod filter;
mod forge;
mod killer;
pub(in crate::linux) mod segment;
mod unsent;
mod wire;

use std::collections::{BTreeSet, HashMap};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::Result;

use self::forge::Packet;
use self::killer::ConnectionKiller;
pub use self::unsent::finish;
use self::wire::Wire;
use super::veth::Hops;
use crate::linux::netlink::sockets::{Socket, TcpState};
use crate::linux::netns::NetNs;
use crate::linux::thread::at_once;

/// Maximum number of connections served between two reads of the capture, so that it does not overflow.
const BATCH: usize = 64;
/// The kernel processes a forged packet on the sending thread, so threads add throughput. Each thread also captures the
/// other threads' replies if the ranges of their client ports overlap, which limits the gain.
const MAX_THREADS: usize = 2;

/// How the peer ends a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum How {
    /// With FIN, as when its process dies: the client reads EOF.
    Fin,
    /// With RST, as when its process dies with unread data: the client gets `ECONNRESET`.
    Reset,
    /// Silently: only the peer's kernel loses the connection, as when its host reboots.
    Forget,
}

/// What the kernel would send on this connection if its process got SIGKILL now; `None` if nothing, since the
/// process has already sent its FIN or closed it, or the connection is only half open.
///
/// The kernel sends RST instead of FIN if there is unread data (RFC 2525, 2.17), or if the connection was never
/// accepted. `SO_LINGER` with a time of 0 would also cause RST, but other processes cannot see that option.
pub fn as_killed(connection: &Socket) -> Option<How> {
    let lost = connection.unread > 0 || !connection.is_held();
    match connection.state {
        TcpState::Established | TcpState::CloseWait if lost => Some(How::Reset),
        TcpState::Established | TcpState::CloseWait => Some(How::Fin),
        TcpState::FinWait1 | TcpState::FinWait2 if connection.is_held() && connection.unread > 0 => Some(How::Reset),
        _ => None,
    }
}

/// A connection that is to end.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Ending {
    /// The end that appears to die.
    pub peer: SocketAddr,
    /// The other end. A link-local address needs its scope, here or in `peer`.
    pub client: SocketAddr,
    /// What the client receives.
    pub how: How,
    /// Behind NAT: the peer as the client sees it, and the client as the peer sees it.
    pub translated: Option<(SocketAddr, SocketAddr)>,
    /// Whether it is the peer's only through its process, and not by its port. No rule then answers the client.
    pub is_outgoing: bool,
}

/// What became of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum CloseResult {
    /// The client did not reject the FIN or RST, and received no probe.
    Ended,
    /// The connection is closed, but the peer did not reply, so the client also received probes.
    EndedByChallenge,
    /// The client's kernel did not answer, or could not be reached, in time.
    NoAnswer,
    /// The client no longer had the connection, or had already received the peer's FIN.
    AlreadyGone,
}

/// Ends distinct connections from within `ns`, which is the namespace of the client, of the peer, or of a router or
/// bridge between them. Returns the outcomes in the given order. Gives up on a connection after `timeout`.
///
/// Rules must already block the peer's traffic. They can recognize the forged packets by their
/// [`FORGED_TAG`](crate::nft::FORGED_TAG). A packet takes its hop if `hops` has one, and is routed otherwise.
///
/// # Errors
/// Fails if the sockets cannot be opened, which needs `CAP_NET_RAW` and `CAP_NET_ADMIN`, or if capturing fails.
pub fn end(
    ns: &NetNs,
    endings: &[Ending],
    connections: &[Socket],
    hops: &Hops,
    timeout: Duration,
) -> Result<Vec<(Ending, CloseResult)>> {
    let windows = windows(connections);
    let end_all = |endings: &[Ending]| {
        let wire = ns.run(|| Wire::open(endings, hops))??;
        let outcomes = Driver::new(&wire, endings, &windows).run(Instant::now() + timeout);
        wire.close_in_background();
        outcomes
    };

    // In another user namespace, the capture buffer is too small for the replies to a second thread.
    let threads = if ns.is_of_first_user_namespace() { MAX_THREADS } else { 1 };
    let per_thread = endings.len().div_ceil(threads).max(BATCH);
    let outcomes = at_once(endings.chunks(per_thread).map(|endings| || end_all(endings)).collect());
    Ok(outcomes.into_iter().collect::<Result<Vec<_>>>()?.concat())
}

/// The peer and the client of a connection, without scopes, as in captured packets.
type Ends = (SocketAddr, SocketAddr);

fn ends(peer: SocketAddr, client: SocketAddr) -> Ends {
    (segment::unscoped(peer), segment::unscoped(client))
}

/// The peer's window field for each connection that has a local socket. The client's view wins if both ends are local.
fn windows(connections: &[Socket]) -> HashMap<Ends, u16> {
    let received = connections.iter().map(|c| (ends(c.remote, c.local), c.heard_window));
    let sent = connections.iter().map(|c| (ends(c.local, c.remote), c.sent_window));
    sent.chain(received).filter(|(_, window)| *window > 0).collect()
}

/// The event loop, which passes timer events and captured segments to the state machine of each connection.
struct Driver<'a> {
    wire: &'a Wire<'a>,
    killers: Vec<ConnectionKiller>,
    /// Indexes into `killers`. A NATed connection has two entries.
    by_ends: HashMap<Ends, usize>,
    /// The due time and index of each unfinished killer. First probes are due before any deferred reset of a peer.
    timers: BTreeSet<(Instant, usize)>,
}

impl<'a> Driver<'a> {
    fn new(wire: &'a Wire, endings: &[Ending], windows: &HashMap<Ends, u16>) -> Self {
        let now = Instant::now();
        let mut killers = Vec::with_capacity(endings.len());
        let mut by_ends = HashMap::with_capacity(endings.len());
        for (index, ending) in endings.iter().enumerate() {
            let (visible_peer, visible_client) = ending.translated.unwrap_or((ending.peer, ending.client));
            by_ends.insert(ends(ending.peer, visible_client), index);
            by_ends.insert(ends(visible_peer, ending.client), index);

            let window = windows.get(&ends(ending.peer, ending.client)).copied();
            killers.push(ConnectionKiller::new(*ending, window, now));
        }

        let timers = (0..endings.len()).map(|index| (now, index)).collect();
        Self { wire, killers, by_ends, timers }
    }

    fn run(mut self, deadline: Instant) -> Result<Vec<(Ending, CloseResult)>> {
        let served = self.serve(deadline);
        // Even after an error, the peers of closed connections must be reset.
        let settled = self.give_up();
        served?;
        settled?;

        Ok(self.killers.iter().map(|killer| (*killer.ending(), killer.outcome())).collect())
    }

    fn give_up(&mut self) -> Result<()> {
        for index in 0..self.killers.len() {
            self.update(index, ConnectionKiller::give_up)?;
        }
        Ok(())
    }

    fn serve(&mut self, deadline: Instant) -> Result<()> {
        while let Some(&(due, _)) = self.timers.first()
            && Instant::now() < deadline
        {
            self.wire.wait(due.min(deadline).saturating_duration_since(Instant::now()))?;
            // A timer that expires while the capture is read must wait, because a rejection may still be unread.
            let now = Instant::now();
            self.read_capture(deadline)?;
            self.fire_timers(now)?;
        }
        Ok(())
    }

    fn read_capture(&mut self, deadline: Instant) -> Result<()> {
        while Instant::now() < deadline
            && let Some(segment) = self.wire.receive()?
        {
            let keys = [ends(segment.to, segment.from), ends(segment.from, segment.to)];
            if let Some(&index) = keys.iter().find_map(|key| self.by_ends.get(key)) {
                self.update(index, |killer| killer.on_segment(&segment, Instant::now()))?;
            }
        }
        Ok(())
    }

    fn fire_timers(&mut self, expired_by: Instant) -> Result<()> {
        let expired: Vec<_> = self.timers.range(..=(expired_by, usize::MAX)).take(BATCH).copied().collect();
        for (_, index) in expired {
            self.update(index, |killer| killer.on_timer(Instant::now()))?;
        }
        Ok(())
    }

    /// Applies an event to one killer, reschedules it and sends its packets.
    fn update(&mut self, index: usize, event: impl FnOnce(&mut ConnectionKiller) -> Result<Vec<Packet>>) -> Result<()> {
        let killer = &mut self.killers[index];
        let Some(due) = killer.due() else { return Ok(()) };
        let packets = event(killer)?;

        self.timers.remove(&(due, index));
        if let Some(next_due) = killer.due() {
            self.timers.insert((next_due, index));
        }

        for packet in &packets {
            self.wire.send(packet, killer.ending())?;
        }
        Ok(())
    }
}
