//! Closes the connections that are open when a process appears to die.
//!
//! The rules are committed first, so that no data changes the state of a socket between its inspection and its close.

mod endings;
mod forwarded;
mod report;

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use anyhow::Result;

use self::endings::{CloseMode, clients_ends, peers_ends};
use self::forwarded::Forwarded;
pub(crate) use self::report::Closed;
use crate::fault::{Connections, Fault, Feature, Kind, OpenConnections, Proto};
use crate::id::Inode;
use crate::inject::fault_plan::FaultPlan;
use crate::inject::netns::localhost::LOOPBACK;
use crate::inject::netns::processes;
use crate::inject::read::active::ActiveFault;
use crate::inject::transaction;
use crate::linux::net::tcp_kill::{self, CloseResult, Ending, How};
use crate::linux::net::veth::Hops;
use crate::linux::netlink::nft::Nft;
use crate::linux::netlink::sockets::{Ends, Socket, TcpState};
use crate::linux::snapshot::Snapshot;

/// A kernel replies to a sequence number probe at once, so this has to cover only a slow path and a delayed ACK.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);
/// A connection that is accepted during one round is closed in the next.
const MAX_ROUNDS: usize = 4;

/// Closes the open connections as the fault's kind requires. Most kinds close none.
pub(crate) fn close(plan: &FaultPlan, replaced: &[ActiveFault]) -> Result<Closed> {
    let Some(mode) = close_mode(&plan.fault, replaced) else { return Ok(Closed::default()) };
    let snapshot = Snapshot::of(&plan.place.ns);
    let forwarded = Forwarded::find(plan, &snapshot)?;
    let mut report = Closed::default();
    report.unlisted = plan.fault.kind != Kind::Rebooted && forwarded.as_ref().is_some_and(|found| !found.is_complete);

    let mut closer = Closer {
        plan,
        mode,
        forwarded,
        seen: HashSet::new(),
        ended: HashSet::new(),
        hops: Hops::new(),
        closed: report,
    };
    for round in 0..MAX_ROUNDS {
        let is_first = round == 0;
        let has_found_any = closer.run_round(is_first)?;
        // The first round may not know all sockets of the peers' processes.
        if !has_found_any && !is_first {
            break;
        }
    }
    Ok(closer.closed)
}

pub(super) fn closes_any(fault: &Fault) -> bool {
    close_mode(fault, &[]).is_some()
}

/// `None` if the fault leaves open connections alone.
fn close_mode(fault: &Fault, replaced: &[ActiveFault]) -> Option<CloseMode> {
    let forced = match fault.kind {
        Kind::DeadProcess(OpenConnections::Fin) => None,
        Kind::DeadProcess(OpenConnections::Reset) => Some(How::Reset),
        Kind::Rebooted => Some(How::Forget),
        Kind::DeadHost | Kind::Hush | Kind::HungProcess(_) | Kind::Unreachable(_) | Kind::Lossy(_) | Kind::Slow(_) => {
            return None;
        }
    };
    if fault.connections == Connections::New || fault.proto == Proto::Udp || !fault.direction.from() {
        return None;
    }
    let was_hung = replaced.iter().any(|old| matches!(old.kind(), Some(Kind::HungProcess(_))));
    Some(CloseMode { forced, was_hung })
}

/// The state between rounds.
struct Closer<'a> {
    plan: &'a FaultPlan,
    mode: CloseMode,
    /// The peer's end and the client's end of each connection that an earlier round has handled.
    seen: HashSet<Ends>,
    /// The connections among `seen` whose peer was sent a reset.
    ended: HashSet<Ends>,
    hops: Hops,
    forwarded: Option<Forwarded<'a>>,
    closed: Closed,
}

impl Closer<'_> {
    /// Closes the connections that no earlier round has seen. Returns whether there were any.
    fn run_round(&mut self, is_first: bool) -> Result<bool> {
        let FaultPlan { place, fault, facts, .. } = self.plan;
        let snapshot = Snapshot::of(&place.ns);

        let mut connections = snapshot.connections()?.copied().collect::<Vec<_>>();
        let peer_sockets = self.peer_sockets(&snapshot, is_first)?;
        if let Some(forwarded) = &self.forwarded {
            connections.extend(forwarded.connections(fault, &mut self.hops)?);
        }

        let mut endings = endings::select(&snapshot, fault, self.mode, &peer_sockets, &connections)?;
        self.remove_spared(&mut endings, &connections)?;
        let has_reset_any = self.repeat_missed_resets(&endings, &connections)?;
        self.remove_seen(&mut endings);
        self.remove_keyed(&mut endings, &connections);
        if endings.is_empty() {
            return Ok(has_reset_any);
        }
        // A short lease or flap phase can end during an earlier round.
        if !is_first && !transaction::is_active(self.plan, &Nft::open(&place.ns)?)? {
            return Ok(false);
        }

        if self.mode.forced.is_none() {
            self.closed.guessed += endings::correct_by_peer_sockets(&mut endings, &snapshot, self.mode, &connections)?;
        }
        if facts.has_sockets() && facts.support.has(Feature::Socket) {
            for ending in finish_unsent(&mut endings, &peer_sockets, &connections) {
                self.closed.count(fault, &ending, CloseResult::Ended);
            }
        }
        for (ending, result) in tcp_kill::end(&place.ns, &endings, &connections, &self.hops, CLOSE_TIMEOUT)? {
            self.closed.count(fault, &ending, result);
            if result == CloseResult::Ended {
                self.ended.insert((ending.peer, ending.client));
            }
        }
        Ok(true)
    }

    /// A process still receives on the connections that it has opened. If data arrives just before the reset of its end,
    /// the reset has the wrong sequence number, and the client would never be refused. Returns whether that happened.
    fn repeat_missed_resets(&self, endings: &[Ending], connections: &[Socket]) -> Result<bool> {
        let mut missed: Vec<_> =
            endings.iter().filter(|one| self.ended.contains(&(one.peer, one.client))).copied().collect();
        if missed.is_empty() {
            return Ok(false);
        }
        let open = connections.iter().filter(|socket| socket.state == TcpState::Established);
        let open: HashSet<_> = open.map(Socket::ends).collect();
        missed.retain(|ending| open.contains(&peers_ends(ending)));

        let resets: Vec<_> = missed.into_iter().map(|ending| Ending { how: How::Forget, ..ending }).collect();
        tcp_kill::end(&self.plan.place.ns, &resets, connections, &self.hops, CLOSE_TIMEOUT)?;
        Ok(!resets.is_empty())
    }

    /// The inodes of the sockets of the peers' local processes. Finding the processes again takes milliseconds, so the
    /// first round does that only if [`finish_unsent`] needs a socket that is newer than the plan.
    fn peer_sockets(&self, snapshot: &Snapshot, is_first: bool) -> Result<HashSet<Inode>> {
        let FaultPlan { fault, facts, peer_sockets: planned, .. } = self.plan;
        let is_new_with_data = |socket: &Socket| {
            socket.unsent > 0 && !planned.contains(&socket.inode) && fault.is_between(socket.local, socket.remote)
        };
        if is_first && !snapshot.connections()?.any(is_new_with_data) {
            return Ok(planned.clone());
        }
        match &self.plan.moved_servers {
            // Their cgroups have all their descendants.
            Some(moved) => processes::current_sockets(
                snapshot,
                &fault.peers,
                &facts.here,
                &moved.with_forked(&self.plan.peer_pids)?,
            ),
            None => Ok(processes::find(snapshot, &fault.peers, &facts.here)?.sockets),
        }
    }

    fn remove_spared(&self, endings: &mut Vec<Ending>, connections: &[Socket]) -> Result<()> {
        if self.plan.facts.spares_proxy() {
            endings.retain(|ending| !is_redirected(ending));
        }
        if let Some(program) = &self.plan.program {
            let inodes = program.socket_inodes()?;
            let own = connections.iter().filter(|socket| inodes.contains(&socket.inode));
            let own: HashSet<_> = own.map(Socket::ends).collect();
            endings.retain(|ending| own.contains(&clients_ends(ending)));
        }
        Ok(())
    }

    fn remove_seen(&mut self, endings: &mut Vec<Ending>) {
        endings.retain(|ending| self.seen.insert((ending.peer, ending.client)));
        // Once a connection is closed, conntrack no longer maps the peer's socket to its client.
        self.seen.extend(endings.iter().filter(|ending| ending.translated.is_some()).map(peers_ends));
    }

    /// Only the ends of a connection with MPTCP or TCP-MD5 can close it.
    fn remove_keyed(&mut self, endings: &mut Vec<Ending>, connections: &[Socket]) {
        let keyed: HashSet<_> = connections.iter().filter(|socket| socket.keyed).map(Socket::ends).collect();
        let is_keyed =
            |ending: &mut Ending| keyed.contains(&peers_ends(ending)) || keyed.contains(&clients_ends(ending));
        self.closed.keyed += endings.extract_if(.., is_keyed).count();
    }
}

/// Whether `REDIRECT` has sent the connection to a local proxy, which would survive the peer.
fn is_redirected(ending: &Ending) -> bool {
    let is_proxy = LOOPBACK.contains(&ending.peer.ip());
    is_proxy && ending.translated.is_some_and(|(dialled, _)| dialled != ending.peer)
}

/// Shuts down the peer's own sockets that have unsent data, so that its kernel sends the data and then FIN. Removes
/// their connections from `endings`, and returns them.
fn finish_unsent(endings: &mut Vec<Ending>, peer_sockets: &HashSet<Inode>, connections: &[Socket]) -> Vec<Ending> {
    // Data segments with the tag of forged packets bypass NAT, and these sockets would send theirs with that tag.
    let plain = endings.iter().filter(|ending| ending.how == How::Fin && ending.translated.is_none());
    let plain: HashSet<_> = plain.map(peers_ends).collect();

    let mut unsent = HashMap::new();
    for socket in connections {
        if socket.unsent > 0 && peer_sockets.contains(&socket.inode) && plain.contains(&socket.ends()) {
            unsent.insert(socket.inode, socket.ends());
        }
    }

    let finished = tcp_kill::finish(&unsent.keys().copied().collect());
    let finished: HashSet<_> = finished.iter().map(|inode| unsent[inode]).collect();
    endings.extract_if(.., |ending| finished.contains(&(ending.peer, ending.client))).collect()
}
