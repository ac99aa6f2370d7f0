//! Passes the nodes of this host from an unprivileged playdead to its root session.

use std::path::PathBuf;

use anyhow::Result;
use serde::{Deserialize, Serialize};

use super::check::Check;
use super::node::{Node, NodeLocation};
use super::resolve::{Cluster, OtherNames};
use super::server::Server;

/// A cluster without remote nodes, node commands, and paths of files to read.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub(crate) struct ExportedCluster {
    nodes: Vec<ExportedNode>,
    other_names: OtherNames,
    #[serde(default)]
    has_kube_pods: bool,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct ExportedNode {
    node: Node,
    location: Option<NodeLocation>,
    voter: Option<bool>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    group: Option<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    servers: Vec<Server>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    is_client: Option<bool>,
    /// Used only in messages.
    file: Option<PathBuf>,
}

impl ExportedCluster {
    pub(crate) fn new(cluster: &Cluster) -> Self {
        let local = cluster.nodes().iter().filter(|node| node.via().is_none()).map(|node| ExportedNode {
            node: node.clone(),
            location: node.location.clone(),
            voter: node.voter,
            group: node.group.clone(),
            servers: node.servers.clone(),
            is_client: node.is_client,
            file: node.file.clone(),
        });
        Self { nodes: local.collect(), other_names: cluster.other_names.clone(), has_kube_pods: cluster.has_kube_pods }
    }

    /// Adds the certificates and credentials that health checks need.
    pub(crate) fn load_access(&mut self) -> Result<()> {
        for ExportedNode { node, .. } in &mut self.nodes {
            node.access = node.load_access()?;
        }
        Ok(())
    }

    /// A check command would run as root, so it becomes a TCP check. Neither kind reports leaders or voters.
    pub(crate) fn import(self) -> Cluster {
        let nodes =
            self.nodes.into_iter().map(|ExportedNode { node, location, voter, group, servers, is_client, file }| {
                let check = if node.check_command().is_some() { Some(Check::Tcp) } else { node.check };
                Node { group, location, servers, is_client, check, voter, file, ..node }
            });
        let mut cluster = Cluster::new(nodes.collect(), self.other_names);
        cluster.has_kube_pods = self.has_kube_pods;
        cluster
    }
}
