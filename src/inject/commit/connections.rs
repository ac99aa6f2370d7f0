//! Closes the connections that are open when a process appears to die.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use anyhow::Result;
use ipnet::IpNet;
use serde::{Deserialize, Serialize};

use crate::fault::{
    Connections, Fault, Feature, HEALTH_CHECK_PORTS, Kind, NetnsFacts, OpenConnections, Proto, is_single,
};
use crate::inject::fault_plan::FaultPlan;
use crate::inject::netns::families::LOOPBACK;
use crate::inject::netns::processes;
use crate::inject::netns::target::{NetnsTarget, everywhere};
use crate::inject::netns::transit::{linked, passes_traffic};
use crate::inject::read::active::ActiveFault;
use crate::inject::read::counters::Packets;
use crate::linux::net::tcp_kill;
use crate::linux::net::tcp_kill::{CloseResult, Ending, How};
use crate::linux::net::veth::{Hops, Links};
use crate::linux::netlink::conntrack;
use crate::linux::netlink::conntrack::TrackedConnection;
use crate::linux::netlink::route;
use crate::linux::netlink::sockets;
use crate::linux::netlink::sockets::{Connection, Ends};
use crate::linux::netns::NetNs;
use crate::linux::sysctl;
use crate::nft::FORGED_MARK;

/// A kernel replies to a sequence number probe at once, so this only has to cover the round trip on a slow path.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);
/// A connection that is accepted during one round is closed in the next.
const ROUNDS: usize = 3;

/// The result of closing the open connections.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Closed {
    /// The number of closed connections.
    pub(crate) ended: usize,
    /// How many of them belong to health checks and are excluded from the hits.
    #[serde(default)]
    health_checks: usize,
    challenged: usize,
    silent: usize,
    keyed: usize,
    guessed: usize,
    /// Whether there may be forwarded connections that could not be listed.
    unlisted: bool,
}

impl Closed {
    /// The FIN or RST that ended a connection is a hit, because the client received it. `rebooted` sends clients
    /// nothing.
    pub(crate) fn hits(&self, kind: Kind) -> Packets {
        Packets {
            to: 0,
            from: if kind == Kind::Rebooted { 0 } else { self.ended.saturating_sub(self.health_checks) as u64 },
        }
    }

    fn count(&mut self, fault: &Fault, (peer, client): Ends) {
        let is_health_check = [peer, client].iter().any(|end| HEALTH_CHECK_PORTS.contains(&end.port()));
        self.ended += 1;
        self.health_checks += usize::from(is_health_check && fault.ignores_health_checks);
    }

    pub(crate) fn add(&mut self, more: &Self) {
        self.ended += more.ended;
        self.health_checks += more.health_checks;
        self.challenged += more.challenged;
        self.silent += more.silent;
        self.keyed += more.keyed;
        self.guessed += more.guessed;
        self.unlisted |= more.unlisted;
    }

    pub(crate) fn warnings(&self) -> Vec<String> {
        let Self { ended: _, health_checks: _, challenged, silent, keyed, guessed, unlisted } = self;
        let count = |number: usize| format!("{number} connection{}", if number == 1 { "" } else { "s" });
        let texts = [
            (
                *challenged,
                format!(
                    "the peer did not respond on {}; clients received an out-of-window segment before the close",
                    count(*challenged)
                ),
            ),
            (
                *guessed,
                format!(
                    "closed {} with FIN; a real crash sends RST if data is unread, which is visible only on \
                     the peer's host",
                    count(*guessed)
                ),
            ),
            (
                *silent,
                format!("could not close {} (no response); the next packet will trigger the close", count(*silent)),
            ),
            (
                *keyed,
                format!("cannot close {} using MPTCP or TCP-MD5: only the endpoints have the keys", count(*keyed)),
            ),
            (
                usize::from(*unlisted),
                "cannot list forwarded connections; each stays open until its client next sends data".into(),
            ),
        ];
        texts.into_iter().filter(|(count, _)| *count > 0).map(|(_, text)| text).collect()
    }
}

impl fmt::Display for Closed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.ended {
            0 => Ok(()),
            1 => f.write_str(", 1 open connection closed"),
            ended => write!(f, ", {ended} open connections closed"),
        }
    }
}

/// Closes the open connections as the fault's kind requires. Most kinds close none.
pub(crate) fn close(
    FaultPlan { place, fault, facts, theirs, program, .. }: &FaultPlan,
    replaced: &[ActiveFault],
) -> Result<Closed> {
    let (ns, has_sockets) = (&place.ns, facts.has_sockets());
    let hung = replaced.iter().any(|before| matches!(before.kind(), Some(Kind::HungProcess(_))));
    let mut closed = Closed::default();
    let told = match fault.kind {
        Kind::DeadProcess(OpenConnections::Fin) => None,
        Kind::DeadProcess(OpenConnections::Reset) => Some(How::Reset),
        Kind::Rebooted => Some(How::Forget),
        Kind::DeadProcess(OpenConnections::Keep)
        | Kind::DeadHost
        | Kind::Hush
        | Kind::HungProcess(_)
        | Kind::Unreachable(_)
        | Kind::Lossy(_)
        | Kind::Slow(_) => {
            return Ok(closed);
        }
    };
    if fault.connections == Connections::New || fault.proto == Proto::Udp || !fault.direction.from() {
        return Ok(closed);
    }
    let mut known = HashSet::new();
    let passes = passes_traffic(facts) && program.is_none();
    let links = if passes { Links::find(ns, facts.forwards)? } else { None };
    let (peers, knows_all) = links.as_ref().map(|links| with_peers(links, fault)).transpose()?.unwrap_or_default();
    // The peers' own namespaces list all of their connections. Querying the clients' namespaces takes milliseconds
    // each, so it is the last resort.
    let is_listed = !passes || knows_all || tracks_passing(ns, facts)?;
    closed.unlisted = !is_listed && fault.kind != Kind::Rebooted;
    let mut hops = Hops::new();
    for round in 0..=ROUNDS {
        let mut connections = sockets::connections(ns)?;
        // Finding the processes again takes milliseconds. The first round does that only if `finish` needs a socket
        // that is newer than the plan.
        let is_new_with_data = |one: &Connection| {
            one.unsent > 0 && !theirs.contains(&one.inode) && fault.is_between(one.local, one.remote)
        };
        let theirs = if round > 0 || connections.iter().any(is_new_with_data) {
            &processes::find(ns, &fault.peers, &facts.here)?.sockets
        } else {
            theirs
        };
        if let Some(links) = &links {
            let is_meant = |connection: &Connection| fault.is_about(connection.local, connection.remote);
            let mut list = |other: &NetnsTarget| links.passing(&other.ns, is_meant, &mut hops).unwrap_or_default();
            connections.extend(peers.iter().flat_map(&mut list));
            if !is_listed {
                connections.extend(linked(links)?.flat_map(|client| list(&client)));
            }
        }
        let mut endings = open_now(ns, fault, (told, hung), theirs, &connections)?;
        endings.retain(|ending| !(facts.spares_proxy() && is_redirected(ending)));
        if let Some(program) = program {
            retain_own(&mut endings, &connections, &program.socket_inodes());
        }
        endings.retain(|ending| known.insert((ending.peer, ending.client)));
        // Once a connection is closed, conntrack no longer maps the peer's socket to its client.
        known.extend(endings.iter().filter_map(|one| Some((one.peer, one.translated?.1))));
        let keyed: HashSet<_> = connections.iter().filter(|one| one.keyed).map(|one| (one.local, one.remote)).collect();
        let is_keyed = |one: &mut Ending| {
            let (peer, client) = one.translated.unwrap_or((one.peer, one.client));
            keyed.contains(&(one.peer, client)) || keyed.contains(&(one.client, peer))
        };
        closed.keyed += endings.extract_if(.., is_keyed).count();
        if endings.is_empty() {
            if round == 0 {
                continue;
            }
            break;
        }
        if told.is_none() {
            closed.guessed += inspect_peer_sockets(&mut endings, &connections, hung)?;
        }
        if has_sockets && facts.support.has(Feature::Socket) {
            for ends in finish(&mut endings, theirs, &connections) {
                closed.count(fault, ends);
            }
        }
        for (ending, outcome) in tcp_kill::end(ns, &endings, &connections, &hops, FORGED_MARK, CLOSE_TIMEOUT)? {
            match outcome {
                CloseResult::Ended => closed.count(fault, (ending.peer, ending.client)),
                CloseResult::EndedByChallenge => {
                    closed.count(fault, (ending.peer, ending.client));
                    closed.challenged += 1;
                }
                CloseResult::NoAnswer => closed.silent += 1,
                CloseResult::AlreadyGone => {}
            }
        }
    }
    Ok(closed)
}

/// Keeps the connections whose client has one of these sockets.
fn retain_own(endings: &mut Vec<Ending>, connections: &[Connection], inodes: &HashSet<u32>) {
    let own = connections.iter().filter(|one| inodes.contains(&one.inode));
    let own: HashSet<_> = own.map(|one| (one.local, one.remote)).collect();
    endings.retain(|one| own.contains(&(one.client, one.translated.map_or(one.peer, |(dialled, _)| dialled))));
}

/// Whether `REDIRECT` has sent the connection to a local proxy, which would survive the peer.
fn is_redirected(ending: &Ending) -> bool {
    let is_proxy = LOOPBACK.contains(&ending.peer.ip());
    is_proxy && ending.translated.is_some_and(|(dialled, _)| dialled != ending.peer)
}

/// Chooses FIN or RST from the peers' own sockets, because only those show unread data. They may be in any namespace of
/// this host. Returns the number of sockets that were not found.
fn inspect_peer_sockets(endings: &mut [Ending], connections: &[Connection], hung: bool) -> Result<usize> {
    let here: HashSet<_> = connections.iter().map(|one| (one.local, one.remote)).collect();
    let ends = |one: &Ending| (one.peer, one.translated.map_or(one.client, |(_, known_client)| known_client));
    let mut asked: BTreeMap<IpAddr, Vec<_>> = BTreeMap::new();
    for ends in endings.iter().map(ends).filter(|ends| !here.contains(ends)) {
        asked.entry(ends.0.ip()).or_default().push(ends);
    }
    if asked.is_empty() {
        return Ok(0);
    }
    let found = find_peer_sockets(&asked)?;
    for ending in endings {
        ending.how = found.get(&ends(ending)).and_then(|socket| as_killed(socket, hung)).unwrap_or(ending.how);
    }
    let was_found = |all: &&Vec<Ends>| all.iter().any(|ends| found.contains_key(ends));
    Ok(asked.values().filter(|all| !was_found(all)).map(Vec::len).sum())
}

/// Looks up each peer's sockets in the namespace that has most of them. Separate networks reuse addresses, so an
/// unrelated namespace can have an identical connection.
fn find_peer_sockets(by_peer: &BTreeMap<IpAddr, Vec<Ends>>) -> Result<HashMap<Ends, Connection>> {
    let mut searches: Vec<(&[Ends], Vec<Connection>)> = by_peer.values().map(|all| (&all[..], Vec::new())).collect();
    let is_complete = |(wanted, best): &(&[Ends], Vec<Connection>)| best.len() == wanted.len();
    let mut targets = everywhere()?.filter_map(Result::ok);
    while !searches.iter().all(is_complete)
        && let Some(NetnsTarget { ns, .. }) = targets.next()
    {
        let look_up = |wanted| sockets::ends(&ns, wanted).unwrap_or_default();
        // Peers in a namespace that cannot be entered count as not found.
        let _ = ns.run(|| {
            for (wanted, best) in searches.iter_mut().filter(|search| !is_complete(search)) {
                // One lookup rules out most namespaces.
                let found = if look_up(&wanted[..1]).is_empty() { Vec::new() } else { look_up(wanted) };
                if found.len() > best.len() {
                    *best = found;
                }
            }
        });
    }
    Ok(searches.into_iter().flat_map(|(_, best)| best).map(|one| ((one.local, one.remote), one)).collect())
}

/// Shuts down the peer's own sockets that have unsent data, so that its kernel sends the data and then FIN. Removes
/// them from `endings`, and returns their ends.
fn finish(endings: &mut Vec<Ending>, theirs: &HashSet<u32>, connections: &[Connection]) -> HashSet<Ends> {
    // Data segments with the mark of forged packets bypass NAT, and these sockets would send theirs with that mark.
    let is_plain = |one: &&Ending| one.how == How::Fin && one.translated.is_none();
    let ends: HashSet<_> = endings.iter().filter(is_plain).map(|one| (one.peer, one.client)).collect();
    let has_unsent =
        |one: &&Connection| one.unsent > 0 && theirs.contains(&one.inode) && ends.contains(&(one.local, one.remote));
    let unsent: HashMap<_, _> = connections.iter().filter(has_unsent).map(|one| (one.inode, one)).collect();
    let finished = sockets::finish(&unsent.keys().copied().collect(), FORGED_MARK);
    let finished: HashSet<_> = finished.iter().map(|inode| (unsent[inode].local, unsent[inode].remote)).collect();
    endings.retain(|one| !finished.contains(&(one.peer, one.client)));
    finished
}

/// The linked namespaces that have a peer's address, and whether they cover all peers.
fn with_peers(links: &Links, fault: &Fault) -> Result<(Vec<NetnsTarget>, bool)> {
    let mut missing: Vec<_> = fault.peers.iter().map(|peer| peer.net).collect();
    let has_peer = |other: &NetnsTarget| {
        let all = route::addresses(&other.ns).unwrap_or_default();
        let has = |peer: &IpNet| all.iter().any(|(_, own)| peer.contains(&own.addr()));
        missing.retain(|peer| !is_single(peer) || !has(peer));
        fault.peers.iter().any(|peer| has(&peer.net))
    };
    let with_peers = linked(links)?.filter(has_peer).collect();
    Ok((with_peers, missing.is_empty()))
}

/// Whether conntrack tracks forwarded connections.
fn tracks_passing(ns: &NetNs, facts: &NetnsFacts) -> Result<bool> {
    // Bridged packets are tracked only if they also pass the IP hooks.
    let is_bridge = facts.ports.len() > 1;
    let tracks = !is_bridge || sysctl::get(ns, "bridge/bridge-nf-call-iptables")?.is_some_and(|value| value == "1");
    Ok(tracks && !conntrack::established(ns)?.is_empty())
}

/// How a connection ends when its process is killed. After `hung-process`, unacknowledged data is a dropped reply. A
/// process that really hung would not have read the request, so the connection is reset.
fn as_killed(connection: &Connection, hung: bool) -> Option<How> {
    match tcp_kill::as_killed(connection) {
        Some(How::Fin) if hung && connection.unsent > 0 => Some(How::Reset),
        how => how,
    }
}

/// Returns the peers' connections, each once: those in `connections`, and forwarded ones that conntrack tracks. They
/// end as `told` specifies, or else as those of a killed process.
fn open_now(
    ns: &NetNs,
    fault: &Fault,
    (told, hung): (Option<How>, bool),
    theirs: &HashSet<u32>,
    connections: &[Connection],
) -> Result<Vec<Ending>> {
    let mut endings: BTreeMap<(SocketAddr, SocketAddr), How> = BTreeMap::new();
    // Only the peer's own socket shows whether it has unread data.
    let elsewhere = told.unwrap_or(How::Fin);
    let as_killed = |connection| as_killed(connection, hung).map(|killed| told.unwrap_or(killed));
    for connection in connections {
        let Connection { local, remote, .. } = *connection;
        if fault.is_between(local, remote) {
            // The peer's own socket shows what its kernel would send, so it wins if both ends are local.
            endings.extend(as_killed(connection).map(|how| ((local, remote), how)));
        } else if fault.is_between(remote, local) && is_open(connection) {
            // Unacknowledged data from the client counts as unread by the peer.
            let how = if connection.unsent > 0 { How::Reset } else { How::Fin };
            endings.entry((remote, local)).or_insert(told.unwrap_or(how));
        }
    }
    let is_affected = |one: &Connection| fault.includes(one.remote) && !fault.excepts(one.local);
    for connection in connections.iter().filter(|one| theirs.contains(&one.inode) && is_affected(one)) {
        // A process may be connected to itself.
        let Connection { local, remote, .. } = *connection;
        if !endings.contains_key(&(local, remote)) && !endings.contains_key(&(remote, local)) {
            endings.extend(as_killed(connection).map(|how| ((local, remote), how)));
        }
    }
    let mut endings: BTreeMap<_, _> = endings.into_iter().map(|(ends, how)| (ends, (how, None))).collect();
    for Passing { peer, client, translated } in passing_through(ns)? {
        let (known_peer, known_client) = translated.unwrap_or((peer, client));
        if fault.is_between(peer, client) || fault.is_between(known_peer, client) {
            // Each end knows only the translated address of the other.
            let as_known = [(known_peer, client), (peer, known_client)].map(|ends| endings.remove(&ends));
            let how = as_known.into_iter().flatten().next().map_or(elsewhere, |(how, _)| how);
            endings.insert((peer, client), (how, translated));
        }
    }
    let ending = |((peer, client), (how, translated))| Ending { peer, client, how, translated };
    Ok(endings.into_iter().map(ending).collect())
}

/// A connection from conntrack, with the addresses as in [`Ending`].
struct Passing {
    peer: SocketAddr,
    client: SocketAddr,
    translated: Option<(SocketAddr, SocketAddr)>,
}

/// Returns each tracked connection twice, with either end as the peer. Omits this host's own connections unless they
/// are NATed, because their sockets give more detail.
fn passing_through(ns: &NetNs) -> Result<Vec<Passing>> {
    let tracked = conntrack::established(ns)?;
    if tracked.is_empty() {
        return Ok(Vec::new());
    }
    let own: HashSet<_> = route::addresses(ns)?.into_iter().map(|(_, net)| net.addr()).collect();
    let both = |TrackedConnection { from, to, server, client }: TrackedConnection| {
        let is_translated = (from, to) != (client, server);
        let is_own = [from, server].iter().any(|end| own.contains(&end.ip()));
        let of_server = Passing { peer: server, client: from, translated: is_translated.then_some((to, client)) };
        let of_opener = Passing { peer: from, client: server, translated: is_translated.then_some((client, to)) };
        (is_translated || !is_own).then_some([of_server, of_opener]).into_iter().flatten()
    };
    Ok(tracked.into_iter().flat_map(both).collect())
}

/// A client in CLOSE-WAIT has already received the peer's FIN.
fn is_open(connection: &Connection) -> bool {
    connection.state != sockets::TcpState::CloseWait
}
