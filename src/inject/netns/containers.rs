//! Names the containers and pods behind namespaces that were found by searching the host.

use std::collections::{HashMap, HashSet};

use super::target::{Selector, everywhere};
use crate::linux::container::pod;
use crate::linux::netns::NetNs;
use crate::linux::{container, process};

/// The container or pod of each of these labels from [`everywhere`] that has one.
pub(crate) fn owners<'a>(labels: impl IntoIterator<Item = &'a str>) -> HashMap<String, Selector> {
    let here = Selector::Here.to_string();
    let labels: HashSet<_> = labels.into_iter().filter(|label| *label != here).collect();
    if labels.is_empty() {
        return HashMap::new();
    }
    let targets = everywhere().into_iter().flatten().flatten().filter(|target| labels.contains(target.label.as_str()));
    let mut unnamed: HashMap<_, _> = targets.filter_map(|target| Some((target.ns.id().ok()?, target.label))).collect();
    let namespace = |pid: u32| NetNs::id_at(&NetNs::path_of_pid(pid)).ok();
    let mut owners = HashMap::new();
    for (id, name) in pod::by_namespace() {
        owners.extend(unnamed.remove(&id).map(|label| (label, Selector::Pod(name))));
    }
    // The engines are slow to query, and most other namespaces belong to a lab.
    let is_unnamed = |pid: &u32| namespace(*pid).is_some_and(|id| unnamed.contains_key(&id));
    if process::all().filter(is_unnamed).any(process::has_own_root) {
        let mut containers = container::running();
        containers.sort_by_key(|one| one.network_owner().is_some());
        for container in containers {
            let label = container.pid().and_then(namespace).and_then(|id| unnamed.remove(&id));
            owners.extend(label.map(|label| (label, Selector::Container(container.name().to_owned()))));
        }
    }
    owners
}
