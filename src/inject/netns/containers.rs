//! Finds the containers and pods behind namespaces.

use std::collections::{HashMap, HashSet};

use anyhow::Result;

use super::target::{NetnsSelector, NetnsTarget, everywhere};
use crate::id::{NetnsId, ProcessId};
use crate::linux::container::{Details, pod};
use crate::linux::netns::NetNs;
use crate::linux::process::table::ProcessTable;
use crate::linux::{container, process};

/// The container or pod of each of these labels from [`everywhere`] that has one.
pub(crate) fn owners<'a>(labels: impl IntoIterator<Item = &'a str>) -> HashMap<String, NetnsSelector> {
    let here = NetnsSelector::Here.to_string();
    let labels: HashSet<_> = labels.into_iter().filter(|label| *label != here).collect();
    if labels.is_empty() {
        return HashMap::new();
    }
    let targets = everywhere().into_iter().flatten().flatten().filter(|target| labels.contains(target.label.as_str()));
    let mut unnamed: HashMap<_, _> = targets.filter_map(|target| Some((target.ns.id().ok()?, target.label))).collect();
    let mut owners = HashMap::new();
    for (id, name) in pod::by_namespace() {
        owners.extend(unnamed.remove(&id).map(|label| (label, NetnsSelector::Pod(name))));
    }
    if may_have_container(&unnamed.keys().copied().collect()) {
        let mut containers = container::running().unwrap_or_default();
        containers.sort_by_key(|one| one.network_owner().is_some());
        for container in containers {
            let label = container.pid().and_then(namespace).and_then(|id| unnamed.remove(&id));
            owners.extend(label.map(|label| (label, NetnsSelector::Container(container.name().to_owned()))));
        }
    }
    owners
}

/// The containers in the namespaces of these targets, by namespace. Ignores pods.
pub(in crate::inject) fn in_targets<'a>(
    targets: impl IntoIterator<Item = &'a NetnsTarget>,
) -> Result<HashMap<NetnsId, Vec<Details>>> {
    let mut wanted = HashSet::new();
    let mut has_container = false;
    for target in targets.into_iter().filter(|target| !matches!(target.origin, NetnsSelector::Pod(_))) {
        wanted.insert(target.ns.id()?);
        has_container |= target.origin.is_container();
    }
    let mut found = HashMap::<_, Vec<_>>::new();
    if has_container || may_have_container(&wanted) {
        for container in container::running()? {
            if let Some(id) = container.pid().and_then(namespace).filter(|id| wanted.contains(id)) {
                found.entry(id).or_default().push(container);
            }
        }
    }
    Ok(found)
}

/// Avoids querying the engines, which is slow, about namespaces such as those of a lab.
fn may_have_container(namespaces: &HashSet<NetnsId>) -> bool {
    let is_inside = |pid: ProcessId| namespace(pid).is_some_and(|id| namespaces.contains(&id));
    let is_of_container = |pid: &ProcessId| is_inside(*pid) && process::has_own_root(*pid);
    !namespaces.is_empty() && ProcessTable::default().pids().iter().any(is_of_container)
}

fn namespace(pid: ProcessId) -> Option<NetnsId> {
    NetNs::id_at(&NetNs::path_of_pid(pid)).ok()
}
