//! Connects to the user's own cluster. Its URL or nodes file may omit addresses and learners, so the members are asked.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, bail, ensure};

use super::{Etcd, Member};
use crate::cleanup::cancel::CancelToken;
use crate::cluster::{
    Check, ClientEndpoints, Cluster, EndpointFinder, EtcdCluster, EtcdRoutes, Node, Observer, OtherNames, Snapshot,
    TlsFiles, poll_health,
};
use crate::error::Usage;
use crate::fault::{Members, parse_endpoint};
use crate::inject::NetnsTarget;
use crate::linux::thread::at_once;

/// For a cluster that has just been started. If it stays unhealthy, the first round reports that.
const START_TIMEOUT: Duration = Duration::from_secs(10);

/// The namespace in which the request and the checks run.
pub(crate) struct RequestNamespace {
    pub(crate) target: NetnsTarget,
    /// Whether the service runs there too, and so has the same loopback.
    pub(crate) has_service: bool,
}

impl Etcd {
    /// The members among the nodes. If one of them is not on this host, all are checked from `namespace`, because a login
    /// to a failing member could hang. `tls_files` are for the members that have none of their own.
    pub(crate) fn of_nodes(
        cluster: &Cluster,
        tls_files: &TlsFiles,
        namespace: &RequestNamespace,
        cancel: &CancelToken,
    ) -> Result<Self> {
        cluster.require_members()?;
        if let Some(other) = cluster.members().find(|member| member.check != Some(Check::Etcd)) {
            bail!(Usage(format!(
                "--etcd needs check = \"etcd\" on every member, but {} has a different check",
                other.name
            )));
        }
        let cluster = Arc::new(with_default_tls(cluster, tls_files));
        let mut nodes = Vec::new();
        for resolved in cluster.resolve(Node::is_member)? {
            resolved.require_running()?;
            nodes.push(resolved.node);
        }

        let mut etcd = if nodes.iter().all(Node::is_local) {
            Self::new(nodes, cluster, None)?
        } else {
            Self::seen_from(namespace, nodes)?
        };
        etcd.tls_files = etcd.members[0].node.tls_files.clone();
        etcd.separate_learners(cancel)?;
        etcd.complete_endpoints(namespace, None)?;
        Ok(etcd)
    }

    /// The members that the one at `contact` lists.
    pub(crate) fn at_url(contact: &str, namespace: &RequestNamespace) -> Result<Self> {
        let listed = EtcdCluster::discover(&namespace.target.ns, contact)?;
        let nodes = EtcdRoutes::new(&[contact]).nodes(&listed, &listed.select(Members::All)?);

        let mut etcd = Self::seen_from(namespace, nodes)?;
        etcd.tls_files = TlsFiles::for_etcd_urls();
        etcd.url_port = parse_endpoint(contact).map(|(_, port)| port);
        etcd.complete_endpoints(namespace, Some(contact))?;
        Ok(etcd)
    }

    fn seen_from(namespace: &RequestNamespace, nodes: Vec<Node>) -> Result<Self> {
        let unlocated = nodes.iter().map(|node| Node { location: None, pod: None, ..node.clone() });
        let checked = Arc::new(Cluster::new(unlocated.collect(), OtherNames::Rejected));
        Self::new(nodes, checked, Some(Observer::Namespace(namespace.target.try_clone()?)))
    }

    fn separate_learners(&mut self, cancel: &CancelToken) -> Result<()> {
        let is_done = |snapshot: &Snapshot| snapshot.is_healthy() || cancel.is_cancelled();
        let snapshot = poll_health(START_TIMEOUT, || self.check_health(), is_done)?;
        ensure!(!cancel.is_cancelled(), "interrupted by a signal");
        for learner in self.members.extract_if(.., |member| !snapshot.is_voter(&member.node.name)) {
            self.learners.extend(learner.endpoints.all);
        }
        ensure!(!self.members.is_empty(), "the cluster has no voting members");
        Ok(())
    }

    /// If the service uses an address that this misses, each round reports it as unknown.
    fn complete_endpoints(&mut self, namespace: &RequestNamespace, contact: Option<&str>) -> Result<()> {
        let finder = EndpointFinder::new(&namespace.target.ns, contact)?;
        let results = at_once(self.members.iter().map(|member| || self.find(&finder, member, namespace)).collect());
        for (member, result) in self.members.iter_mut().zip(results) {
            match result {
                Ok(found) => member.endpoints = found,
                Err(error) => log::debug!("cannot find further addresses of {}: {error:#}", member.node.name),
            }
        }
        Ok(())
    }

    fn find(&self, finder: &EndpointFinder, member: &Member, namespace: &RequestNamespace) -> Result<ClientEndpoints> {
        let mut found = finder.complete(&self.member(&member.node.name)?, &member.endpoints)?;
        if !namespace.has_service {
            found.all.retain(|address| !address.ip().is_loopback() || member.endpoints.all.contains(address));
        }
        Ok(found)
    }
}

fn with_default_tls(cluster: &Cluster, tls_files: &TlsFiles) -> Cluster {
    let mut nodes = cluster.nodes().to_vec();
    for node in nodes.iter_mut().filter(|node| node.is_member() && node.tls_files == TlsFiles::default()) {
        node.tls_files = tls_files.clone();
    }
    Cluster::new(nodes, OtherNames::Rejected)
}
