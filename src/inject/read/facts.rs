//! Reads the properties of a namespace that rules are compiled for.

use std::collections::{HashMap, HashSet};
use std::net::IpAddr;
use std::time::Duration;

use anyhow::{Context, Result};
use ipnet::IpNet;
use nix::errno::Errno;

use crate::fault::{BridgeReject, DelayLine, Device, NetnsFacts, ResolvedPeer, is_single};
use crate::inject::netns::processes;
use crate::linux::net::distance;
use crate::linux::netlink::nat::NatRules;
use crate::linux::netlink::nft::Nft;
use crate::linux::netlink::route;
use crate::linux::netlink::route::{Interface, RouteSocket, Way};
use crate::linux::netlink::sockets;
use crate::linux::netns::NetNs;
use crate::linux::sysctl;
use crate::nft::encode::Builder;
use crate::nft::index::TableIndex;
use crate::nft::{Family, reject_trial, write_trial};

/// One more than the default of `net.core.somaxconn`, which caps every backlog.
pub(crate) const DEFAULT_QUEUE: u32 = 4097;
/// The kernel stores the burst of a per-day limit in nanoseconds, so a larger one would overflow 64 bits.
const MAX_QUEUE: u32 = 65_536;
/// With more peers than this, hop counts are not measured. Each count adds rules that every forged packet passes.
const MAX_PEERS: usize = 64;
/// How long a peer behind a router has to answer a ping.
const PING_TIMEOUT: Duration = Duration::from_millis(150);

/// Reads the facts. Without `nft`, as in an unprivileged dry run, assumes full kernel support and no NAT.
pub(crate) fn read(ns: &NetNs, nft: Option<&Nft>) -> Result<NetnsFacts> {
    ns.run(|| read_inside(ns, nft))?
}

fn read_inside(ns: &NetNs, nft: Option<&Nft>) -> Result<NetnsFacts> {
    let nat = nft.map(|nft| nat_rules(ns, nft)).transpose()?.unwrap_or_default();
    let rewrites = nft.map(|nft| rewrites(ns, nft)).transpose()?.unwrap_or(true);
    let facts = devices(ns, nft, true)?;
    // Kernels with this default send at most 10 errors per second to a /64.
    let has_many = sysctl::get(ns, "ipv6/icmp/ratelimit")?.as_deref() == Some("100");
    Ok(NetnsFacts {
        translates: nat.exist(),
        redirects: nat.redirect(),
        forwards: forwards(ns)?,
        rewrites,
        icmp6_errors: if has_many { 10 } else { facts.icmp6_errors },
        ..facts
    })
}

/// Whether rules may rewrite packets. Outside the initial user namespace, this takes a dry transaction of about 10 ms.
fn rewrites(ns: &NetNs, nft: &Nft) -> Result<bool> {
    if ns.is_of_first_user_namespace() {
        return Ok(true);
    }
    let mut trial = Builder::new(0);
    trial.add(&write_trial());
    // Any other error is reported when the fault's own rules are committed.
    Ok(nft.check(&trial.finalize_dry())?.is_none_or(|refused| refused.errno != Errno::EPERM))
}

/// Reads only the devices, which is cheap. Detecting how a bridge can reject takes dry transactions, so it is done only
/// if `refuses` is set.
pub(crate) fn devices(ns: &NetNs, nft: Option<&Nft>, refuses: bool) -> Result<NetnsFacts> {
    let interfaces = route::interfaces(ns)?;
    let lo = interfaces.iter().find(|interface| interface.loopback).context("the namespace has no loopback device")?;
    let ports: Vec<_> = interfaces.iter().filter(|i| i.master_is_bridge && nft_can_name(&i.name)).map(device).collect();
    let bridge_reject = match nft {
        Some(nft) if refuses && !ports.is_empty() => bridge_reject(nft, lo.index)?,
        None if !ports.is_empty() => BridgeReject::Bridge,
        _ => BridgeReject::Missing,
    };
    let sending = interfaces.iter().filter(|interface| sends_frames(interface)).map(device);
    let (devices, unnamed) = sending.partition(|device| nft_can_name(&device.name));
    Ok(NetnsFacts {
        devices,
        unnamed,
        loopback: lo.index,
        loopback_is_up: lo.up,
        ports,
        bridge_reject,
        accept_queue: DEFAULT_QUEUE,
        ..NetnsFacts::default()
    })
}

/// This host's frames pass the egress hook of the topmost device first, so a frame on a bridge port has already passed
/// the bridge. A non-Ethernet device has no header from which lo could tell that a frame is for another host.
fn sends_frames(interface: &Interface) -> bool {
    let is_delay_line = DelayLine::number_in(&interface.name).is_some();
    interface.ethernet && !interface.loopback && !interface.sends_for_master && !is_delay_line
}

/// Whether nft's syntax can express the device name: a quotation mark ends a string, and an asterisk is a wildcard.
/// Packets on other devices are handled like those on a device that was added after the fault.
pub(in crate::inject) fn nft_can_name(device: &str) -> bool {
    !device.contains(['"', '*'])
}

pub(in crate::inject) fn device(interface: &Interface) -> Device {
    Device { index: interface.index, name: interface.name.clone() }
}

pub(in crate::inject) fn nat_rules(ns: &NetNs, nft: &Nft) -> Result<NatRules> {
    // playdead has no NAT chains, and listing its many others would slow down each further fault.
    NatRules::read(ns, nft, &nft.query_index(TableIndex::foreign_families)?)
}

/// Detects how the namespace's bridges can reject packets, with up to two dry transactions.
pub(crate) fn bridge_reject(nft: &Nft, lo: u32) -> Result<BridgeReject> {
    for (family, able) in [(Family::Bridge, BridgeReject::Bridge), (Family::Netdev, BridgeReject::Ports)] {
        let mut trial = Builder::new(lo);
        trial.add(&reject_trial(family));
        if nft.check(&trial.finalize_dry())?.is_none() {
            return Ok(able);
        }
    }
    Ok(BridgeReject::Missing)
}

/// The routes from a namespace to the peers of a fault.
#[derive(Debug, Default)]
pub(crate) struct Ways {
    /// The peers that are local addresses.
    pub(crate) here: Vec<IpNet>,
    /// Whether any peer is behind a router.
    pub(crate) routed: bool,
    /// The number of routers on the way to each remote peer. On-link peers are listed only if the namespace forwards.
    pub(crate) hops: Vec<(IpNet, u8)>,
    /// The peers whose hop count could not be measured.
    pub(crate) guessed: Vec<IpNet>,
}

/// Looks up the routes. With `ping`, measures the hop count of single addresses behind a router.
pub(crate) fn ways(ns: &NetNs, peers: &[ResolvedPeer], forwards: bool, ping: bool) -> Result<Ways> {
    // A split prefix is represented by its widest part.
    let parts = peers.iter().filter(|peer| !peer.is_every_host());
    let mut nets: Vec<_> = parts.map(|peer| (peer.whole().net, peer.net)).collect();
    nets.sort_by_key(|(whole, part)| (*whole, part.prefix_len()));
    nets.dedup_by_key(|(whole, _)| *whole);
    let socket = RouteSocket::open(ns)?;
    // Among the remaining peers, only local addresses are looked up.
    let (first, remaining) = nets.split_at(nets.len().min(MAX_PEERS));
    let own = if remaining.is_empty() { Vec::new() } else { route::addresses(ns)? };
    let own: HashSet<_> = own.into_iter().map(|(_, net)| net.addr()).collect();
    let local = remaining.iter().filter(|(_, part)| part.addr().is_loopback() || own.contains(&part.addr()));
    let found: Vec<_> =
        first.iter().chain(local).filter_map(|(net, part)| Some((*net, socket.way_to(within(*part))?))).collect();
    let is = |wanted: Way| found.iter().any(|(_, way)| *way == wanted);
    let here = found.iter().filter(|(_, way)| *way == Way::Here).map(|(net, _)| *net).collect();
    let mut ways = Ways { here, routed: is(Way::Routed), ..Ways::default() };
    if nets.len() > MAX_PEERS {
        ways.guessed = nets.into_iter().map(|(whole, _)| whole).collect();
        return Ok(ways);
    }
    let asked: Vec<_> = found
        .iter()
        .filter(|(net, way)| ping && *way == Way::Routed && is_single(net))
        .map(|(net, _)| net.addr())
        .collect();
    let measured = distance::hops(ns, &asked, PING_TIMEOUT)?;
    for (net, way) in found {
        match (way, measured.get(&net.addr())) {
            (Way::Here, _) => {}
            (Way::OnLink, _) => ways.hops.extend(forwards.then_some((net, 0))),
            (Way::Routed, Some(hops)) => ways.hops.push((net, *hops)),
            (Way::Routed, None) => {
                ways.guessed.push(net);
                ways.hops.push((net, 1));
            }
        }
    }
    Ok(ways)
}

/// Returns a host address within the prefix.
fn within(net: IpNet) -> IpAddr {
    net.hosts().next().unwrap_or(net.addr())
}

/// Whether IP forwarding is on.
fn forwards(ns: &NetNs) -> Result<bool> {
    for key in ["ipv4/ip_forward", "ipv6/conf/all/forwarding"] {
        if sysctl::get(ns, key)?.is_some_and(|value| value != "0") {
            return Ok(true);
        }
    }
    Ok(false)
}

/// How many more connections the local peers can queue without accepting one: the minimum over their listening
/// addresses. Sockets that share an address (`SO_REUSEPORT`) add up. `None` if no peer listens here.
pub(crate) fn accept_queue(ns: &NetNs, peers: &[ResolvedPeer]) -> Result<Option<u32>> {
    let is_peer = |at| peers.iter().any(|peer| processes::serves(at, peer));
    let mut here: HashMap<_, u32> = HashMap::new();
    for (at, left) in sockets::accept_queues(ns)?.into_iter().filter(|(at, _)| is_peer(*at)) {
        let all = here.entry(at).or_default();
        *all = all.saturating_add(left).min(MAX_QUEUE);
    }
    Ok(here.into_values().min())
}
