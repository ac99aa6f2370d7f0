//! Planning step: finds out which peers are local, and how far away the others are.

use std::collections::HashSet;
use std::net::IpAddr;
use std::time::Duration;

use anyhow::Result;
use ipnet::IpNet;

use crate::fault::{ResolvedPeer, is_single};
use crate::linux::netlink::route::Way;
use crate::linux::snapshot::Snapshot;

/// With more peers than this, hop counts are not measured. Each count adds rules that every forged packet passes.
const MAX_PEERS: usize = 64;
/// How long a peer behind a router has to answer a ping.
const PING_TIMEOUT: Duration = Duration::from_millis(150);
/// The hop count of a routed peer that was not measured.
const GUESSED_HOPS: u8 = 1;

/// The routes from a namespace to the peers of a fault.
#[derive(Debug, Default)]
pub(super) struct Routes {
    /// The peers that are local addresses.
    pub(super) here: Vec<IpNet>,
    /// Whether any peer is behind a router.
    pub(super) has_routed_peer: bool,
    /// The number of routers on the way to each remote peer. On-link peers are listed only if the namespace forwards.
    pub(super) hops: Vec<(IpNet, u8)>,
    /// The peers whose hop count is unknown.
    pub(super) guessed: Vec<IpNet>,
}

/// A peer as the user named it, and the widest part of it that the fault affects.
struct Prefix {
    whole: IpNet,
    part: IpNet,
}

impl Routes {
    pub(super) fn look_up(snapshot: &Snapshot, peers: &[ResolvedPeer], forwards: bool) -> Result<Self> {
        let prefixes = distinct_prefixes(peers);
        let mut routes = Self::default();
        for Prefix { whole, part } in worth_looking_up(snapshot, &prefixes)? {
            match snapshot.route_to(first_host(*part))?.map(|route| route.way) {
                Some(Way::Here) => routes.here.push(*whole),
                Some(Way::OnLink) if forwards => routes.hops.push((*whole, 0)),
                Some(Way::Routed) => {
                    routes.has_routed_peer = true;
                    routes.hops.push((*whole, GUESSED_HOPS));
                    routes.guessed.push(*whole);
                }
                Some(Way::OnLink) | None => {}
            }
        }

        if prefixes.len() > MAX_PEERS {
            routes.hops.clear();
            routes.guessed = prefixes.iter().map(|prefix| prefix.whole).collect();
        }
        Ok(routes)
    }

    /// Replaces the guessed hop counts of single addresses that answer a ping.
    pub(super) fn measure_hops(&mut self, snapshot: &Snapshot) -> Result<()> {
        if self.guessed.len() > MAX_PEERS {
            return Ok(());
        }
        let hosts: Vec<_> = self.guessed.iter().filter(|net| is_single(net)).map(IpNet::addr).collect();
        let measured = snapshot.hop_counts(&hosts, PING_TIMEOUT)?;
        for (net, hops) in &mut self.hops {
            if let Some(count) = measured.get(&net.addr()) {
                *hops = *count;
            }
        }
        self.guessed.retain(|net| !measured.contains_key(&net.addr()));
        Ok(())
    }
}

fn distinct_prefixes(peers: &[ResolvedPeer]) -> Vec<Prefix> {
    let parts = peers.iter().filter(|peer| !peer.is_every_host());
    let mut prefixes: Vec<_> = parts.map(|peer| Prefix { whole: peer.whole().net, part: peer.net }).collect();
    prefixes.sort_by_key(|prefix| (prefix.whole, prefix.part.prefix_len()));
    prefixes.dedup_by_key(|prefix| prefix.whole);
    prefixes
}

/// The first prefixes, and of a long list's remainder only the local addresses.
fn worth_looking_up<'a>(snapshot: &Snapshot, prefixes: &'a [Prefix]) -> Result<Vec<&'a Prefix>> {
    let (first, remainder) = prefixes.split_at(prefixes.len().min(MAX_PEERS));
    let mut selected: Vec<_> = first.iter().collect();
    if !remainder.is_empty() {
        let own: HashSet<_> = snapshot.ips()?.into_iter().collect();
        let is_local = |prefix: &&Prefix| prefix.part.addr().is_loopback() || own.contains(&prefix.part.addr());
        selected.extend(remainder.iter().filter(is_local));
    }
    Ok(selected)
}

fn first_host(net: IpNet) -> IpAddr {
    net.hosts().next().unwrap_or(net.addr())
}
