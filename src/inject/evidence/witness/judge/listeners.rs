//! The listening sockets of the peers during `hush`. A server is stopped while one of its addresses has no listener.
//!
//! Packets do not show that. The host of a running server also sends FINs, resets connections that the server has
//! forgotten, and refuses clients at addresses that the server has not bound.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, Instant};

use crate::fault::{Fault, ResolvedPeer, is_single};
use crate::id::Inode;
use crate::linux::netlink::sockets::Served;

/// The time of a recorded packet is exact only to a tick of the kernel's clock.
const TICK: Duration = Duration::from_millis(10);

/// The TCP and UDP sockets at one time, by each address of their server.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Listeners(BTreeMap<SocketAddr, BTreeSet<Inode>>);

/// Samples of the [`Listeners`], in order.
#[derive(Debug, Clone, Default)]
pub(crate) struct ListenerHistory(Vec<Period>);

/// Consecutive samples that were equal.
#[derive(Debug, Clone)]
struct Period {
    first: Instant,
    last: Instant,
    listeners: Listeners,
}

/// The state of a server at the time of a packet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ServerState {
    /// It has kept running since.
    Running,
    /// It was running, and has stopped since.
    StoppedLater,
    /// It was stopped, or has stopped or started between the samples around the packet.
    Stopped,
    /// No sample has a socket of it: it is on another machine, or was never running.
    Unseen,
}

impl Listeners {
    /// Adds those `endpoints` of a namespace that the fault names. `own_addresses` are the namespace's.
    pub(crate) fn add(&mut self, fault: &Fault, endpoints: &[Served], own_addresses: &[IpAddr]) {
        for served in endpoints {
            let port = served.at.port();
            for peer in fault.peers.iter().filter(|peer| peer.names(served.at.ip(), port)) {
                let mut addresses = addresses_of_same_name(peer, fault);
                addresses.retain(|address| own_addresses.contains(address));
                addresses.push(served.at.ip());
                for address in addresses {
                    self.0.entry(SocketAddr::new(address, port)).or_default().insert(served.inode);
                }
            }
        }
    }

    /// Whether each of the `addresses` has a listener, and `later` still has all of them.
    fn are_kept_in(&self, later: &Self, addresses: &BTreeSet<SocketAddr>) -> bool {
        addresses.iter().all(|address| match (self.0.get(address), later.0.get(address)) {
            (Some(before), Some(after)) => before.is_subset(after),
            _ => false,
        })
    }
}

impl ListenerHistory {
    pub(crate) fn push(&mut self, time: Instant, listeners: Listeners) {
        match self.0.last_mut() {
            Some(period) if period.listeners == listeners => period.last = time,
            _ => self.0.push(Period { first: time, last: time, listeners }),
        }
    }

    /// The state of the server whose host sent a packet from `source` at this time.
    pub(super) fn state_at(&self, source: SocketAddr, time: Instant, fault: &Fault) -> ServerState {
        let addresses = self.addresses_behind(source, fault);
        if addresses.is_empty() {
            return ServerState::Unseen;
        }

        let periods = self.periods_from(time);
        let mut was_running_afterwards = false;
        for period in periods {
            if !periods[0].listeners.are_kept_in(&period.listeners, &addresses) {
                return if was_running_afterwards { ServerState::StoppedLater } else { ServerState::Stopped };
            }
            was_running_afterwards = period.last >= time + TICK;
        }
        ServerState::Running
    }

    /// The period of the last sample before `time`, and all later ones.
    fn periods_from(&self, time: Instant) -> &[Period] {
        let index = self.0.iter().rposition(|period| period.first + TICK <= time).unwrap_or(0);
        &self.0[index..]
    }

    /// The addresses at which the server has ever listened. A related port or an outgoing connection does not identify
    /// one server. Neither does an ICMP error, whose recorded port is its type and code.
    fn addresses_behind(&self, source: SocketAddr, fault: &Fault) -> BTreeSet<SocketAddr> {
        let mut addresses: BTreeSet<_> = self.0.iter().flat_map(|period| period.listeners.0.keys()).copied().collect();
        let is_at_source = |peer: &&ResolvedPeer| peer.is_named() && peer.net.contains(&source.ip());
        let named: Vec<_> = fault.peers.iter().filter(is_at_source).collect();
        if named.iter().any(|peer| peer.names(source.ip(), source.port())) {
            addresses.retain(|address| *address == source);
        } else if !named.is_empty() {
            addresses.retain(|address| address.ip() == source.ip());
        }
        addresses
    }
}

/// The addresses that the peer's name resolved to. A server at `localhost` may bind only 127.0.0.1 or only `::1`.
fn addresses_of_same_name(peer: &ResolvedPeer, fault: &Fault) -> Vec<IpAddr> {
    if !peer.is_named() || peer.label.is_none() {
        return Vec::new();
    }
    let namesakes = fault.peers.iter().filter(|other| other.label == peer.label && is_single(&other.net));
    namesakes.map(|other| other.net.addr()).collect()
}
