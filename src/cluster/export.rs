//! Passes the nodes of this host from an unprivileged playdead to its root session.

use std::path::PathBuf;

use anyhow::Result;
use serde::{Deserialize, Serialize};

use super::check::{Access, Check, TlsFiles};
use super::node::{Commands, Node, NodeLocation, PortEvidence};
use super::resolve::{Cluster, OtherNames};
use super::server::Server;

/// A cluster without remote nodes, node commands, and paths of files to read.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub(crate) struct ExportedCluster {
    nodes: Vec<ExportedNode>,
    other_names: OtherNames,
    has_kube_pods: bool,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct ExportedNode {
    node: Node,
    location: Option<NodeLocation>,
    voter: Option<bool>,
    group: Option<String>,
    servers: Vec<Server>,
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

    pub(crate) fn import(self) -> Cluster {
        let Self { nodes, other_names, has_kube_pods } = self;
        let mut cluster = Cluster::new(nodes.into_iter().map(ExportedNode::import).collect(), other_names);
        cluster.has_kube_pods = has_kube_pods;
        cluster
    }
}

impl ExportedNode {
    /// Lists everything that root accepts from its caller. Do not use `..` or `_` here: a new field or variant must not
    /// compile until someone has decided that root cannot be made to run or open anything with it.
    fn import(self) -> Node {
        let Self { node, location, voter, group, servers, is_client, file } = self;
        let Access { tls, server_names, credentials, tokens, master_name } = node.access;
        Node {
            name: node.name,
            group,
            location: location.and_then(import_location),
            addresses: node.addresses,
            client_port: node.client_port,
            peer_port: node.peer_port,
            port_origins: node.port_origins,
            servers,
            is_client,
            check: node.check.map(import_check),
            // The contents of files that the caller has read.
            access: Access { tls, server_names, credentials, tokens, master_name },
            voter,
            file,

            // These would make root run a program or open a path.
            pod: None,
            tls_files: TlsFiles::default(),
            commands: Commands::default(),
            log: None,
            directory: PathBuf::new(),
            as_caller: false,

            // Root finds these itself.
            port_evidence: PortEvidence::default(),
            listing: None,
        }
    }
}

/// The session also rejects a namespace that is given by its path.
fn import_location(location: NodeLocation) -> Option<NodeLocation> {
    match location {
        NodeLocation::Local(_) | NodeLocation::Lab(_) => Some(location),
        NodeLocation::Via(_) => None,
    }
}

/// A check command would run as root, so it becomes a TCP check. Neither kind reports leaders or voters.
fn import_check(check: Check) -> Check {
    match check {
        Check::Command(_) => Check::Tcp,
        Check::Etcd
        | Check::Zookeeper
        | Check::Consul
        | Check::Cockroachdb
        | Check::Patroni
        | Check::Nats
        | Check::RedisSentinel
        | Check::Tcp
        | Check::Http(_) => check,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::ProcessId;
    use crate::inject::NetnsSelector;

    /// Without serialization in between, which also drops fields.
    #[test]
    fn root_gets_no_command_and_no_path_to_open() {
        let harmless = Node {
            name: "db".into(),
            location: Some(NodeLocation::Local(NetnsSelector::Pid(ProcessId(7)))),
            addresses: vec![[10, 0, 0, 1].into()],
            client_port: Some(80),
            voter: Some(false),
            check: Some(Check::Tcp),
            ..Node::default()
        };
        let sent = Node {
            check: Some(Check::Command("id".into())),
            commands: Commands { kill: Some("id".into()), ..Commands::default() },
            tls_files: TlsFiles { key: Some("key.pem".into()), ..TlsFiles::default() },
            log: Some("db.log".into()),
            directory: "work".into(),
            ..harmless.clone()
        };
        let imported = ExportedCluster::new(&Cluster::new(vec![sent], OtherNames::Rejected)).import();
        assert_eq!(imported.nodes(), [harmless]);
    }
}
