//! Samples the listening sockets of the peers while `hush` is active. The kernel reports no event for a new listener, so a
//! thread has to poll.
//!
//! A server is visible in the target, in a namespace that a veth links to it, and in any other namespace of this
//! machine to which the target had a TCP connection at the start.

use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::Result;

use super::judge::{AtStart, ListenerHistory, Listeners};
use crate::fault::{Fault, is_single};
use crate::linux::namespaces::WeakNetNs;
use crate::linux::netlink::sockets::{Protocol, Served, Socket};
use crate::linux::netns::NetNs;
use crate::linux::snapshot::{Snapshot, WantedPeer};
use crate::linux::thread::{self, lock};

const INTERVAL: Duration = Duration::from_millis(20);
/// A pause is at least this many times as long as the fastest sample, which bounds the thread's CPU usage. A slower sample
/// has probably waited for the CPU, and a long pause would hide whether a refusal came before or after the server's stop.
const PAUSE_FACTOR: u32 = 10;

/// Dropping it ends the thread.
pub(super) struct ServerWatch {
    sampler: Arc<Sampler>,
    _stop: Sender<()>,
}

struct Sampler {
    fault: Fault,
    target: NetNs,
    /// The other namespaces of this machine that have a peer. A test may delete one together with its server.
    others: Vec<WeakNetNs>,
    history: Mutex<ListenerHistory>,
}

impl ServerWatch {
    pub(super) fn start(fault: &Fault, target: &Snapshot, start: &AtStart) -> Result<Self> {
        let others = namespaces_of_servers(fault, target, start)?;
        let target = target.ns()?.try_clone()?;
        let sampler = Arc::new(Sampler { fault: fault.clone(), target, others, history: Mutex::default() });
        let began = Instant::now();
        sampler.sample()?;
        let mut fastest = began.elapsed();

        let (stop, stopped) = channel();
        let shared = Arc::clone(&sampler);
        thread::start(move || {
            let mut pause = INTERVAL;
            while stopped.recv_timeout(pause) == Err(RecvTimeoutError::Timeout) {
                let began = Instant::now();
                if let Err(error) = shared.sample() {
                    log::debug!("cannot list the listening sockets: {error:#}");
                }
                fastest = fastest.min(began.elapsed());
                pause = INTERVAL.max(fastest * PAUSE_FACTOR);
            }
        })?;
        Ok(Self { sampler, _stop: stop })
    }

    /// The history up to now.
    pub(super) fn history(&self) -> Result<ListenerHistory> {
        self.sampler.sample()?;
        Ok(lock(&self.sampler.history).clone())
    }

    /// The TCP connections in the namespaces of the servers.
    pub(super) fn connections(&self) -> Result<Vec<Socket>> {
        let mut sockets = Vec::new();
        for ns in self.sampler.namespaces()? {
            sockets.extend(Snapshot::of(&ns).tcp_sockets()?);
        }
        Ok(sockets)
    }
}

impl Sampler {
    fn namespaces(&self) -> Result<Vec<NetNs>> {
        let mut namespaces = vec![self.target.try_clone()?];
        namespaces.extend(self.others.iter().filter_map(WeakNetNs::open));
        Ok(namespaces)
    }

    fn sample(&self) -> Result<()> {
        // The lock keeps the samples in order.
        let mut history = lock(&self.history);
        let time = Instant::now();
        let peers = &self.fault.peers;
        let has_peers_port = |listener: &Served| peers.iter().any(|peer| peer.includes_port(listener.at.port()));

        let mut listeners = Listeners::default();
        for ns in self.namespaces()? {
            let snapshot = Snapshot::of(&ns);
            let endpoints = snapshot.endpoints(&Protocol::ALL, has_peers_port)?;
            listeners.add(&self.fault, &endpoints, &snapshot.ips()?);
        }
        history.push(time, listeners);
        Ok(())
    }
}

/// The clients' connections identify the namespaces of the peers.
fn namespaces_of_servers(fault: &Fault, target: &Snapshot, start: &AtStart) -> Result<Vec<WeakNetNs>> {
    let mut wanted = Vec::new();
    for peer in fault.peers.iter().filter(|peer| peer.is_named() && is_single(&peer.net)) {
        let address = peer.net.addr();
        if !start.is_local(address) {
            let flows = start.clients.keys().filter(|flow| flow.destination.ip() == address);
            wanted.push(WantedPeer::new(peer.net, flows.map(|flow| (flow.destination, flow.source))));
        }
    }

    target.locate(wanted)?.map(|located| WeakNetNs::of(located.snapshot.ns()?)).collect()
}
