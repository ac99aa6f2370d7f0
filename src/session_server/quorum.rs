//! The `quorum` request. Reading the nodes needs the caller's files and programs, and checking local ones needs root.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use serde::Deserialize;
use serde_json::{Map, Value};

use super::caller::{distrust, is_trusted};
use super::channel::parse;
use super::target::parse_node;
use crate::cluster::{
    Cluster, HEALTH_TIMEOUT, KubeOptions, KubeSource, MemberSource, Node, OtherNames, stateful_set_deadlock,
};
use crate::error::Usage;
use crate::fault::{Texts, time};
use crate::inject::NetnsSelector;
use crate::ops::{Credentials, Executor, HealthRequest, QuorumReport, TargetSelector};
use crate::render::{self, Rendered};
use crate::session::sudo::RootSession;

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
struct QuorumRequest {
    members: Option<Vec<Value>>,
    nodes: Option<PathBuf>,
    kube: Option<Texts>,
    kube_context: Option<String>,
    kube_namespace: Option<String>,
    kube_agent_namespace: Option<String>,
    kubeconfig: Option<PathBuf>,
    check: Option<Texts>,
    wait: Option<TimeLimit>,
    timeout: Option<TimeLimit>,
}

#[derive(Clone, Copy, Deserialize)]
struct TimeLimit(#[serde(with = "time::in_json::nonzero")] Duration);

/// A request whose nodes have been read.
struct Query {
    cluster: Cluster,
    notes: Vec<String>,
    wait: Option<TimeLimit>,
    timeout: Option<TimeLimit>,
}

/// The request's target is a further observer. A relay passes its `root` session, and reads the nodes as the caller.
pub(super) fn run(
    request: Map<String, Value>,
    observer: Option<NetnsSelector>,
    root: Option<&Arc<RootSession>>,
    is_strict: bool,
) -> Result<Rendered> {
    let Query { cluster, mut notes, wait, timeout } = Query::read(request, root.is_some() || is_trusted())?;
    let cluster = Arc::new(cluster);
    let wait = wait.map(|limit| limit.0);
    let executor = match root.filter(|_| observer.is_some() || cluster.members().any(Node::is_local)) {
        Some(root) => {
            let credentials = Credentials { of_nodes: true, of_etcd_urls: false };
            Executor::through(Arc::clone(root), Arc::clone(&cluster), credentials)?
        }
        None => Executor::direct(Arc::clone(&cluster)),
    };
    let (mut watch, member_notes) = executor.watch_health(HealthRequest {
        etcd: None,
        from: Vec::new(),
        selectors: Vec::from_iter(observer.map(TargetSelector::Namespace)),
        needs_quorum: wait.is_some(),
        timeout: timeout.map_or(HEALTH_TIMEOUT, |limit| limit.0),
    })?;
    notes.extend(member_notes);
    let report =
        QuorumReport::poll(wait, is_strict, || watch.check(), |snapshot| stateful_set_deadlock(&cluster, snapshot))?;
    Ok(Rendered { notes, ..render::quorum::render(&report) })
}

impl Query {
    fn read(mut request: Map<String, Value>, is_trusted: bool) -> Result<Self> {
        request.remove("do");
        let QuorumRequest {
            members,
            nodes,
            kube,
            kube_context: context,
            kube_namespace: namespace,
            kube_agent_namespace: agent_namespace,
            kubeconfig,
            check,
            wait,
            timeout,
        } = parse(request)?;
        let has_kube_options =
            kubeconfig.is_some() || [&context, &namespace, &agent_namespace].iter().any(|one| one.is_some());
        ensure!(kube.is_some() || !has_kube_options, Usage("kubeconfig and the kube-* fields need kube".into()));
        let source = match (members, nodes, kube) {
            (Some(members), None, None) => {
                MemberSource::Selectors(members.into_iter().map(parse_node).collect::<Result<_>>()?)
            }
            (None, Some(_), None) | (None, None, Some(_)) if !is_trusted => bail!(distrust()),
            (None, Some(path), None) => MemberSource::Path(path),
            (None, None, Some(kube)) => {
                let options = KubeOptions { kubeconfig, context, namespace, agent_namespace };
                MemberSource::Kube(Box::new(KubeSource {
                    workloads: kube.into_list(),
                    options,
                    ..KubeSource::default()
                }))
            }
            _ => bail!(Usage("quorum needs exactly one of members, nodes and kube".into())),
        };
        let (members, notes) = source.read(&check.map_or_default(Texts::into_list))?;
        Ok(Self { cluster: Cluster::new(members, OtherNames::Rejected), notes, wait, timeout })
    }
}
