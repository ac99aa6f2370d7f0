//! Observes what a client's sockets do, without changing their traffic.
//!
//! The kernel's list of sockets shows the state of each open connection. `counters` adds the connections that are too
//! short to be listed, and `processes` knows whose sockets count.

mod counters;
mod departures;
mod peers;
mod processes;

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::net::SocketAddr;

use anyhow::Result;
use serde::{Deserialize, Serialize};

use self::counters::Counters;
use self::peers::Peers;
use self::processes::Processes;
use super::netns::processes::listening_at;
use crate::fault::{Contact, Fault, ProgramScope, Proto};
use crate::linux::netlink::sockets::{Protocol, TcpActivity};
use crate::linux::netns::NetNs;
use crate::linux::process::Stat;
use crate::linux::snapshot::Snapshot;

/// A name lookup says nothing about a client's work.
const DNS_PORT: u16 = 53;

/// What the client has done since the previous sample.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Sample {
    /// Leaves out name lookups, and the traffic between the client's own processes.
    pub(crate) exchanges: Vec<Exchange>,
    /// The TCP connections with the peers that the client has not closed.
    pub(crate) connections: Vec<PeerConnection>,
    /// Why the exchanges lack short connections and UDP, if they do.
    pub(crate) blind_spot: Option<String>,
    /// A process that is connected to a peer, but that a fault with the client's scope cannot affect.
    pub(crate) outside_scope: Option<String>,
    /// The lowest TCP port on which the client listens.
    pub(crate) listening_port: Option<u16>,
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
    pub(crate) process: Option<(u32, String)>,
    pub(crate) tcp: TcpActivity,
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
    blind_spot: Option<String>,
}

struct Namespace {
    label: String,
    ns: NetNs,
    /// Whether all of its sockets count as the client's.
    is_whole: bool,
    counters: Option<Counters>,
    /// The client's connections in the previous sample, by inode.
    connections: HashMap<u32, TcpActivity>,
}

impl ClientObserver {
    /// Observes the processes that will be [added](Self::add) to the scope `commands`, and the program of the faults'
    /// own scope. The first of the labelled `namespaces` is the one in which the client starts.
    pub(crate) fn start(commands: &ProgramScope, faults: &[Fault], namespaces: Vec<(String, NetNs)>) -> Result<Self> {
        let observe =
            |(label, ns)| Namespace { label, ns, is_whole: false, counters: None, connections: HashMap::new() };
        let scope = faults.first().and_then(|fault| fault.scope.as_ref());
        let mut observer = Self {
            peers: Peers::of(faults),
            processes: Processes::new(commands, scope.map(|scope| &scope.program))?,
            namespaces: namespaces.into_iter().map(observe).collect(),
            contacted: BTreeSet::new(),
            forwarded: BTreeSet::new(),
            blind_spot: None,
        };
        observer.replace_counters();
        Ok(observer)
    }

    pub(crate) fn notes(&self) -> Vec<String> {
        self.processes.notes()
    }

    /// Adds a process of the client before it executes its program.
    pub(crate) fn add(&mut self, pid: u32) -> Result<()> {
        self.processes.add(pid)
    }

    /// Extends the client by what may carry its traffic to the peers: first the other namespaces, then the local
    /// processes behind the endpoints that it has contacted and behind `endpoints`. Returns their names.
    pub(crate) fn follow(&mut self, endpoints: &[SocketAddr]) -> Result<Vec<String>> {
        self.contacted.extend(endpoints);
        let mut names = Vec::new();
        for namespace in self.namespaces.iter_mut().skip(1).filter(|one| !one.is_whole && !self.contacted.is_empty()) {
            // The peer's own namespace has its health checks and cluster traffic.
            let addresses = Snapshot::of(&namespace.ns).ips()?;
            if !addresses.into_iter().any(|ip| !ip.is_loopback() && self.peers.has_address(ip)) {
                namespace.is_whole = true;
                names.push(format!("all processes in {}", namespace.label));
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
        }
        Ok(names)
    }

    /// Undoes every [`follow`](Self::follow).
    pub(crate) fn unfollow(&mut self) {
        self.namespaces.iter_mut().for_each(|namespace| namespace.is_whole = false);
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

    fn replace_counters(&mut self) {
        let cgroups = self.processes.cgroups();
        self.blind_spot = self.processes.blind_spot();
        for Namespace { ns, is_whole, counters, .. } in &mut self.namespaces {
            let created =
                (*is_whole || !cgroups.is_empty()).then(|| Counters::add(ns, (!*is_whole).then_some(&cgroups)));
            *counters = created.transpose().unwrap_or_else(|error| {
                self.blind_spot = Some(format!("cannot count packets: {error:#}"));
                None
            });
        }
    }

    pub(crate) fn sample(&mut self) -> Result<Sample> {
        self.processes.track_departures();
        // A socket is listed first, so that its owner cannot open it after the descriptors have been read.
        let listed = self.namespaces.iter().map(|namespace| Ok(Snapshot::of(&namespace.ns).activity()?.to_vec()));
        let (listed, owners) = (listed.collect::<Result<Vec<_>>>()?, self.processes.sockets());
        let (mut flows, mut connections, mut own_endpoints) = (BTreeSet::new(), Vec::new(), self.forwarded.clone());
        let mut listening_ports = BTreeSet::new();
        for (namespace, listed) in self.namespaces.iter_mut().zip(listed) {
            let served = namespace.served(&owners)?;
            listening_ports.extend(served.iter().map(SocketAddr::port));
            let is_outgoing = |tcp: &TcpActivity| !served.contains(&tcp.local);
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

        let mut names = BTreeMap::new();
        let mut process = |pid: &u32| names.entry(*pid).or_insert_with(|| Some((*pid, Stat::of(*pid)?.name))).clone();
        let with_process =
            |tcp: TcpActivity| PeerConnection { process: owners.get(&tcp.inode).and_then(&mut process), tcp };
        let connections: Vec<_> = connections.into_iter().map(with_process).collect();
        Ok(Sample {
            exchanges,
            blind_spot: self.blind_spot.clone().or_else(|| self.processes.first_departure()),
            outside_scope: self.process_outside_scope(&connections),
            listening_port: listening_ports.first().copied(),
            connections,
        })
    }

    fn process_outside_scope(&self, connections: &[PeerConnection]) -> Option<String> {
        let mut processes = connections.iter().filter_map(|connection| connection.process.as_ref());
        let (pid, name) = processes.find(|(pid, _)| self.processes.has_left_scope(*pid))?;
        Some(format!("{name} (pid {pid})"))
    }
}

impl Namespace {
    /// The endpoints at which the client listens.
    fn served(&self, owners: &HashMap<u32, u32>) -> Result<HashSet<SocketAddr>> {
        let served = Snapshot::of(&self.ns)
            .endpoints(&[Protocol::Tcp], |listener| self.is_whole || owners.contains_key(&listener.inode))?;
        Ok(served.iter().map(|endpoint| endpoint.at).collect())
    }

    /// Replaces the connections of the previous sample, and returns the traffic since then.
    fn update(
        &mut self,
        listed: impl Iterator<Item = TcpActivity>,
        owners: &HashMap<u32, u32>,
    ) -> Result<Vec<(Contact, Flow)>> {
        let own = listed.filter(|tcp| self.is_whole || owners.contains_key(&tcp.inode));
        let mut previous = std::mem::replace(&mut self.connections, own.map(|tcp| (tcp.inode, tcp)).collect());
        let contact = |tcp: &TcpActivity| Contact { endpoint: tcp.remote, proto: Proto::Tcp };
        let (mut flows, mut closed) = (Vec::new(), BTreeSet::new());
        for (inode, now) in &self.connections {
            let before = previous.remove(inode);
            let (acknowledged, received) = before.map_or((0, 0), |before| (before.acknowledged, before.received));
            let changes = [
                (Flow::Sent, before.is_none_or(|before| now.written > before.written)),
                (Flow::Delivered, now.acknowledged > acknowledged),
                (Flow::Received, now.received > received),
            ];
            flows.extend(changes.into_iter().filter(|(_, has_grown)| *has_grown).map(|(flow, _)| (contact(now), flow)));
        }
        for (inode, before) in previous {
            // The kernel no longer lists a connection that was reset or has timed out, even if its socket is open.
            if owners.contains_key(&inode) {
                self.connections.insert(inode, TcpActivity { is_connecting: false, is_established: false, ..before });
            } else {
                closed.insert(contact(&before));
            }
        }
        flows.extend(closed.iter().map(|contact| (*contact, Flow::Sent)));
        flows.extend(
            self.counters.as_mut().map(|counters| counters.short_flows(&closed)).transpose()?.into_iter().flatten(),
        );
        Ok(flows)
    }
}
