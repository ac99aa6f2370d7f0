//! Lists the faults that the kernels have.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Error, Result};
use serde::{Deserialize, Serialize};

use super::remote::{Operation, call_all};
use super::targets::SearchTargets;
use crate::cluster::{Cluster, LOGIN_TIMEOUT, Node};
use crate::fault::{Contact, Name, PartitionExtent};
use crate::id::ProcessId;
use crate::inject::{
    ActiveFault, BothHits, FaultDocument, FaultView, Listing, NetnsSelector, ShareCount, Surveyed, contacts, faults_of,
    owners,
};
use crate::linux::process::table_owner;

/// The fields are documented in docs/json.md.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct FaultStatus {
    #[serde(flatten)]
    pub(crate) fault: FaultDocument,
    /// The container or pod behind a namespace that was found by searching the host.
    #[serde(flatten)]
    pub(crate) owner: Option<NetnsSelector>,
    pub(crate) active: bool,
    pub(crate) damage: Option<String>,
    pub(crate) stale: Option<String>,
    /// The table comment, if this release cannot parse it.
    pub(crate) unrecognized: Option<String>,
    /// The version of playdead that injected the fault.
    pub(crate) version: Option<String>,
    pub(crate) partition: Option<PartitionExtent>,
    pub(crate) late_devices: Vec<String>,
    pub(crate) lease_ms: Option<u64>,
    pub(crate) left_ms: Option<u64>,
    pub(crate) held: bool,
    pub(crate) holder_pid: Option<ProcessId>,
    pub(crate) hits: BothHits,
    /// Only for a scoped fault.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) contacted: Option<BTreeSet<Contact>>,
}

impl FaultStatus {
    pub(super) fn new(place: &str, fault: &ActiveFault) -> Self {
        let ms = |duration: Duration| u64::try_from(duration.as_millis()).ok();
        Self {
            fault: FaultDocument::of_active(place, fault),
            owner: None,
            active: fault.is_active(),
            damage: fault.damage(),
            stale: None,
            unrecognized: if fault.meta.is_none() { Some(fault.comment.clone()) } else { None },
            version: fault.version.clone(),
            partition: fault.partition(),
            late_devices: fault.late.clone(),
            lease_ms: fault.lease().and_then(ms),
            left_ms: fault.left.and_then(ms),
            held: fault.owner.is_some(),
            holder_pid: None,
            hits: fault.hits(),
            contacted: None,
        }
    }

    /// The name of its namespace for the user.
    pub(crate) fn shown_place(&self) -> String {
        self.owner.as_ref().map_or_else(|| self.fault.place.clone(), ToString::to_string)
    }

    /// Warns about devices that were added after the fault.
    pub(crate) fn late_note(&self) -> Option<String> {
        if self.late_devices.is_empty() {
            return None;
        }
        let late = self.late_devices.join(", ");
        Some(format!("{late} appeared after the fault was injected; inject it again to cover new interfaces fully"))
    }
}

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct StatusReport {
    pub(crate) faults: Vec<FaultStatus>,
    #[serde(default)]
    pub(crate) notes: Vec<String>,
    /// A namespace that cannot be read does not hide the others.
    #[serde(default, with = "crate::error::as_reports")]
    pub(crate) errors: Vec<Error>,
}

pub(crate) fn status(cluster: &Cluster, scope: SearchTargets) -> Result<StatusReport> {
    if let Some(nodes) = scope.remote_nodes() {
        return Ok(remote_status(nodes, matches!(scope, SearchTargets::AllNodes(_))));
    }
    let is_search = matches!(scope, SearchTargets::Everywhere);
    let survey = scope.survey()?;
    let mut faults = describe(cluster, &survey.found);
    if is_search {
        let owners = owners(faults.iter().map(|status| status.fault.place.as_str()));
        for status in &mut faults {
            status.owner = owners.get(&status.fault.place).cloned();
        }
    }
    Ok(StatusReport { faults, notes: Vec::new(), errors: survey.failed })
}

pub(super) fn describe(cluster: &Cluster, surveyed: &[Surveyed]) -> Vec<FaultStatus> {
    let listing = Listing::new(surveyed);
    let mut described = Vec::new();
    for (namespace, fault) in faults_of(surveyed) {
        let place = &namespace.place;
        let mut status = FaultStatus::new(&place.label, fault);
        status.holder_pid = fault.owner.and_then(|owner| table_owner(&place.ns, owner).ok().flatten());
        if fault.scope.is_some() {
            status.contacted = contacts(&namespace.nft, &fault.name).ok();
        }
        if !fault.has_expired() {
            status.stale = FaultView::of_listed(fault, namespace, &listing, cluster).stale_reason();
        }
        described.push(status);
    }
    described
}

/// Reports missing shares only if all nodes were queried.
pub(super) fn remote_status(nodes: &[Node], is_whole_cluster: bool) -> StatusReport {
    let (replies, errors) = call_all::<StatusReport>(nodes, &Operation::Status {}, LOGIN_TIMEOUT);
    let caveats = replies.iter().flat_map(|reply| reply.notes.clone()).collect();
    let mut faults: Vec<_> = replies.into_iter().flat_map(|reply| reply.document.faults).collect();
    if is_whole_cluster && errors.is_empty() {
        check_remote_shares(&mut faults);
    }
    StatusReport { faults, notes: caveats, errors }
}

/// A single host cannot see that a share is missing on another.
fn check_remote_shares(faults: &mut [FaultStatus]) {
    let names: Vec<_> = faults.iter().map(|status| status.fault.name.clone()).collect();
    for status in faults.iter_mut().filter(|status| status.active) {
        let Some(PartitionExtent::Hosts(expected)) = status.partition else { continue };
        let found = names.iter().filter(|name| **name == status.fault.name).count();
        if let Some(reason) = FaultView::of_remote_shares(ShareCount { found, expected }).stale_reason() {
            status.stale = Some(reason);
        }
    }
}

impl StatusReport {
    /// Those of the queried remote nodes that have one of these faults, or any fault if `names` is empty.
    pub(super) fn nodes_with(&self, queried: &[Node], names: &[Name]) -> Result<Vec<Node>> {
        let is_wanted =
            |fault: &FaultDocument| names.is_empty() || names.iter().any(|name| name.to_string() == fault.name);
        let has_one =
            |node: &&Node| self.faults.iter().any(|status| status.fault.place == node.name && is_wanted(&status.fault));
        let nodes: Vec<_> = queried.iter().filter(has_one).cloned().collect();
        anyhow::ensure!(
            !nodes.is_empty() || !self.errors.is_empty(),
            "no matching fault on any node; see `playdead status`"
        );
        Ok(nodes)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// One of two shares, as a remote node reports it.
    fn share(name: &str, stale: Option<&str>) -> FaultStatus {
        let mut status: FaultStatus = serde_json::from_value(json!({
            "place": "n1", "name": name, "kind": "partition", "peers": [], "with": [], "direction": "from",
            "proto": "all", "connections": "all", "since": "", "active": true, "stale": stale, "late_devices": [],
            "held": false, "hits": BothHits::default(),
        }))
        .unwrap();
        status.partition = Some(PartitionExtent::Hosts(2));
        status
    }

    #[test]
    fn counting_the_shares_keeps_what_a_node_has_found() {
        let mut faults = [share("whole", Some("restarted")), share("whole", None), share("half", None)];
        check_remote_shares(&mut faults);
        assert_eq!(faults[0].stale.as_deref(), Some("restarted"));
        assert_eq!(faults[1].stale, None);
        assert!(faults[2].stale.as_ref().unwrap().starts_with("only 1 of its 2 namespaces"));
    }
}
