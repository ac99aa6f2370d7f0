//! Finds data that a failed server has delivered at an address that the fault misses.
//!
//! A client that falls back to such an address is often done within milliseconds, so closed sockets count too. Watching
//! for them keeps the namespace alive.

use std::collections::{BTreeSet, HashMap};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::Result;

use crate::fault::{Connections, Fault, HEALTH_CHECK_PORTS, ResolvedPeer, has_endpoint};
use crate::inject::evidence::scope::contacts;
use crate::linux::netlink::nft::Nft;
use crate::linux::netlink::sockets::{DestroyedSockets, Socket};
use crate::linux::netns::NetNs;
use crate::linux::snapshot::Snapshot;

/// A kernel worker sends a closed socket's record, usually within microseconds.
const RECORD_DELAY: Duration = Duration::from_millis(5);
/// The resolution of a socket's times.
const TICK: Duration = Duration::from_millis(10);

/// The sockets of a fault's target, and of the peers behind it.
pub(super) struct BypassWatch {
    missed: Vec<ResolvedPeer>,
    started: Instant,
    /// The sockets at the start, by their cookies.
    earlier: HashMap<u64, Socket>,
    target: Watched,
    linked: Vec<Watched>,
}

impl BypassWatch {
    pub(super) fn start(missed: &[ResolvedPeer], target: &Snapshot, linked: &[Snapshot]) -> Result<Self> {
        let started = Instant::now();
        let mut earlier = HashMap::new();
        let target = Watched::start(target, missed, &mut earlier)?;
        // A peer's namespace may be disappearing.
        let linked = linked.iter().flat_map(|peer| Watched::start(peer, missed, &mut earlier)).collect();
        Ok(Self { missed: missed.to_vec(), started, earlier, target, linked })
    }

    /// Describes one bypass. A closed connection is examined only once.
    pub(super) fn find(&self, fault: &Fault) -> Result<Option<String>> {
        let mut servers = BTreeSet::new();
        for socket in self.sockets()? {
            servers.extend(self.delivering_server(fault, &socket));
        }

        // Other programs may use the server, and a closed socket has no owner.
        if fault.scope.is_some() && !servers.is_empty() {
            let contacted = contacts(&Nft::open(&self.target.ns)?, &fault.name)?;
            servers.retain(|server| contacted.iter().any(|contact| contact.endpoint == *server));
        }

        let Some(server) = servers.first() else { return Ok(None) };
        Ok(Some(format!(
            "the peer delivered data from its other address {server} despite the fault; add that address as a peer, or \
             to --except if it should stay reachable"
        )))
    }

    /// The open sockets come first, so that one which is closing is not overlooked.
    fn sockets(&self) -> Result<Vec<Socket>> {
        let mut own = self.target.open_sockets()?;
        let mut behind = Vec::new();
        for peer in &self.linked {
            behind.extend(peer.open_sockets().unwrap_or_default());
        }

        std::thread::sleep(RECORD_DELAY);
        own.extend(self.target.destroyed.take());
        behind.extend(self.linked.iter().flat_map(|peer| peer.destroyed.take()));

        // Traffic within a peer does not reach the rules.
        behind.retain(|socket| socket.local.ip() != socket.remote.ip());
        Ok([own, behind].concat())
    }

    /// The server's end, if this socket of a client or of the server shows a bypass.
    fn delivering_server(&self, fault: &Fault, socket: &Socket) -> Option<SocketAddr> {
        let earlier = self.earlier.get(&socket.cookie);
        let silences_older_connections = fault.connections == Connections::All && fault.direction.from();
        if earlier.is_some() && !silences_older_connections {
            return None;
        }
        // The kernel does not list an older connection that was reset.
        let idle = Duration::from_millis(socket.ms_since_received.into());
        if earlier.is_none() && idle > self.started.elapsed() + TICK {
            return None;
        }

        // The byte counts of a closed socket include its FINs.
        let has_received = socket.segments_received > earlier.map_or(0, |earlier| earlier.segments_received);
        if has_received && self.is_bypass(fault, socket.remote, socket.local) {
            return Some(socket.remote);
        }
        let has_delivered = socket.segments_sent > earlier.map_or(0, |earlier| earlier.segments_sent)
            && socket.acknowledged > earlier.map_or(0, |earlier| earlier.written);
        if !has_delivered || !self.is_bypass(fault, socket.local, socket.remote) {
            return None;
        }
        Some(socket.local)
    }

    fn is_bypass(&self, fault: &Fault, server: SocketAddr, client: SocketAddr) -> bool {
        // Traffic within a host crosses no router.
        let is_spared = server.ip() == client.ip() && fault.kind.properties().is_path_failure;
        // A verifying probe that gets through shows a real leak, so only health checks are left out.
        has_endpoint(&self.missed, server)
            && !is_spared
            && !fault.excepts(server)
            && fault.includes(client)
            && !HEALTH_CHECK_PORTS.contains(&client.port())
    }
}

struct Watched {
    ns: NetNs,
    destroyed: DestroyedSockets,
}

impl Watched {
    /// Adds the namespace's sockets to `earlier`.
    fn start(snapshot: &Snapshot, missed: &[ResolvedPeer], earlier: &mut HashMap<u64, Socket>) -> Result<Self> {
        earlier.extend(snapshot.tcp_sockets()?.iter().map(|socket| (socket.cookie, *socket)));
        let ns = snapshot.ns()?.try_clone()?;
        let destroyed = DestroyedSockets::subscribe_to_either_end(&ns, ports_of(missed).as_ref())?;
        Ok(Self { ns, destroyed })
    }

    fn open_sockets(&self) -> Result<Vec<Socket>> {
        Ok(Snapshot::of(&self.ns).tcp_sockets()?.to_vec())
    }
}

/// `None` stands for all ports.
fn ports_of(peers: &[ResolvedPeer]) -> Option<BTreeSet<u16>> {
    let mut all = BTreeSet::new();
    for peer in peers {
        let ports = peer.ports?;
        all.extend(ports.first..=ports.last);
    }
    Some(all)
}
