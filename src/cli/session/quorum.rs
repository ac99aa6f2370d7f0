//! The `quorum` request. Reading the nodes needs the caller's files and programs, and checking local ones needs root.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::caller::{distrust, is_trusted, reject_paths};
use super::parse;
use super::target::{self, parse_node};
use crate::cli::out::Outcome;
use crate::cli::quorum::report;
use crate::cluster::{
    Cluster, ExportedCluster, HEALTH_TIMEOUT, KubeOptions, KubeSource, MemberSource, Node, Observer, OtherNames,
    check_health, stateful_set_deadlock, validate_members,
};
use crate::error::{Missing, Usage};
use crate::fault::time;
use crate::inject::Selector;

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

/// Not split at commas, because a label selector or an HTTP path may contain them.
#[derive(Deserialize)]
#[serde(untagged, expecting = "expected a string or a list of strings")]
enum Texts {
    One(String),
    Several(Vec<String>),
}

impl Texts {
    fn into_list(self) -> Vec<String> {
        match self {
            Self::One(text) => vec![text],
            Self::Several(texts) => texts,
        }
    }
}

#[derive(Clone, Copy, Serialize, Deserialize)]
struct TimeLimit(#[serde(with = "time::in_json::nonzero")] Duration);

/// A request whose nodes have been read.
struct Query {
    cluster: Cluster,
    notes: Vec<String>,
    wait: Option<TimeLimit>,
    timeout: Option<TimeLimit>,
}

/// A [`Query`] on its way to the root session. It comes from a user who must not gain root.
#[derive(Serialize, Deserialize)]
#[serde(tag = "do", rename = "relayed-quorum")]
pub(super) struct RelayedQuorum {
    cluster: ExportedCluster,
    notes: Vec<String>,
    wait: Option<TimeLimit>,
    timeout: Option<TimeLimit>,
}

/// What the relay does with a request.
pub(super) enum Dispatch {
    Root(Map<String, Value>),
    Done(Outcome),
}

/// Answers a request that did not come through a relay. The request's target is a further observer.
pub(super) fn run(request: Map<String, Value>, observer: Option<Selector>) -> Result<Outcome> {
    Query::read(request, is_trusted())?.run(observer)
}

pub(super) fn run_relayed(request: RelayedQuorum, observer: Option<Selector>) -> Result<Outcome> {
    let RelayedQuorum { cluster, notes, wait, timeout } = request;
    let cluster = cluster.import();
    reject_paths(&[], &cluster)?;
    Query { cluster, notes, wait, timeout }.run(observer)
}

/// Reads the nodes as the caller. Checks them too, unless that needs a namespace of this host.
pub(super) fn dispatch(mut request: Map<String, Value>) -> Result<Dispatch> {
    let observer = target::FIELDS.into_iter().filter_map(|field| request.remove_entry(field));
    let mut relayed: Map<_, _> = observer.collect();
    let query = Query::read(request, true)?;
    let is_local = |member: &Node| member.location.is_some() && member.via().is_none();
    if relayed.is_empty() && !query.cluster.members().any(is_local) {
        return query.run(None).map(Dispatch::Done);
    }
    require_exportable(&query.cluster)?;
    let Query { cluster, notes, wait, timeout } = query;
    let mut cluster = ExportedCluster::new(&cluster);
    cluster.load_access()?;
    let fields = serde_json::to_value(RelayedQuorum { cluster, notes, wait, timeout })?;
    relayed.append(&mut serde_json::from_value(fields)?);
    Ok(Dispatch::Root(relayed))
}

/// Exporting leaves out remote members and check commands, which would change the verdict.
fn require_exportable(cluster: &Cluster) -> Result<()> {
    for member in cluster.members() {
        let feature = match (member.via(), member.check_command()) {
            (Some(_), _) => "checking local and remote nodes together",
            (None, Some(_)) => "running a check command in the node's namespace",
            (None, None) => continue,
        };
        bail!(Missing(format!("node {}: {feature} needs a client that runs as root", member.name)));
    }
    Ok(())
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
        let (members, notes) = source.read(&check.map(Texts::into_list).unwrap_or_default())?;
        Ok(Self { cluster: Cluster::new(members, OtherNames::Rejected), notes, wait, timeout })
    }

    fn run(self, observer: Option<Selector>) -> Result<Outcome> {
        let Self { cluster, mut notes, wait, timeout } = self;
        let observers = Vec::from_iter(observer.map(|selector| selector.open().map(Observer::Namespace)).transpose()?);
        notes.extend(validate_members(&cluster, wait.is_some())?);
        let check = || check_health(&cluster, &observers, timeout.map_or(HEALTH_TIMEOUT, |limit| limit.0));
        let outcome = report(wait.map(|limit| limit.0), check, |snapshot| stateful_set_deadlock(&cluster, snapshot))?;
        Ok(Outcome { notes, ..outcome })
    }
}
