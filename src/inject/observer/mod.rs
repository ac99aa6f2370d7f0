//! Observes what a client's sockets do, without changing their traffic.
//!
//! The kernel's list of sockets shows the state of each open connection. `counters` adds the connections that are too
//! short to be listed, and `processes` knows whose sockets count.

mod bystanders;
mod counters;
mod departures;
mod namespace;
mod orphans;
mod peers;
mod processes;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use anyhow::Result;
use serde::{Deserialize, Serialize};

use self::bystanders::Bystanders;
use self::counters::Counters;
use self::namespace::Namespace;
pub(crate) use self::orphans::CLIENT_MARKER;
use self::peers::Peers;
use self::processes::Processes;
use super::netns::processes::listening_at;
use crate::fault::{Contact, Fault, ProgramScope, Proto};
use crate::id::ProcessId;
use crate::linux::netlink::sockets::{Protocol, Socket};
use crate::linux::netns::NetNs;
use crate::linux::process::Stat;
use crate::linux::process::table::ProcessTable;
use crate::linux::snapshot::Snapshot;

/// A name lookup says nothing about a client's work.
const DNS_PORT: u16 = 53;
/// Each namespace slows every sample, and a sandbox can create one for each of its processes.
const MAX_ENTERED_NAMESPACES: usize = 4;

/// What the client has done since the previous sample.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Sample {
    /// Leaves out name lookups, and the traffic between the client's own processes.
    pub(crate) exchanges: Vec<Exchange>,
    /// The TCP connections with the peers that the client has not closed.
    pub(crate) connections: Vec<PeerConnection>,
    /// The other endpoints to which the client has an established connection.
    pub(crate) other_servers: BTreeSet<SocketAddr>,
    /// Why the exchanges lack short connections and UDP, if they do.
    pub(crate) blind_spot: Option<String>,
    /// Whether it may lack a new process that has moved to another cgroup. Only some samples search for those.
    pub(crate) has_skipped_search: bool,
    /// The name of a process of the client that the fault's scope no longer includes.
    pub(crate) outside_scope: Option<String>,
    /// The lowest TCP port on which the client listens.
    pub(crate) listening_port: Option<u16>,
    /// Whether all processes of a namespace count as the client.
    pub(crate) has_whole_namespace: bool,
    /// The IDs and names of other programs that have used or lost a connection with the peers. They are known only
    /// after [`ClientObserver::follow`] has found nothing more.
    pub(crate) bystanders: Vec<(ProcessId, String)>,
}

/// Traffic with one endpoint.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Exchange {
    pub(crate) contact: Contact,
    pub(crate) is_peer: bool,
    pub(crate) flow: Flow,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Flow {
    /// The client has sent data, or has opened or closed a connection.
    Sent,
    /// The endpoint has accepted a connection or acknowledged data, or the client has sent a datagram.
    Delivered,
    /// The client has received data.
    Received,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct PeerConnection {
    /// Its ID and name. `None` if the whole namespace is observed.
    pub(crate) process: Option<(ProcessId, String)>,
    pub(crate) tcp: Socket,
}

pub(crate) struct ClientObserver {
    peers: Peers,
    processes: Processes,
    /// The first is the one in which the client starts.
    namespaces: Vec<Namespace>,
    /// The TCP endpoints other than the peers that the client has contacted.
    contacted: BTreeSet<SocketAddr>,
    /// Endpoints that forward to an observed namespace, such as published ports.
    forwarded: BTreeSet<SocketAddr>,
    bystanders: Bystanders,
    blind_spot: Option<String>,
}

impl ClientObserver {
    /// Observes the processes that will be [added](Self::add) to the scope `commands`, and the program of the faults'
    /// own scope. The first of the labelled `namespaces` is the one in which the client starts.
    pub(crate) fn start(commands: &ProgramScope, faults: &[Fault], namespaces: Vec<(String, NetNs)>) -> Result<Self> {
        let scope = faults.first().and_then(|fault| fault.scope.as_ref());
        let mut observer = Self {
            peers: Peers::of(faults),
            processes: Processes::new(commands, scope.map(|scope| &scope.program))?,
            namespaces: namespaces.into_iter().map(|(label, ns)| Namespace::new(Some(label), ns)).collect(),
            contacted: BTreeSet::new(),
            forwarded: BTreeSet::new(),
            bystanders: Bystanders::default(),
            blind_spot: None,
        };
        observer.replace_counters();
        Ok(observer)
    }

    pub(crate) fn notes(&self) -> Vec<String> {
        self.processes.notes()
    }

    /// Adds a process of the client before it executes its program. `marker` is its value of [`CLIENT_MARKER`], which
    /// must be the same in each call.
    pub(crate) fn add(&mut self, pid: ProcessId, marker: &str) -> Result<()> {
        self.processes.add(pid, marker)
    }

    /// Extends the client by what may carry its traffic to the peers: first the other namespaces, then the local
    /// processes behind the endpoints that it has contacted and behind `endpoints`. Returns their names.
    pub(crate) fn follow(&mut self, endpoints: &[SocketAddr]) -> Result<Vec<String>> {
        self.contacted.extend(endpoints);
        let mut names = Vec::new();
        for namespace in self.namespaces.iter_mut().skip(1).filter(|one| !one.is_whole && !self.contacted.is_empty()) {
            let Some(label) = &namespace.label else { continue };
            // The peer's own namespace has its health checks and cluster traffic.
            let addresses = Snapshot::of(&namespace.ns).ips()?;
            if !addresses.into_iter().any(|ip| !ip.is_loopback() && self.peers.has_address(ip)) {
                namespace.is_whole = true;
                names.push(format!("all processes in {label}"));
            }
        }
        if names.is_empty() {
            for Namespace { ns, .. } in self.namespaces.iter().filter(|one| !one.is_whole) {
                let snapshot = Snapshot::of(ns);
                let of_peers = listening_at(&snapshot, &[Protocol::Tcp], |endpoint| self.peers.contains(endpoint))?;
                for endpoint in &self.contacted {
                    let mut pids = listening_at(&snapshot, &[Protocol::Tcp], |served| served == *endpoint)?;
                    pids.retain(|pid| !of_peers.contains(pid));
                    names.extend(self.processes.follow(&pids));
                }
            }
        } else {
            self.forwarded.clone_from(&self.contacted);
        }
        if !names.is_empty() {
            self.replace_counters();
        } else if let Some(target) = self.namespaces.iter().rfind(|one| one.label.is_some()) {
            self.bystanders = Bystanders::find(&Snapshot::of(&target.ns), &self.peers, &self.processes.sockets())?;
        }
        Ok(names)
    }

    /// Observes `ns` instead of the namespace that counts as the client, whose container has restarted.
    pub(crate) fn replace_namespace(&mut self, ns: NetNs) {
        if let Some(namespace) = self.namespaces.iter_mut().find(|one| one.is_whole) {
            namespace.ns = ns;
            self.replace_counters();
        }
    }

    /// Undoes every [`follow`](Self::follow).
    pub(crate) fn unfollow(&mut self) {
        for namespace in &mut self.namespaces {
            namespace.is_whole = false;
        }
        self.forwarded.clear();
        self.processes.unfollow();
        self.replace_counters();
    }

    /// Whether the peers' ports are closed, as seen from every observed namespace.
    pub(crate) fn is_peer_absent(&self) -> Result<bool> {
        for namespace in &self.namespaces {
            if !namespace.ns.run(|| self.peers.refuse_everything())? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// All processes that count as the client.
    pub(crate) fn processes(&self) -> Result<BTreeSet<ProcessId>> {
        let mut pids: BTreeSet<_> = self.processes.pids().collect();
        for namespace in self.namespaces.iter().filter(|one| one.is_whole) {
            pids.extend(ProcessTable::default().in_netns(namespace.ns.id()?));
        }
        Ok(pids)
    }

    fn replace_counters(&mut self) {
        let cgroups = self.processes.cgroups();
        self.blind_spot = self.processes.blind_spot();
        for Namespace { ns, is_whole, counters, .. } in &mut self.namespaces {
            if !*is_whole && cgroups.is_empty() {
                *counters = None;
                continue;
            }
            let created = if *is_whole { Counters::add(ns, None) } else { Counters::add(ns, Some(&cgroups)) };
            *counters = match created {
                Ok(created) => Some(created),
                Err(error) => {
                    self.blind_spot = Some(format!("cannot count packets: {error:#}"));
                    None
                }
            };
        }
    }

    /// Also observes the namespaces to which the commands have moved, as with `ip netns exec`.
    fn add_entered_namespaces(&mut self) {
        for pid in self.processes.of_commands() {
            if self.namespaces.iter().filter(|one| one.label.is_none()).count() >= MAX_ENTERED_NAMESPACES {
                return;
            }
            // The process may have exited.
            let Ok(id) = NetNs::id_at(&NetNs::path_of_pid(pid)) else { continue };
            if !self.namespaces.iter().any(|one| one.ns.id().is_ok_and(|known| known == id))
                && let Ok(ns) = NetNs::of_pid(pid)
            {
                self.namespaces.push(Namespace::new(None, ns));
                self.replace_counters();
            }
        }
    }

    pub(crate) fn sample(&mut self) -> Result<Sample> {
        self.processes.track_departures();
        self.add_entered_namespaces();

        // A socket is listed first, so that its owner cannot open it after the descriptors have been read.
        let listed = self
            .namespaces
            .iter()
            .map(|namespace| Ok(Snapshot::of(&namespace.ns).writable_tcp()?.copied().collect::<Vec<_>>()));
        let listed = listed.collect::<Result<Vec<_>>>()?;
        let owners = self.processes.sockets();
        let mut flows = BTreeSet::new();
        let mut connections = Vec::new();
        let mut own_endpoints = self.forwarded.clone();
        let mut listening_ports = BTreeSet::new();
        let bystanders = self.bystanders.update(listed.iter().flatten());
        for (namespace, listed) in self.namespaces.iter_mut().zip(listed) {
            let served = namespace.served(&owners)?;
            listening_ports.extend(served.iter().map(SocketAddr::port));
            let is_outgoing = |tcp: &Socket| !served.contains(&tcp.local);
            flows.extend(namespace.update(listed.into_iter().filter(is_outgoing), &owners)?);
            connections.extend(namespace.connections.values().filter(|tcp| self.peers.contains(tcp.remote)));
            own_endpoints.extend(served);
        }
        let exchange = |(contact, flow): (Contact, Flow)| Exchange {
            contact,
            is_peer: self.peers.contains(contact.endpoint),
            flow,
        };
        let mut exchanges: Vec<_> = flows.into_iter().map(exchange).collect();
        exchanges.retain(|Exchange { contact: Contact { endpoint, .. }, is_peer, .. }| {
            *is_peer || (endpoint.port() != DNS_PORT && !own_endpoints.contains(endpoint))
        });
        let others = exchanges.iter().filter(|exchange| !exchange.is_peer && exchange.contact.proto == Proto::Tcp);
        self.contacted.extend(others.map(|exchange| exchange.contact.endpoint));

        let all = self.namespaces.iter().flat_map(|namespace| namespace.connections.values());
        let mut other_servers: BTreeSet<_> = all.filter(|tcp| tcp.is_established()).map(|tcp| tcp.remote).collect();
        other_servers.retain(|server| !self.peers.contains(*server) && !own_endpoints.contains(server));

        let mut names = BTreeMap::new();
        let mut process =
            |pid: &ProcessId| names.entry(*pid).or_insert_with(|| Some((*pid, Stat::of(*pid)?.name))).clone();
        let with_process = |tcp: Socket| PeerConnection { process: owners.get(&tcp.inode).and_then(&mut process), tcp };
        let connections = connections.into_iter().map(with_process).collect();
        Ok(Sample {
            exchanges,
            other_servers,
            blind_spot: self.blind_spot.clone().or_else(|| self.processes.first_departure()),
            has_skipped_search: self.processes.has_skipped_search(),
            outside_scope: self.processes.outside_scope(),
            listening_port: listening_ports.first().copied(),
            has_whole_namespace: self.namespaces.iter().any(|one| one.is_whole),
            bystanders,
            connections,
        })
    }
}
