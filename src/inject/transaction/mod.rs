//! Builds the transactions that inject a fault into one namespace and roll it back.
//!
//! Tables are deleted by name, and another process can reuse a name at any time. If these transactions delete tables,
//! they must therefore be tied to the ruleset generation from before they were read.

pub(super) mod naming;
pub(super) mod restore;

use std::collections::BTreeSet;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use derive_more::Display;
use ipnet::IpNet;

use super::fault_plan::FaultPlan;
use super::read::active::ActiveFault;
use super::read::survey::{complete, expired_to_delete};
use super::read::tables::Tables;
use crate::fault::{Fault, Lifetime, Name, PeerIndex, ResolvedPeer, in_place, meet};
use crate::linux::netlink::nft::{Nft, is_race};
use crate::linux::process::table_owner;
use crate::nft::encode::Builder;

/// How long to retry a transaction that races with concurrent ruleset changes.
pub(crate) const RACE_TIMEOUT: Duration = Duration::from_secs(10);
/// The delay between retries is random, so that two racing processes do not collide again.
const MAX_RETRY_DELAY: Duration = Duration::from_millis(20);

/// A fault that is to be replaced belongs to another socket.
#[derive(Debug, Display)]
pub(super) struct HeldByOther(String);

impl std::error::Error for HeldByOther {}

/// Retries `attempt` until `timeout` while it fails because of concurrent ruleset changes.
pub(super) fn retry_on_race<T>(timeout: Duration, mut attempt: impl FnMut() -> Result<T>) -> Result<T> {
    let deadline = Instant::now() + timeout;
    loop {
        match attempt() {
            Err(error) if is_race(&error) && Instant::now() < deadline => {}
            other => return other,
        }
        thread::sleep(MAX_RETRY_DELAY.mul_f64(fastrand::f64()));
    }
}

/// Starts the injection transaction, to which the caller adds the rules. Also returns the faults that it replaces.
///
/// The transaction deletes expired faults and the fault of the same name. With `replace`, it also deletes overlapping
/// faults and the shares of the `obsolete` partitions.
pub(crate) fn make(
    plan: &FaultPlan,
    nft: &Nft,
    replace: bool,
    obsolete: &BTreeSet<Name>,
) -> Result<(Builder, Vec<ActiveFault>)> {
    let fault = &plan.fault;
    let mut batch = Builder::new(plan.facts.loopback);
    let generation = nft.generation()?;

    let tables = if replace { Tables::read(nft)? } else { Tables::named(nft, &fault.name)? };
    if tables.is_foreign(&fault.name) {
        let table = fault.name.table();
        bail!(
            "table {table} already exists {} and does not belong to playdead; use another --name",
            in_place(&plan.place.label)
        );
    }

    let existing = find_replaced(nft, &tables, fault, obsolete)?;
    for other in &existing {
        naming::check_free(plan, nft, other, || check_replaceable(plan, nft, other, replace).is_ok())?;
        check_replaceable(plan, nft, other, replace)?;
    }

    let mut expired = expired_to_delete(nft)?;
    expired.retain(|other| existing.iter().all(|replaced| replaced.name != other.name));

    if replace || !existing.is_empty() || !expired.is_empty() {
        // Since the ruleset was read, a fault may have been added, replaced or renewed.
        batch.only_in(generation);
    }
    for other in existing.iter().chain(&expired) {
        delete_tables(&mut batch, other);
    }
    Ok((batch, existing))
}

/// Reads the faults among `tables` that conflict with `fault` or are shares of the `obsolete` partitions.
fn find_replaced(nft: &Nft, tables: &Tables, fault: &Fault, obsolete: &BTreeSet<Name>) -> Result<Vec<ActiveFault>> {
    let is_obsolete = |other: &ActiveFault| obsolete.contains(&other.name) && other.is_share();
    let mut candidates = tables.outline();
    candidates.retain(|other| other.name == fault.name || is_obsolete(other) || other.may_overlap(&fault.peers));
    // A companion is replaced only together with its fault.
    candidates.retain(|other| !other.name.is_companion());

    let mut replaced = complete(nft, candidates)?;
    replaced.retain(|other| conflicts(other, fault) || is_obsolete(other));
    Ok(replaced)
}

/// Adds the deletion of all of the fault's tables to `batch`.
pub(super) fn delete_tables(batch: &mut Builder, fault: &ActiveFault) {
    for family in &fault.families {
        batch.delete_table(*family, &fault.name.table());
    }
}

/// Whether the faults conflict: they have the same name or match some of the same packets.
pub(crate) fn conflicts(other: &ActiveFault, fault: &Fault) -> bool {
    if other.name == fault.name {
        return true;
    }

    let programs_overlap = other.scope.as_ref().zip(fault.scope.as_ref()).is_none_or(|(one, other)| one == other);
    let protocols_overlap = other.meta.as_ref().is_none_or(|meta| meta.proto.meets(fault.proto));
    programs_overlap
        && protocols_overlap
        && endpoints_overlap(&other.with, &fault.with)
        && meet(&other.peers, &fault.peers)
        && !excepts_all(&fault.except, &other.peers, &other.with)
        && !excepts_all(&other.except, &fault.peers, &fault.with)
}

/// Whether two `--with` lists have an address in common. An empty list stands for every address.
fn endpoints_overlap(first: &[IpNet], second: &[IpNet]) -> bool {
    if first.is_empty() || second.is_empty() {
        return true;
    }
    let second = PeerIndex::of_nets(second.iter().copied());
    first.iter().any(|net| second.meets(&ResolvedPeer::of_net(*net)))
}

/// Whether one fault's exceptions cover all peers of another fault, or all of its `--with` addresses.
fn excepts_all(except: &[ResolvedPeer], peers: &[ResolvedPeer], with: &[IpNet]) -> bool {
    let except = PeerIndex::new(except);
    if peers.iter().all(|peer| except.covers(peer)) {
        return true;
    }
    !with.is_empty() && with.iter().all(|net| except.covers(&ResolvedPeer::of_net(*net)))
}

/// Injecting an identical fault again restarts it. The type of lifetime must match, so that a temporary request cannot
/// end a fault that was intended to stay.
fn check_replaceable(plan: &FaultPlan, nft: &Nft, other: &ActiveFault, replace: bool) -> Result<()> {
    let name = &other.name;
    let place = in_place(&plan.place.label);
    if let Some(portid) = other.owner
        && portid != nft.port()?
    {
        let holder =
            table_owner(&plan.place.ns, portid)?.map_or("another process".into(), |pid| format!("process {pid}"));
        let message = format!("{name} {place} is held by {holder}");
        if replace {
            bail!(HeldByOther(message));
        }
        bail!("{message}; use another --name, or --replace to take its place while its command keeps running");
    }

    // A rollback could not restore an unrecognized fault.
    let meta = other.require_meta().with_context(|| format!("cannot replace {name} {place}"))?;
    if replace || plan.replace_by_name || !other.is_active() {
        return Ok(());
    }
    if meta.digest != plan.fault.digest() {
        bail!("a different fault named {name} is active {place}; use --replace or another --name");
    }

    // Without owner tables, a held fault also has a lease.
    let lease = if other.owner.is_some() { None } else { meta.lease };
    let ends = match (lease, plan.fault.lifetime) {
        (Some(_), Lifetime::Lease(_)) | (None, Lifetime::Open) => return Ok(()),
        // The owner check above has established that this socket holds the fault.
        (None, Lifetime::Held) if other.owner.is_some() => return Ok(()),
        (Some(_), _) => "has a time limit (--for)",
        (None, _) => "lasts until it is healed",
    };
    bail!("{name} is already active {place} and {ends}; use --replace to change its lifetime, or another --name")
}

/// Finds the fault that this plan committed. Returns `None` if it was removed, or replaced by one of the same name.
pub(crate) fn own(plan: &FaultPlan, nft: &Nft) -> Result<Option<ActiveFault>> {
    Ok(Tables::named(nft, &plan.fault.name)?.outline().pop().filter(|existing| existing.is(&plan.fault)))
}

/// Whether the plan's fault is active.
pub(crate) fn is_active(plan: &FaultPlan, nft: &Nft) -> Result<bool> {
    Ok(complete(nft, own(plan, nft)?.into_iter().collect())?.iter().any(ActiveFault::is_active))
}

/// Removes the plan's fault and restores `replaced`. Does nothing if the fault has since been removed or replaced.
pub(crate) fn undo(plan: &FaultPlan, nft: &Nft, replaced: &[ActiveFault]) -> Result<()> {
    let deadline = Instant::now() + RACE_TIMEOUT;
    loop {
        let mut batch = Builder::new(plan.facts.loopback);
        batch.only_in(nft.generation()?);
        let Some(existing) = own(plan, nft)? else { return Ok(()) };
        delete_tables(&mut batch, &existing);

        let ns = &plan.place.ns;
        let mut restored = Vec::new();
        for old in replaced {
            if let Some(old) = restore::restored(ns, old, &plan.facts)? {
                restored.push(old);
            }
        }
        for old in &restored {
            batch.add(&old.rules);
        }

        match nft.commit(&batch.finalize()) {
            Err(error) if is_race(&error) && Instant::now() < deadline => continue,
            done => done.with_context(|| in_place(&plan.place.label))?,
        }
        for old in &restored {
            old.record_open_sockets(ns, nft)?;
        }
        return Ok(());
    }
}
