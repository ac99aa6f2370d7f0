//! Reads the peers, counters and leases of the faults in one or many namespaces.
//!
//! A fault is read with several requests, not atomically. A caller that changes the ruleset because of what it has read
//! must expect that another process has changed it meanwhile.

use std::collections::{HashMap, HashSet};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Error, Result};
use jiff::Timestamp;

use super::active::ActiveFault;
use super::counters::Hits;
use super::facts;
use super::tables::{outline, search};
use crate::error::{Missing, all_of, is_of};
use crate::fault::{Field, Kind, MatchedCgroups, Meta, MovedCgroups, ResolvedPeer, in_place};
use crate::inject::netns::target::{NetnsSelector, NetnsTarget};
use crate::linux::netlink::nft::Nft;
use crate::linux::snapshot::Snapshot;
use crate::linux::thread::processor_time;
use crate::nft::encode::{
    ChainInfo, ElementInfo, HEALING, family, parse_chain, parse_counter, parse_elements, parse_set, request_chains,
    request_counters, request_counters_in, request_elements, request_sets,
};
use crate::nft::index::FaultSummary;
use crate::nft::{
    BLOCKED_MACS, CHECKS_FROM, CHECKS_TO, CONNECTED_MACS, COVERED_SET, ENDPOINT_SETS, Family, GATE_SET,
    OPENED_CONNECTIONS, READ_BACK, RUNNING_SET, disjoint, read_back, read_opened_connection, uncovered,
};

/// Returns `None` if the ruleset cannot be read. A dry run then assumes that the kernel supports every feature.
pub(crate) fn readable(nft: &Nft) -> Option<&Nft> {
    nft.generation().ok().map(|_| nft)
}

/// Reads all faults of the namespace, with their peers, counters and leases.
pub(crate) fn read(nft: &Nft) -> Result<Vec<ActiveFault>> {
    complete(nft, outline(nft)?)
}

/// Adds peers, counters and leases to an outline. Chains, sets and counters are listed once for all faults.
pub(crate) fn complete(nft: &Nft, mut faults: Vec<ActiveFault>) -> Result<Vec<ActiveFault>> {
    if faults.is_empty() {
        return Ok(faults);
    }

    let known = index_by_table(&faults);
    read_chains(nft, &mut faults, &known)?;

    let sets = list_sets(nft, faults.len(), &known)?;
    for (fault, sets) in faults.iter_mut().zip(&sets) {
        read_sets(nft, fault, sets)?;
    }

    count(nft, &mut faults, &known)?;
    Ok(faults)
}

/// Maps the name of each fault's tables to its index in `faults`.
fn index_by_table(faults: &[ActiveFault]) -> HashMap<String, usize> {
    faults.iter().map(|fault| fault.name.table()).zip(0..).collect()
}

/// For each fault, the names of its sets, each with the first family that has the set.
fn list_sets(nft: &Nft, fault_count: usize, known: &HashMap<String, usize>) -> Result<Vec<HashMap<String, Family>>> {
    let mut sets = vec![HashMap::new(); fault_count];
    for set in nft.list(&request_sets(), parse_set)? {
        let Some(&index) = known.get(&set.table) else { continue };
        let Some(family) = family(set.family) else { continue };
        sets[index].entry(set.name).or_insert(family);
    }
    Ok(sets)
}

/// Counts each fault's tables that still have rules, and reads its fields.
fn read_chains(nft: &Nft, faults: &mut [ActiveFault], known: &HashMap<String, usize>) -> Result<()> {
    let mut with_rules = vec![HashSet::new(); faults.len()];
    let mut healing = HashSet::new();
    for chain in nft.list(&request_chains(), parse_chain)? {
        let Some(&index) = known.get(&chain.table) else { continue };
        if chain.uses > 0 {
            with_rules[index].insert(chain.family);
        }
        if chain.name == HEALING {
            healing.insert(index);
        } else {
            read_field(&mut faults[index], chain);
        }
    }

    for (index, fault) in faults.iter_mut().enumerate() {
        fault.with_rules = if healing.contains(&index) { 0 } else { with_rules[index].len() };
    }
    Ok(())
}

/// Copies the field that the chain stores, if any, into the fault.
fn read_field(fault: &mut ActiveFault, chain: ChainInfo) {
    if chain.name == Field::Version.chain() {
        fault.version = chain.comment;
    } else if chain.name == Field::Scope.chain() {
        fault.scope = chain.comment.and_then(|text| text.parse().ok());
        // A later release's scope must not pass for the whole namespace.
        if fault.scope.is_none() {
            fault.meta = None;
        }
    } else if chain.name == Field::Cgroups.chain() {
        fault.cgroups = MatchedCgroups::from_field(&chain.comment.unwrap_or_default());
    } else if chain.name == Field::Moved.chain() {
        fault.moved = Some(MovedCgroups::from_field(&chain.comment.unwrap_or_default()));
    } else if chain.name == Field::Companion.chain() {
        fault.has_companion = true;
    } else if chain.name == Field::AllowsNoHits.chain() {
        fault.allows_no_hits = true;
    } else if chain.name == Field::Shape.chain()
        && let Some(Meta { kind: Kind::Slow(shape), .. }) = &mut fault.meta
    {
        *shape = chain.comment.and_then(|text| text.parse().ok()).unwrap_or_default();
    }
}

/// Adds only the hit counters to `faults`, without reading their peers or leases.
pub(crate) fn counted(nft: &Nft, mut faults: Vec<ActiveFault>) -> Result<Vec<ActiveFault>> {
    let known = index_by_table(&faults);
    count(nft, &mut faults, &known)?;
    Ok(faults)
}

/// Adds up the hits of all tables.
fn count(nft: &Nft, faults: &mut [ActiveFault], known: &HashMap<String, usize>) -> Result<()> {
    let requests = match &*faults {
        [only] => only.families.iter().map(|family| request_counters_in(*family, &only.name.table())).collect(),
        _ => vec![request_counters()],
    };
    let replies = requests.iter().map(|request| nft.dump(request)).collect::<Result<Vec<_>>>()?;

    for counter in replies.iter().flatten().filter_map(|message| parse_counter(message)) {
        let Some(&index) = known.get(&counter.table) else { continue };
        let fault = &mut faults[index];
        let hits = Hits { packets: counter.packets, bytes: counter.bytes };
        match counter.name.as_str() {
            "to" => fault.to = fault.to + hits,
            "from" => fault.from = fault.from + hits,
            CHECKS_TO => fault.checks.get_or_insert_default().to += hits.packets,
            CHECKS_FROM => fault.checks.get_or_insert_default().from += hits.packets,
            _ => {}
        }
    }
    Ok(())
}

fn read_sets(nft: &Nft, fault: &mut ActiveFault, sets: &HashMap<String, Family>) -> Result<()> {
    let table = fault.name.table();
    for &set in READ_BACK.iter().chain(&ENDPOINT_SETS) {
        let Some(family) = sets.get(set) else { continue };
        let targets = ranges(&elements(nft, *family, &table, set)?);
        if set.starts_with("with") {
            fault.with.extend(targets.iter().map(|target| target.net));
        } else if set.starts_with("except") {
            fault.except.extend(targets);
        } else if ENDPOINT_SETS.contains(&set) {
            fault.endpoints.extend(targets.iter().filter_map(endpoint));
        } else if set.starts_with("outgoing") {
            fault.connects_to.extend(targets);
        } else {
            fault.peers.extend(targets);
        }
    }

    // A peer with a port has one element per protocol, and a short port range has one per port, so merge them.
    for peers in [&mut fault.peers, &mut fault.connects_to, &mut fault.except] {
        let (named, others): (Vec<_>, Vec<_>) = peers.iter().partition(|peer| peer.is_named());
        *peers = [disjoint(named.into_iter()), disjoint(others.into_iter())].concat();
    }

    for set in OPENED_CONNECTIONS {
        let Some(family) = sets.get(set) else { continue };
        let elements = elements(nft, *family, &table, set)?;
        fault.opened_connections.extend(elements.iter().filter_map(|element| read_opened_connection(&element.key)));
    }
    for (set, macs) in [(BLOCKED_MACS, &mut fault.macs.blocked), (CONNECTED_MACS, &mut fault.macs.connected)] {
        let Some(family) = sets.get(set) else { continue };
        macs.extend(elements(nft, *family, &table, set)?.iter().filter_map(|element| element.key.first_chunk()));
    }

    read_gate(nft, fault)?;
    if let Some(family) = sets.get(RUNNING_SET) {
        fault.is_shut = elements(nft, *family, &table, RUNNING_SET)?.is_empty();
    }
    Ok(())
}

fn endpoint(peer: &ResolvedPeer) -> Option<SocketAddr> {
    Some(SocketAddr::new(peer.net.addr(), peer.ports?.first))
}

fn read_gate(nft: &Nft, fault: &mut ActiveFault) -> Result<()> {
    if !fault.meta.as_ref().is_some_and(|meta| meta.lease.is_some() || meta.is_inbound_block()) {
        return Ok(());
    }

    let mut gate = Vec::new();
    for family in &fault.families {
        gate.extend(elements(nft, *family, &fault.name.table(), GATE_SET)?);
    }

    let left = gate.iter().filter_map(|element| element.expires_ms).max();
    let has_lease = fault.lease().is_some();
    fault.left = if has_lease { Some(Duration::from_millis(left.unwrap_or(0))) } else { None };
    fault.is_shut = !has_lease && gate.is_empty();
    Ok(())
}

/// Finds expired faults, whose rules every packet still traverses. To save a request per fault, this skips faults whose
/// original lease is still running, even if `renew` has shortened it.
pub(crate) fn expired_to_delete(nft: &Nft) -> Result<Vec<ActiveFault>> {
    let now = Timestamp::now();
    let is_due = |fault: &FaultSummary| fault.meta.as_ref().and_then(Meta::lease_end).is_some_and(|end| end <= now);
    let mut faults = search(nft, |fault| !fault.has_owner && is_due(fault))?;
    for fault in &mut faults {
        read_gate(nft, fault)?;
    }
    faults.retain(ActiveFault::has_expired);
    Ok(faults)
}

pub(in crate::inject) fn elements(nft: &Nft, family: Family, table: &str, set: &str) -> Result<Vec<ElementInfo>> {
    let messages = nft.dump(&request_elements(family, table, set))?;
    Ok(messages.iter().flat_map(|message| parse_elements(message)).collect())
}

/// Converts set elements to peers. Handles single values, ranges of concatenations, and plain intervals. The kernel
/// lists a plain interval as two elements, in any order: its first value and the first value after its end.
fn ranges(elements: &[ElementInfo]) -> Vec<ResolvedPeer> {
    let mut ends: Vec<_> = elements.iter().filter(|element| element.ends_interval).map(|end| &end.key).collect();
    ends.sort();

    let starts = elements.iter().filter(|element| !element.ends_interval);
    starts.filter_map(|start| read_back(&start.key, &last_value(start, &ends), start.comment.clone())).collect()
}

/// The last value of the range that begins at `start`. `ends` are the sorted keys that end the set's plain intervals.
fn last_value(start: &ElementInfo, ends: &[&Vec<u8>]) -> Vec<u8> {
    if !start.key_end.is_empty() {
        return start.key_end.clone();
    }
    match ends.get(ends.partition_point(|end| **end <= start.key)) {
        Some(end) => predecessor(end),
        None if ends.is_empty() => start.key.clone(),
        None => vec![0xff; start.key.len()],
    }
}

fn predecessor(bytes: &[u8]) -> Vec<u8> {
    let mut previous = bytes.to_vec();
    for byte in previous.iter_mut().rev() {
        let (difference, borrow) = byte.overflowing_sub(1);
        *byte = difference;
        if !borrow {
            break;
        }
    }
    previous
}

/// A namespace with an open netlink socket and its active faults.
pub(crate) struct Surveyed {
    pub(crate) place: NetnsTarget,
    pub(crate) nft: Nft,
    pub(crate) faults: Vec<ActiveFault>,
}

/// The namespaces that have faults, and the errors for those that could not be read.
#[derive(Default)]
pub(crate) struct Survey {
    pub(crate) found: Vec<Surveyed>,
    pub(crate) failed: Vec<Error>,
}

/// Time limit per namespace, so that a slow one does not keep the others from being listed or healed.
pub(in crate::inject) const READ_TIMEOUT: Duration = Duration::from_secs(5);

impl Survey {
    /// Reads the namespaces one at a time, and keeps open only those with faults. With `lenient`, skips namespaces that
    /// this process has no permission to read.
    pub(crate) fn of(mut places: impl Iterator<Item = Result<NetnsTarget>>, lenient: bool) -> Self {
        Self::by(&mut places, lenient, &|| Instant::now() + READ_TIMEOUT, &|place, nft| {
            let mut faults = read(nft)?;
            find_late(place, nft, &mut faults)?;
            Ok(faults)
        })
    }

    /// Like [`of`](Self::of), but reads each namespace with `read`, which must finish by `deadline`.
    pub(crate) fn by(
        places: &mut dyn Iterator<Item = Result<NetnsTarget>>,
        lenient: bool,
        deadline: &dyn Fn() -> Instant,
        read: &dyn Fn(&NetnsTarget, &Nft) -> Result<Vec<ActiveFault>>,
    ) -> Self {
        let mut survey = Self::default();
        for place in places {
            let place = match place {
                Ok(place) => place,
                Err(error) => {
                    survey.failed.push(error);
                    continue;
                }
            };

            let read_place = || {
                let nft = Nft::open_until(&place.ns, deadline())?;
                let faults = read(&place, &nft)?;
                nft.read_until(None);
                Ok((nft, faults))
            };

            let start = Instant::now();
            let processor_start = processor_time();
            let mut found = read_place();
            if found.is_err() && was_paused(start, processor_start) {
                found = read_place();
            }

            match found {
                Ok((_, faults)) if faults.is_empty() => {}
                Ok((nft, faults)) => survey.found.push(Surveyed { place, nft, faults }),
                // Skip another user's namespace that was not selected explicitly.
                Err(error) if lenient && place.origin != NetnsSelector::Here && is_closed(&error) => {}
                Err(error) => survey.failed.push(error.context(in_place(&place.label))),
            }
        }
        survey
    }

    /// Returns the namespaces with faults, or all errors combined into one if any read failed.
    pub(crate) fn check(self) -> Result<Vec<Surveyed>> {
        let Self { found, failed } = self;
        all_of(failed).map(|()| found)
    }
}

/// Whether this thread has used almost no CPU time since `start`, because the machine was paused, e.g. for a snapshot.
fn was_paused(start: Instant, processor_start: Duration) -> bool {
    let elapsed = start.elapsed();
    let worked = processor_time().saturating_sub(processor_start);
    elapsed > 10 * worked + Duration::from_secs(1)
}

/// Iterates over the faults of all surveyed namespaces.
pub(crate) fn faults_of(surveyed: &[Surveyed]) -> impl Iterator<Item = (&Surveyed, &ActiveFault)> {
    surveyed.iter().flat_map(|one| one.faults.iter().map(move |fault| (one, fault)))
}

/// Whether the error means that this process may not read a namespace. Any faults in it belong to another user.
pub(crate) fn is_closed(error: &Error) -> bool {
    is_of::<Missing>(error)
}

/// Records in each fault the devices that were added or renamed after its injection.
fn find_late(place: &NetnsTarget, nft: &Nft, faults: &mut [ActiveFault]) -> Result<()> {
    if faults.is_empty() {
        return Ok(());
    }

    let refuses = faults.iter().filter_map(ActiveFault::kind).any(Kind::refuses);
    let present = facts::devices(&Snapshot::of(&place.ns), Some(nft), refuses)?;

    for fault in faults.iter_mut().filter(|fault| fault.families.contains(&Family::Inet)) {
        let Some(kind) = fault.kind() else { continue };
        let covered = elements(nft, Family::Inet, &fault.name.table(), COVERED_SET)?;
        let covered: Vec<_> = covered.into_iter().map(|element| element.key).collect();
        fault.late = uncovered(kind, &present, &covered).into_iter().map(|late| late.name.clone()).collect();
    }
    Ok(())
}
