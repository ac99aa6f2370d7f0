//! Removes faults, whichever process injected them.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Error, Result};
use serde::{Deserialize, Serialize};

use super::dropped::DropReport;
use super::heal_verdict::EvidenceReport;
use super::remote::{Operation, call_all};
use super::request::HealRequest;
use super::status::status;
use super::targets::{SearchTargets, TargetSelector, Targets, nearby};
use crate::cluster::{Cluster, LOGIN_TIMEOUT, Node};
use crate::error::Exit;
use crate::fault::{Name, in_place, joined};
use crate::inject::{self, ActiveFault, NetnsSelector, concerns, everywhere, find_active, heal_caveat, owners};
use crate::linux::netlink::nft::Nft;
use crate::shell;

/// Maximum number of faults outside the scope that get their own note.
const MAX_LISTED: usize = 8;
const CLEANUP: &str = "in a cleanup step, add --no-require-hits";
const STRICT_CLEANUP: &str = "in a cleanup step, omit --strict and unset PLAYDEAD_STRICT";

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct HealReport {
    pub(crate) healed: Vec<FaultLocation>,
    /// Active faults outside the scope.
    elsewhere: Vec<FaultLocation>,
    unknown: Vec<UnknownName>,
    pub(crate) notes: Vec<String>,
    /// Whether something that the user named may still be broken.
    pub(crate) is_incomplete: bool,
    /// Why the verdict fails.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) problems: Vec<String>,
    /// What the kernels knew before the heal. Only a host's reply to its controller still has it.
    #[serde(skip_serializing_if = "EvidenceReport::is_empty")]
    evidence: EvidenceReport,
    /// Healing continues after an error.
    #[serde(with = "crate::error::as_reports")]
    pub(crate) errors: Vec<Error>,
    /// Set if a single namespace was healed. Dropping it waits until the kernel has freed the deleted rules.
    #[serde(skip)]
    pub(crate) socket: Option<Nft>,
}

impl HealReport {
    /// Replaces the evidence by the problems that it shows. A fault that is gone has left no evidence.
    pub(crate) fn judge(&mut self, request: &HealRequest) {
        let evidence = std::mem::take(&mut self.evidence);
        if !request.needs_verdict() {
            return;
        }
        let healed = self.healed.iter().map(|healed| (&healed.name, healed.place.as_str())).collect();
        let verdict = evidence.judge(&healed, request);
        self.problems.extend(verdict.problems);
        self.notes.extend(verdict.notes);
        // A namespace that could not be read has usually failed the heal in the same way.
        if self.errors.is_empty() {
            self.errors = evidence.errors;
        }

        let cure = if request.strict { STRICT_CLEANUP } else { CLEANUP };
        for UnknownName { name, .. } in &self.unknown {
            self.problems.push(format!("{name} was not active, so its hits cannot be checked; {cure}"));
        }
    }

    pub(crate) fn require_fault_if_strict(&mut self, request: &HealRequest) {
        if request.strict && self.healed.is_empty() && self.problems.is_empty() {
            self.problems.push(format!("no fault was healed, so there are no hits to check; {STRICT_CLEANUP}"));
        }
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct FaultLocation {
    pub(crate) place: String,
    /// The container or pod behind a namespace that was found by searching the host.
    #[serde(flatten)]
    pub(crate) owner: Option<NetnsSelector>,
    pub(crate) name: Name,
    /// Only the process that held a slow fault knows this.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) dropped: Option<DropReport>,
}

impl FaultLocation {
    pub(crate) fn new(place: String, name: Name) -> Self {
        Self { place, owner: None, name, dropped: None }
    }

    /// The name of its namespace for the user.
    pub(crate) fn shown_place(&self) -> String {
        self.owner.as_ref().map_or_else(|| self.place.clone(), ToString::to_string)
    }
}

/// A name or peer that matches no fault.
#[derive(Serialize, Deserialize)]
struct UnknownName {
    name: String,
    /// If other faults are active, the name may be mistyped.
    others_active: bool,
}

/// The name of a service stands for its replicas as peers, unless a fault has that name.
pub(super) fn expand_services(cluster: &Cluster, names: Vec<String>) -> Result<Vec<String>> {
    let expand = |name: String| {
        let service = name.strip_suffix('.').unwrap_or(&name);
        if cluster.replicas(service).next().is_none() {
            return Ok(vec![name]);
        }
        let nodes = cluster.nodes().iter().filter(|node| cluster.require_present(node).is_ok());
        let selectors: Vec<_> = nodes.map(|node| TargetSelector::Node(node.name.clone())).collect();
        let faults = status(cluster, SearchTargets::AllNodes(Targets::open(cluster, &selectors)?))?.faults;
        let is_fault = faults.iter().any(|status| status.fault.name == name);
        if is_fault { Ok(vec![name]) } else { cluster.expand_to_running(service) }
    };
    Ok(names.into_iter().map(expand).collect::<Result<Vec<_>>>()?.concat())
}

/// Heals without a verdict.
pub(crate) fn heal(scope: SearchTargets, request: &HealRequest) -> Result<HealReport> {
    let mut report = match scope.remote_nodes() {
        Some(nodes) => heal_remote(nodes, matches!(scope, SearchTargets::AllNodes(_)), request),
        None => heal_local(scope, request)?,
    };
    for UnknownName { name, others_active } in report.unknown.iter().filter(|_| !request.among_others) {
        report.is_incomplete |= others_active;
        report.notes.push(if *others_active {
            format!("no fault named {name}, but other faults are active; see `playdead status`")
        } else {
            format!("no fault named {name}; it may have expired or been removed, e.g. by `systemctl reload nftables`")
        });
    }
    Ok(report)
}

/// Like [`heal`], but keeps the evidence for [`HealReport::judge`].
pub(crate) fn heal_with_evidence(cluster: &Cluster, scope: SearchTargets, request: &HealRequest) -> Result<HealReport> {
    // Remote hosts read their own.
    if !request.needs_verdict() || scope.remote_nodes().is_some() {
        return heal(scope, request);
    }
    let evidence = EvidenceReport::read(cluster, scope.try_clone()?, &request.names);
    Ok(HealReport { evidence, ..heal(scope, request)? })
}

fn heal_local(scope: SearchTargets, request: &HealRequest) -> Result<HealReport> {
    let names = &request.names;
    let lenient = scope.is_lenient();
    let is_default_scope = matches!(scope, SearchTargets::Nearby);
    let local = inject::heal(scope.namespaces()?, names, lenient, request.wait);
    inject::sweep_scopes();
    let socket = <[Nft; 1]>::try_from(local.sockets).ok().map(|[only]| only);

    // A healed partition may have more shares outside the scope.
    let healed_names = local.healed.iter().filter(|_| !names.is_empty()).map(|(_, name)| name.to_string());
    let sought: Vec<_> = local.unknown.iter().cloned().chain(healed_names).collect();
    let searches = is_default_scope && (names.is_empty() || !sought.is_empty());
    let elsewhere = if searches { find_elsewhere(&sought)? } else { Vec::new() };

    let is_elsewhere = |name: &str| elsewhere.iter().any(|(_, fault)| concerns(fault, name));
    let unknown: BTreeSet<_> = local.unknown.iter().filter(|name| !is_elsewhere(name)).cloned().collect();
    let outside: Vec<_> = elsewhere.iter().map(|(origin, fault)| (origin.to_string(), fault.name.clone())).collect();
    let unnamed = local.healed.iter().filter(|_| lenient && !is_default_scope).chain(&outside);
    let owners = owners(unnamed.map(|(place, _)| place.as_str()));
    let location =
        |(place, name)| FaultLocation { owner: owners.get(&place).cloned(), ..FaultLocation::new(place, name) };
    let by_owner = |origin: &NetnsSelector| owners.get(&origin.to_string()).unwrap_or(origin).clone();
    let elsewhere: Vec<_> = elsewhere.into_iter().map(|(origin, fault)| (by_owner(&origin), fault)).collect();
    Ok(HealReport {
        healed: local.healed.into_iter().map(location).collect(),
        elsewhere: outside.into_iter().map(location).collect(),
        unknown: unknown.into_iter().map(|name| UnknownName { name, others_active: local.others_stay }).collect(),
        notes: [elsewhere_notes(&elsewhere), local.notes].concat(),
        is_incomplete: local.peer_stays || (!local.unknown.is_empty() && !elsewhere.is_empty()),
        problems: Vec::new(),
        evidence: EvidenceReport::default(),
        errors: local.failed,
        socket,
    })
}

fn find_elsewhere(names: &[String]) -> Result<Vec<(NetnsSelector, ActiveFault)>> {
    let healed: Vec<_> = nearby()?.iter().filter_map(|target| target.ns.id().ok()).collect();
    let others = everywhere()?.flatten().filter(|target| target.ns.id().is_ok_and(|id| !healed.contains(&id)));
    Ok(find_active(others.map(Ok), names))
}

fn elsewhere_notes(elsewhere: &[(NetnsSelector, ActiveFault)]) -> Vec<String> {
    let mut by_name: BTreeMap<&Name, Vec<&NetnsSelector>> = BTreeMap::new();
    for (origin, fault) in elsewhere {
        by_name.entry(&fault.name).or_default().push(origin);
    }
    let mut notes = Vec::new();
    for (name, origins) in by_name.iter().take(MAX_LISTED) {
        let option = match origins[..] {
            [NetnsSelector::Pid(pid)] => format!("--pid {pid}"),
            [NetnsSelector::NetNs(netns)] => shell::option("--netns", netns),
            [NetnsSelector::Container(container)] => shell::option("--container", container),
            [NetnsSelector::Pod(pod)] => shell::option("--pod", pod),
            _ => "--everywhere".into(),
        };
        let namespaces = joined(origins.iter().map(|origin| in_place(&origin.to_string())), ", ");
        let caveat = heal_caveat(elsewhere.iter().any(|(_, fault)| fault.name == **name && fault.owner.is_some()));
        notes.push(format!("{name} is still active {namespaces}; run `playdead heal {name} {option}`{caveat}"));
    }
    if by_name.len() > MAX_LISTED {
        let more = by_name.len() - MAX_LISTED;
        notes.push(format!("{more} more in other namespaces; `playdead heal --everywhere` heals all users' faults, and ends the commands that hold them"));
    }
    notes
}

fn heal_remote(nodes: &[Node], is_whole_cluster: bool, request: &HealRequest) -> HealReport {
    let request = request.for_host();
    let (replies, errors) = call_all::<HealReport>(nodes, &Operation::Heal(&request), LOGIN_TIMEOUT + request.wait);
    let mut report = HealReport { errors, ..HealReport::default() };
    let mut unknown = BTreeMap::<_, Vec<_>>::new();
    for reply in replies {
        report.healed.extend(reply.document.healed);
        report.evidence.add(reply.document.evidence);
        report.notes.extend(reply.notes);
        report.is_incomplete |= reply.code != Exit::Success;
        for UnknownName { name, others_active } in reply.document.unknown {
            unknown.entry(name).or_default().push(others_active);
        }
    }
    if is_whole_cluster && report.errors.is_empty() {
        report.evidence.check_remote_shares();
    }
    unknown.retain(|_, per_node| per_node.len() == nodes.len());
    report.unknown.extend(
        unknown.into_iter().map(|(name, per_node)| UnknownName { name, others_active: per_node.contains(&true) }),
    );
    report
}
