//! Closes the connections that are open when a process appears to die.
//!
//! The rules are committed first, so that no data changes the state of a socket between its inspection and its close.

mod endings;
mod report;

use std::collections::{BTreeSet, HashMap, HashSet};
use std::time::Duration;

use anyhow::Result;

use self::endings::{Death, clients_ends, peers_ends};
pub(crate) use self::report::Closed;
use crate::fault::{Connections, Fault, Feature, Kind, NetnsFacts, OpenConnections, Proto, is_single};
use crate::inject::fault_plan::FaultPlan;
use crate::inject::netns::localhost::LOOPBACK;
use crate::inject::netns::processes;
use crate::inject::read::active::ActiveFault;
use crate::linux::net::tcp_kill::{self, CloseResult, Ending, How};
use crate::linux::net::veth::{Hops, Links};
use crate::linux::netlink::sockets::{self, Connection, Ends};
use crate::linux::snapshot::{Snapshot, WantedPeer};
use crate::nft::FORGED_MARK;

/// A kernel replies to a sequence number probe at once, so this only has to cover the round trip on a slow path.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);
/// A connection that is accepted during one round is closed in the next.
const MAX_ROUNDS: usize = 4;

/// Closes the open connections as the fault's kind requires. Most kinds close none.
pub(crate) fn close(plan: &FaultPlan, replaced: &[ActiveFault]) -> Result<Closed> {
    let Some(death) = death_of(&plan.fault, replaced) else { return Ok(Closed::default()) };
    let mut closer =
        Closer { plan, death, seen: HashSet::new(), hops: Hops::new(), has_unlisted: false, closed: Closed::default() };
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

/// `None` if the fault leaves open connections alone.
fn death_of(fault: &Fault, replaced: &[ActiveFault]) -> Option<Death> {
    let forced = match fault.kind {
        Kind::DeadProcess(OpenConnections::Fin) => None,
        Kind::DeadProcess(OpenConnections::Reset) => Some(How::Reset),
        Kind::Rebooted => Some(How::Forget),
        Kind::DeadProcess(OpenConnections::Keep)
        | Kind::DeadHost
        | Kind::Hush
        | Kind::HungProcess(_)
        | Kind::Unreachable(_)
        | Kind::Lossy(_)
        | Kind::Slow(_) => return None,
    };
    if fault.connections == Connections::New || fault.proto == Proto::Udp || !fault.direction.from() {
        return None;
    }
    let was_hung = replaced.iter().any(|old| matches!(old.kind(), Some(Kind::HungProcess(_))));
    Some(Death { forced, was_hung })
}

/// The state between rounds.
struct Closer<'a> {
    plan: &'a FaultPlan,
    death: Death,
    /// The peer's end and the client's end of each connection that an earlier round has handled.
    seen: HashSet<Ends>,
    hops: Hops,
    /// Whether neither the peers' namespaces nor conntrack list all forwarded connections.
    has_unlisted: bool,
    closed: Closed,
}

impl Closer<'_> {
    /// Closes the connections that no earlier round has seen. Returns whether there were any.
    fn run_round(&mut self, is_first: bool) -> Result<bool> {
        let FaultPlan { place, fault, facts, .. } = self.plan;
        let snapshot = Snapshot::of(&place.ns);

        let mut connections = snapshot.connections()?.to_vec();
        let peer_sockets = self.peer_sockets(&snapshot, is_first)?;
        connections.extend(self.forwarded_connections(&snapshot, is_first)?);

        let mut endings = endings::select(&snapshot, fault, self.death, &peer_sockets, &connections)?;
        self.remove_spared(&mut endings, &connections);
        self.remove_seen(&mut endings);
        self.remove_keyed(&mut endings, &connections);
        if endings.is_empty() {
            return Ok(false);
        }

        if self.death.forced.is_none() {
            self.closed.guessed += endings::correct_by_peer_sockets(&mut endings, &snapshot, self.death, &connections)?;
        }
        if facts.has_sockets() && facts.support.has(Feature::Socket) {
            for ending in finish_unsent(&mut endings, &peer_sockets, &connections) {
                self.closed.count(fault, &ending, CloseResult::Ended);
            }
        }
        for (ending, result) in
            tcp_kill::end(&place.ns, &endings, &connections, &self.hops, FORGED_MARK, CLOSE_TIMEOUT)?
        {
            self.closed.count(fault, &ending, result);
        }
        Ok(true)
    }

    /// The inodes of the sockets of the peers' local processes. Finding the processes again takes milliseconds, so the
    /// first round does that only if [`finish_unsent`] needs a socket that is newer than the plan.
    fn peer_sockets(&self, snapshot: &Snapshot, is_first: bool) -> Result<HashSet<u32>> {
        let FaultPlan { fault, facts, peer_sockets: planned, .. } = self.plan;
        let is_new_with_data = |socket: &Connection| {
            socket.unsent > 0 && !planned.contains(&socket.inode) && fault.is_between(socket.local, socket.remote)
        };
        if is_first && !snapshot.connections()?.iter().any(is_new_with_data) {
            return Ok(planned.clone());
        }
        Ok(processes::find(snapshot, &fault.peers, &facts.here)?.sockets)
    }

    /// The sockets in linked namespaces whose connections this one bridges or routes.
    fn forwarded_connections(&mut self, snapshot: &Snapshot, is_first: bool) -> Result<Vec<Connection>> {
        let FaultPlan { fault, facts, program, .. } = self.plan;
        if !facts.passes_traffic() || program.is_some() {
            return Ok(Vec::new());
        }
        let links = Links::find(snapshot, facts.forwards)?;
        let is_affected = |connection: &Connection| fault.is_about(connection.local, connection.remote);
        let mut connections = Vec::new();

        // The peers' own namespaces list all of their connections.
        let mut missing: BTreeSet<_> = fault.peers.iter().map(|peer| peer.net).collect();
        if let Some(links) = &links {
            for located in snapshot.locate(missing.iter().copied().map(WantedPeer::by_address).collect())? {
                connections.extend(links.passing(&located.snapshot, is_affected, &mut self.hops).unwrap_or_default());
                missing.retain(|net| !is_single(net) || !located.peers.contains(net));
            }
        }
        // After the first round, conntrack may be empty because all connections have been closed.
        if is_first {
            self.has_unlisted = !missing.is_empty() && !tracks_forwarded(snapshot, facts)?;
            self.closed.unlisted = self.has_unlisted && fault.kind != Kind::Rebooted;
        }

        // Querying the clients' namespaces takes milliseconds each, so it is the last resort.
        if let Some(links) = &links
            && self.has_unlisted
        {
            for client in snapshot.linked()? {
                connections.extend(links.passing(&client, is_affected, &mut self.hops).unwrap_or_default());
            }
        }
        Ok(connections)
    }

    fn remove_spared(&self, endings: &mut Vec<Ending>, connections: &[Connection]) {
        if self.plan.facts.spares_proxy() {
            endings.retain(|ending| !is_redirected(ending));
        }
        if let Some(program) = &self.plan.program {
            let inodes = program.socket_inodes();
            let own = connections.iter().filter(|socket| inodes.contains(&socket.inode));
            let own: HashSet<_> = own.map(Connection::ends).collect();
            endings.retain(|ending| own.contains(&clients_ends(ending)));
        }
    }

    fn remove_seen(&mut self, endings: &mut Vec<Ending>) {
        endings.retain(|ending| self.seen.insert((ending.peer, ending.client)));
        // Once a connection is closed, conntrack no longer maps the peer's socket to its client.
        self.seen.extend(endings.iter().filter(|ending| ending.translated.is_some()).map(peers_ends));
    }

    /// Only the ends of a connection with MPTCP or TCP-MD5 can close it.
    fn remove_keyed(&mut self, endings: &mut Vec<Ending>, connections: &[Connection]) {
        let keyed: HashSet<_> = connections.iter().filter(|socket| socket.keyed).map(Connection::ends).collect();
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

/// Whether conntrack tracks forwarded connections.
fn tracks_forwarded(snapshot: &Snapshot, facts: &NetnsFacts) -> Result<bool> {
    // Bridged packets are tracked only if they also pass the IP hooks.
    let is_bridge = facts.ports.len() > 1;
    if is_bridge && snapshot.sysctl("bridge/bridge-nf-call-iptables")?.as_deref() != Some("1") {
        return Ok(false);
    }
    Ok(!snapshot.tracked()?.is_empty())
}

/// Shuts down the peer's own sockets that have unsent data, so that its kernel sends the data and then FIN. Removes
/// their connections from `endings`, and returns them.
fn finish_unsent(endings: &mut Vec<Ending>, peer_sockets: &HashSet<u32>, connections: &[Connection]) -> Vec<Ending> {
    // Data segments with the mark of forged packets bypass NAT, and these sockets would send theirs with that mark.
    let plain = endings.iter().filter(|ending| ending.how == How::Fin && ending.translated.is_none());
    let plain: HashSet<_> = plain.map(peers_ends).collect();

    let mut unsent = HashMap::new();
    for socket in connections {
        if socket.unsent > 0 && peer_sockets.contains(&socket.inode) && plain.contains(&socket.ends()) {
            unsent.insert(socket.inode, socket.ends());
        }
    }

    let finished = sockets::finish(&unsent.keys().copied().collect(), FORGED_MARK);
    let finished: HashSet<_> = finished.iter().map(|inode| unsent[inode]).collect();
    endings.extract_if(.., |ending| finished.contains(&(ending.peer, ending.client))).collect()
}
