//! The namespace in which `--inside` runs a command.

use anyhow::Result;
use serde::{Deserialize, Serialize};

use super::targets::{TargetSelector, Targets};
use crate::cluster::Cluster;
use crate::linux::netns::{NetNs, NetNsLocator};
use crate::linux::rights::{Capability, Rights};

/// A local target. This is only a description, so holding it gives no access to the namespace.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Inside {
    namespace: NetNsLocator,
    /// For a node, the lines of `/etc/hosts` that resolve the names of all nodes.
    hosts: String,
}

impl Inside {
    /// The error if a command line selects no target, or several.
    pub(crate) const NEEDS_ONE_TARGET: &str = "--inside needs exactly one --container, --netns, --node, --pod or --pid";

    /// Fails for a remote node, and for a service with several replicas.
    pub(crate) fn find(cluster: &Cluster, place: &TargetSelector) -> Result<Self> {
        let target = Targets::open(cluster, std::slice::from_ref(place))?.into_single("--inside")?;
        let hosts = if place.node().is_some() { node_hosts(cluster)? } else { String::new() };
        Ok(Self { namespace: target.ns.locator()?, hosts })
    }

    /// Start the command with [`NetNs::run_with_etc`].
    pub(crate) fn open(&self) -> Result<NetNs> {
        Ok(self.namespace.open()?.with_hosts(&self.hosts))
    }
}

/// The lines of `/etc/hosts` for the nodes and their groups. Empty if this process could not apply them, because a
/// mount namespace requires `CAP_SYS_ADMIN`.
pub(crate) fn node_hosts(cluster: &Cluster) -> Result<String> {
    if !Rights::read()?.has(Capability::SysAdmin) {
        return Ok(String::new());
    }
    cluster.resolve(|node| node.via().is_none())?;
    let lines = cluster.nodes().iter().flat_map(|node| {
        let group = node.group.as_deref().filter(|group| *group != node.name).unwrap_or_default();
        let addresses = cluster.last_known_addresses(&node.name);
        addresses.into_iter().map(move |address| format!("{address} {} {group}\n", node.name))
    });
    Ok(lines.collect())
}
