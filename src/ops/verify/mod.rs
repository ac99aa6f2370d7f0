//! Verifies active faults: probes their peers, and compares the result with what the kind of fault promises.

mod closed_udp;
mod published;
mod slow;

use std::net::{IpAddr, SocketAddr};

use anyhow::{Error, Result, bail};
use serde::{Deserialize, Serialize};

use self::slow::AddedDelay;
use super::probe::{REMOTE_TIMEOUT, probe_addresses, resolve_probe};
use super::remote::{Operation, call_all};
use super::request::{ProbeCall, ProbeRequest};
use super::status::{FaultStatus, describe, remote_status};
use super::targets::{SearchSelector, SearchTargets, not_remote};
use crate::cluster::{Cluster, Node, resolve_peer, suggest_nodes};
use crate::error::Usage;
use crate::fault::symptoms::observation::Probe;
use crate::fault::symptoms::signature::Expect;
use crate::fault::{
    Connections, Direction, Fault, Kind, PeerSpec, Ports, Proto, ResolvedPeer, in_place, is_single, named, verb,
};
use crate::inject::{
    ActiveFault, BothHits, LeakProbe, NetnsTarget, Surveyed, conflicts, describe_failed_leak_check, faults_of,
    overlap_note, read, taken_over, unaffected_connections, without_idle_localhost,
};
use crate::linux::snapshot::Snapshot;
use crate::probe::{Report, source_address};

/// The port to probe when the peer has none and any port will do.
const DISCARD_PORT: u16 = 9;

/// Maximum number of addresses probed per fault, unless the user lists peers.
const MAX_ADDRESSES: usize = 8;

/// Reported when no packet arrived for the fault to drop. In a partition, the peer never receives the probe.
/// Part of the remote protocol: `judge_partitions` compares this text with the replies of other hosts.
const NO_INBOUND_PACKET: &str = "no probe packet matched its rules: the peer sent none, as it may not hear this side \
                       either: probe all nodes of a partition at once";

/// Rewords a reason whose text is fixed by the remote protocol.
pub(crate) fn readable_reason(reason: &str) -> &str {
    if reason == NO_INBOUND_PACKET {
        "no probe packet matched its rules because the peer sent none; probe all nodes of a partition at once"
    } else {
        reason
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct VerifyReport {
    pub(crate) faults: Vec<FaultVerdict>,
    #[serde(default)]
    pub(crate) notes: Vec<String>,
    /// Remote nodes that could not be verified.
    #[serde(default, with = "crate::error::as_reports")]
    pub(crate) errors: Vec<Error>,
}

/// The fields are documented in docs/json.md.
#[derive(Serialize, Deserialize)]
pub(crate) struct FaultVerdict {
    /// The status before probing.
    #[serde(flatten)]
    pub(crate) status: FaultStatus,
    pub(crate) looks: Vec<Look>,
    /// What the probes added to the counters. `None` if there were no probes.
    pub(crate) hits_of_look: Option<BothHits>,
    /// Mismatches besides those in the probes' verdicts.
    pub(crate) differs: Vec<String>,
    pub(crate) not_judged: Vec<String>,
    pub(crate) notes: Vec<String>,
}

/// The probes from one namespace.
#[derive(Serialize, Deserialize)]
pub(crate) struct Look {
    pub(crate) from: String,
    #[serde(flatten)]
    pub(crate) report: Report,
}

impl FaultVerdict {
    /// Whether the fault behaves as expected. `None` if there is no mismatch, but not everything could be verified.
    pub(crate) fn as_expected(&self) -> Option<bool> {
        // The probes of a slow fault have no verdict. Their mismatches are in `differs`.
        let is_slow = self.status.fault.kind == verb::SLOW;
        let agrees = |Look { report, .. }: &Look| (is_slow || report.verdict.is_some()) && !report.is_mismatch();
        let is_judged = self.not_judged.is_empty() && !self.looks.is_empty();
        if !self.differs.is_empty() || !self.looks.iter().all(agrees) {
            return Some(false);
        }
        is_judged.then_some(true)
    }
}

/// Like [`verify`], for peers and origins that are not yet resolved.
pub(super) fn verify_from(cluster: &Cluster, search: &SearchSelector, mut probe: ProbeCall) -> Result<VerifyReport> {
    let from = resolve_probe(cluster, search.selectors(), &mut probe)?;
    let (scope, skipped) = search.open(cluster)?;
    let mut report = verify(cluster, scope, &from, &probe.request)?;
    skipped.add_to(&mut report.notes, &mut report.errors);
    Ok(report)
}

/// Probes from each namespace in `from`, or else from where the fault is. Fails if there is no such fault.
pub(crate) fn verify(
    cluster: &Cluster,
    scope: SearchTargets,
    from: &[NetnsTarget],
    request: &ProbeRequest,
) -> Result<VerifyReport> {
    match scope.remote_nodes() {
        Some(nodes) if !from.is_empty() => bail!(not_remote("probe --from", nodes)),
        Some(nodes) => verify_remote(nodes, matches!(scope, SearchTargets::AllNodes(_)), request),
        None => {
            let faults = verify_local(cluster, &scope.survey()?.check()?, from, request)?;
            Ok(VerifyReport { faults, notes: Vec::new(), errors: Vec::new() })
        }
    }
}

fn verify_remote(nodes: &[Node], is_whole_cluster: bool, request: &ProbeRequest) -> Result<VerifyReport> {
    let before = remote_status(nodes, is_whole_cluster);
    let nodes = before.nodes_with(nodes, &request.fault)?;
    let (replies, mut errors) = call_all::<VerifyReport>(&nodes, &Operation::Probe(request), REMOTE_TIMEOUT);
    let mut faults: Vec<_> = replies.into_iter().flat_map(|reply| reply.document.faults).collect();
    // A single host cannot see that a share is missing on another.
    for FaultVerdict { status, differs, .. } in faults.iter_mut().filter(|verdict| verdict.status.stale.is_none()) {
        let shares = before.faults.iter().filter(|other| other.fault.name == status.fault.name);
        status.stale = shares.filter(|share| share.partition.is_some()).find_map(|share| share.stale.clone());
        differs.extend(status.stale.clone());
    }
    judge_partitions(&mut faults, &before.faults, &remote_status(&nodes, false).faults);
    errors.extend(before.errors);
    Ok(VerifyReport { faults, notes: Vec::new(), errors })
}

fn verify_local(
    cluster: &Cluster,
    all: &[Surveyed],
    from: &[NetnsTarget],
    request: &ProbeRequest,
) -> Result<Vec<FaultVerdict>> {
    if let Some(name) = request.fault.iter().find(|name| !faults_of(all).any(|(_, fault)| fault.name == **name)) {
        bail!("no active fault named {name}; see `playdead status`");
    }
    if faults_of(all).next().is_none() {
        bail!("no active faults to verify; specify a PEER to test connectivity");
    }
    let before = describe(cluster, all);
    let mut selected: Vec<_> = faults_of(all).zip(&before).collect();
    selected.retain(|((_, fault), _)| request.fault.is_empty() || request.fault.contains(&fault.name));

    // The leak checks of all faults run during the probes, so that they wait only once.
    let leak_probes = selected.iter().map(|((surveyed, fault), _)| LeakProbe::start(surveyed, fault));
    let leak_probes: Vec<_> = leak_probes.collect();
    let mut reports = Vec::new();
    for ((surveyed, fault), status) in selected {
        let verdict = verify_fault(surveyed, fault, status, from, request);
        reports.push(verdict.map_err(|error| suggest_nodes(error, cluster.nodes()))?);
    }
    for (report, leak_probe) in reports.iter_mut().zip(leak_probes) {
        match leak_probe.and_then(|started| started.map_or(Ok(None), LeakProbe::finish)) {
            Ok(leak) => report.differs.extend(leak),
            Err(error) => report.notes.push(describe_failed_leak_check(&error)),
        }
    }

    let mut after = Vec::new();
    for Surveyed { place, nft, .. } in all {
        after.extend(read(nft)?.iter().map(|fault| FaultStatus::new(&place.label, fault)));
    }
    judge_partitions(&mut reports, &before, &after);
    Ok(reports)
}

/// Clears [`NO_INBOUND_PACKET`] if the counters show that another share of the partition dropped the probe.
fn judge_partitions(reports: &mut [FaultVerdict], before: &[FaultStatus], after: &[FaultStatus]) {
    for report in reports {
        let own = &report.status.fault;
        let dropped = |faults: &[FaultStatus]| -> u64 {
            let shares = faults.iter().filter(|share| share.fault.name == own.name && share.fault.place != own.place);
            shares.map(|share| share.hits.from.packets).sum()
        };
        if dropped(after) > dropped(before) {
            report.not_judged.retain(|reason| reason != NO_INBOUND_PACKET);
        }
    }
}

fn verify_fault(
    surveyed: &Surveyed,
    fault: &ActiveFault,
    status: &FaultStatus,
    from: &[NetnsTarget],
    request: &ProbeRequest,
) -> Result<FaultVerdict> {
    let mut report = FaultVerdict {
        status: status.clone(),
        looks: Vec::new(),
        hits_of_look: None,
        differs: Vec::new(),
        not_judged: Vec::new(),
        notes: Vec::new(),
    };
    let Some(definition) = fault.fault() else {
        report.not_judged.extend(fault.require_meta().err().map(|error| error.to_string()));
        return Ok(report);
    };
    report.differs.extend(fault.damage().or_else(|| status.stale.clone()));
    if !fault.is_active() {
        match fault.owner {
            _ if !report.differs.is_empty() => {}
            Some(_) => report.not_judged.push("the fault is flapping and currently inactive; probe again".into()),
            None => report.differs.push("the fault has expired".into()),
        }
        return Ok(report);
    }
    report.notes.extend(status.late_note());
    if fault.separates_processes() {
        let reason = "a probe cannot verify a partition between processes in one namespace; use `playdead quorum`";
        report.not_judged.push(reason.into());
        return Ok(report);
    }
    if let Some(scope) = &fault.scope {
        report.not_judged.push(format!("a probe cannot verify a fault that affects only {}", scope.program.subject()));
        return Ok(report);
    }
    let (probe_request, delay) = match plan_probes(&definition, request) {
        Ok(planned) => planned,
        Err(reason) => {
            // Other options can make a slow fault verifiable, so its probe is only inconclusive.
            let is_slow = matches!(definition.kind, Kind::Slow(_));
            let reasons = if is_slow { &mut report.not_judged } else { &mut report.notes };
            reasons.push(reason.into());
            return Ok(report);
        }
    };
    let overlaps =
        |other: &&ActiveFault| other.name != fault.name && other.is_active() && conflicts(other, &definition);
    report.notes.extend(surveyed.faults.iter().filter(overlaps).map(overlap_note));
    if matches!(definition.kind, Kind::DeadProcess(_) | Kind::HungProcess(_)) {
        let ns = &surveyed.place.ns;
        report.notes.extend(unaffected_connections(&Snapshot::of(ns), &definition)?.map(|note| note.text));
    }
    let mut targets = targets(surveyed, fault, &request.peers, &mut report)?;
    if fault.is_share() {
        skip_taken_over(&surveyed.place, &definition, &mut targets, &mut report)?;
    }
    if request.peers.is_empty() {
        targets.extend(published::targets(&surveyed.place, fault, &mut report)?);
    }
    let mut to_published = Vec::new();
    for from in if from.is_empty() { std::slice::from_ref(&surveyed.place) } else { from } {
        let targets = verifiable_targets(from, &surveyed.place, fault, &targets, &mut report)?;
        let (ports, targets): (Vec<_>, Vec<_>) = targets.into_iter().partition(|at| published::is_blocked(fault, *at));
        if !ports.is_empty() {
            to_published.push((from, ports));
        }
        if !targets.is_empty() {
            report
                .looks
                .push(Look { from: from.label.clone(), report: probe_addresses(&from.ns, &targets, &probe_request)? });
        }
    }
    closed_udp::leave_out(&definition, &mut report);
    if !report.looks.is_empty() {
        count_hits(surveyed, fault, definition.direction, &mut report)?;
        if let Some(delay) = delay {
            delay.judge(&mut report);
        }
    }
    published::probe(surveyed, fault, &to_published, &probe_request, &mut report)?;
    report.not_judged.extend(report.looks.iter().filter_map(|look| look.report.inconclusive()).map(str::to_owned));
    Ok(report)
}

/// Returns the probes to run, or the reason why probing cannot verify the fault.
fn plan_probes(fault: &Fault, request: &ProbeRequest) -> Result<(ProbeRequest, Option<AddedDelay>), &'static str> {
    if let Kind::Slow(shape) = fault.kind {
        let delay = AddedDelay::new(shape, fault.direction)?;
        return Ok((delay.request(fault, request)?, Some(delay)));
    }
    let (expect, only) = expected(fault)?;
    Ok((ProbeRequest { expect: Some(expect), only, ..request.clone() }, None))
}

/// Returns the expected symptoms and the probes that test for them, or the reason why probing cannot verify the fault.
/// Excludes probes that need a connection opened before the fault.
fn expected(fault: &Fault) -> Result<(Expect, Vec<Probe>), &'static str> {
    let kind = fault.kind;
    let proto = fault.proto;
    if fault.name.is_companion() {
        return Err("these rules affect only NATed connections; probe the Service's address from the client");
    }
    if fault.connections == Connections::Open {
        return Err("a probe cannot verify a fault on existing connections");
    }
    let expect = match (kind, fault.direction) {
        (Kind::Lossy(_), _) => return Err("a probe cannot verify a loss rate"),
        (Kind::Slow(_), _) => return Err("a slow link has no fixed probe results"),
        (Kind::DeadHost, _) => Expect::DeadHost,
        (Kind::Hush, Direction::Both | Direction::From) => Expect::Hush,
        (Kind::HungProcess(_), Direction::Both | Direction::From) => Expect::HungProcess,
        (Kind::DeadProcess(_), Direction::Both) => Expect::DeadProcess,
        (Kind::Unreachable(code), Direction::Both) => Expect::Unreachable(Some(code)),
        (Kind::Rebooted, Direction::Both) => {
            return Err("a probe cannot verify a fault on existing connections");
        }
        (Kind::Hush | Kind::HungProcess(_), Direction::To)
        | (Kind::DeadProcess(_) | Kind::Unreachable(_) | Kind::Rebooted, Direction::To | Direction::From) => {
            return Err("a probe cannot verify a one-way fault of this kind");
        }
    };
    // A dead or unreachable host behaves the same on every port. A running host does not.
    let has_ports = fault.peers.iter().all(|peer| peer.ports.is_some());
    let can_use_port = has_ports || matches!(kind, Kind::DeadHost | Kind::Unreachable(_));
    // A `dead-host` fault that is limited to some ports does not block ping.
    let can_use_ping =
        kind != Kind::DeadHost || fault.peers.iter().all(|peer| peer.ports.is_none() || peer.is_published());
    let applies = |probe: &Probe| match probe {
        Probe::Connect => can_use_port && proto != Proto::Udp,
        Probe::Udp | Probe::UdpRecverr => can_use_port && proto != Proto::Tcp,
        Probe::Ping => can_use_ping && proto.is_every(),
        _ => false,
    };
    let probes: Vec<_> = Probe::USUAL.into_iter().filter(applies).collect();
    if probes.is_empty() { Err("a probe needs a port to verify this fault") } else { Ok((expect, probes)) }
}

/// Chooses the socket addresses to probe.
fn targets(
    surveyed: &Surveyed,
    fault: &ActiveFault,
    peers: &[PeerSpec],
    report: &mut FaultVerdict,
) -> Result<Vec<SocketAddr>> {
    let is_named = !peers.is_empty();
    // Skip a peer's additional addresses, which may not be reachable from this namespace.
    let mut peers = if is_named { selected_peers(surveyed, fault, peers)? } else { named(&fault.peers) };
    peers.retain(|peer| !peer.is_published());
    if let Some(Kind::HungProcess(_)) = fault.kind() {
        peers = without_idle_localhost(&Snapshot::of(&surveyed.place.ns), peers)?;
    }
    let single = |peer: &&ResolvedPeer| is_single(&peer.net);
    for prefix in peers.iter().filter(|peer| !single(peer)) {
        let name = &fault.name;
        report
            .not_judged
            .push(format!("cannot probe the prefix {prefix}; run `playdead probe ADDR:PORT --fault {name}`"));
    }
    let mut targets: Vec<_> = peers.iter().filter(single).filter_map(|peer| affected_address(fault, peer)).collect();
    targets.dedup();
    if !is_named && targets.len() > MAX_ADDRESSES {
        report.notes.push(format!("probed {MAX_ADDRESSES} of {} addresses; pass the others as PEER", targets.len()));
        targets.truncate(MAX_ADDRESSES);
    }
    Ok(targets)
}

/// Removes the blocked addresses that have moved to this side of the partition.
fn skip_taken_over(
    place: &NetnsTarget,
    share: &Fault,
    targets: &mut Vec<SocketAddr>,
    report: &mut FaultVerdict,
) -> Result<()> {
    let addresses: Vec<_> = targets.iter().map(SocketAddr::ip).collect();
    for address in taken_over(&Snapshot::of(&place.ns), share, &addresses)? {
        report.notes.push(format!("{address} has moved to this side of the partition, so it was not probed"));
        targets.retain(|target| target.ip() != address);
    }
    Ok(())
}

/// The peer's address with the first of its ports that `--except` does not spare.
fn affected_address(fault: &ActiveFault, peer: &ResolvedPeer) -> Option<SocketAddr> {
    let address = peer.net.addr();
    let Ports { first, last } = peer.ports.unwrap_or(Ports { first: DISCARD_PORT, last: u16::MAX });
    let port = (first..=last).find(|port| !fault.except.iter().any(|exception| exception.names(address, *port)))?;
    Some(SocketAddr::new(address, port))
}

/// Whether `--with` and `--except` leave the traffic from this address affected.
fn affects_source(fault: &ActiveFault, source: IpAddr) -> bool {
    let is_excepted = fault.except.iter().any(|exception| exception.ports.is_none() && exception.net.contains(&source));
    !is_excepted && (fault.with.is_empty() || fault.with.iter().any(|with| with.contains(&source)))
}

/// Resolves `specs` and checks that each is a peer of the fault. A spec without a port inherits that peer's ports.
fn selected_peers(surveyed: &Surveyed, fault: &ActiveFault, specs: &[PeerSpec]) -> Result<Vec<ResolvedPeer>> {
    let mut named = Vec::new();
    let resolved = specs.iter().map(|peer| resolve_peer(&surveyed.place, peer, false));
    for mut target in resolved.collect::<Result<Vec<_>>>()?.concat() {
        if fault.except.iter().any(|exception| exception.covers(&target)) {
            bail!(Usage(format!("{target} is excluded from fault {} by --except", fault.name)));
        }
        let covers_target = |peer: &&ResolvedPeer| {
            peer.meets(&target) && target.ports.is_none_or(|own| peer.names(target.net.addr(), own.first))
        };
        let Some(peer) = fault.peers.iter().chain(published::blocked(fault)).find(covers_target) else {
            return Err(Usage(format!("{target} is not a peer of fault {}", fault.name)).into());
        };
        target.ports = target.ports.or(peer.ports);
        named.push(target);
    }
    Ok(named)
}

/// Filters out targets that are local to `from`, have no route from it, or are outside the fault's scope. Adds the
/// reasons to `report`.
fn verifiable_targets(
    from: &NetnsTarget,
    place: &NetnsTarget,
    fault: &ActiveFault,
    targets: &[SocketAddr],
    report: &mut FaultVerdict,
) -> Result<Vec<SocketAddr>> {
    let mut usable = Vec::new();
    let is_other_namespace = from.ns.id()? != place.ns.id()?;
    for target in targets {
        let source = in_place(&from.label);
        let reason = match source_address(&from.ns, *target)? {
            // In another namespace, a loopback address refers to a different host.
            _ if is_other_namespace && target.ip().is_loopback() => {
                if targets.iter().any(|other| !other.ip().is_loopback()) {
                    continue;
                }
                format!("{} is reachable only {}", target.ip(), in_place(&place.label))
            }
            None => format!("no route to {} {source}", target.ip()),
            Some(own) if own == target.ip() && !own.is_loopback() => {
                format!("{} is a local address {source}", target.ip())
            }
            Some(own) if !affects_source(fault, own) => {
                format!("the fault does not match traffic from {own} ({source}) to {}", target.ip())
            }
            Some(_) => {
                usable.push(*target);
                continue;
            }
        };
        report.not_judged.push(format!("{reason}; use --from to probe from another namespace"));
    }
    Ok(usable)
}

/// Checks that the probes hit the fault's rules. If not, something else caused the symptoms. `rebooted` is exempt
/// because it matches only connections opened before the fault.
fn count_hits(surveyed: &Surveyed, fault: &ActiveFault, direction: Direction, report: &mut FaultVerdict) -> Result<()> {
    let Some(after) = read(&surveyed.nft)?.into_iter().find(|after| after.name == fault.name) else {
        report.differs.push("the fault was healed during the probe".into());
        return Ok(());
    };
    if !after.is_active() {
        report.differs.push("the fault expired during the probe".into());
    }
    let to = after.to.since(fault.to);
    let from = after.from.since(fault.from);
    if to.packets + from.packets == 0 {
        match direction {
            Direction::From => report.not_judged.push(NO_INBOUND_PACKET.into()),
            _ => report.differs.push("no probe packet matched the fault's rules".into()),
        }
    }
    report.hits_of_look = Some(BothHits { to, from, ..BothHits::default() });
    Ok(())
}
