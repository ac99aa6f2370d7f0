//! Reads the properties of a namespace that rules are compiled for.

use anyhow::{Context, Result};
use nix::errno::Errno;

use crate::fault::{BridgeReject, DelayLine, Device, NetnsFacts};
use crate::linux::netlink::nat::NatRules;
use crate::linux::netlink::nft::Nft;
use crate::linux::netlink::route::Interface;
use crate::linux::netns::NetNs;
use crate::linux::snapshot::Snapshot;
use crate::nft::encode::Builder;
use crate::nft::index::TableIndex;
use crate::nft::{Family, reject_trial, write_trial};

/// One more than the default of `net.core.somaxconn`, which caps every backlog.
pub(crate) const DEFAULT_QUEUE: u32 = 4097;

/// Reads the facts. Without `nft`, as in an unprivileged dry run, assumes full kernel support and no NAT.
pub(crate) fn read(snapshot: &Snapshot, nft: Option<&Nft>) -> Result<NetnsFacts> {
    snapshot.batch(|| read_inside(snapshot, nft))
}

fn read_inside(snapshot: &Snapshot, nft: Option<&Nft>) -> Result<NetnsFacts> {
    let mut nat = NatRules::default();
    let mut may_rewrite = true;
    if let Some(nft) = nft {
        nat = nat_rules(snapshot.ns()?, nft)?;
        may_rewrite = rewrites(snapshot.ns()?, nft)?;
    }

    let mut facts = devices(snapshot, nft, true)?;
    facts.translates = nat.exist();
    facts.redirects = nat.redirect();
    facts.has_prerouting_filter = nat.has_prerouting_filter();
    facts.rewrites = may_rewrite;
    facts.forwards = forwards(snapshot)?;
    // Kernels with this default send at most 10 errors per second to a /64.
    if snapshot.sysctl("ipv6/icmp/ratelimit")?.as_deref() == Some("100") {
        facts.icmp6_errors = 10;
    }
    Ok(facts)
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
pub(crate) fn devices(snapshot: &Snapshot, nft: Option<&Nft>, refuses: bool) -> Result<NetnsFacts> {
    let interfaces = snapshot.interfaces()?;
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

/// Whether IP forwarding is on.
fn forwards(snapshot: &Snapshot) -> Result<bool> {
    for key in ["ipv4/ip_forward", "ipv6/conf/all/forwarding"] {
        if snapshot.sysctl(key)?.is_some_and(|value| value != "0") {
            return Ok(true);
        }
    }
    Ok(false)
}
