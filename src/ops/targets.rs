//! Where an operation acts.

use anyhow::{Error, Result, bail};
use serde::{Deserialize, Serialize};

use crate::cluster::{Cluster, Node, ResolvedNode};
use crate::error::{Missing, NotRunning, Usage, all_of, is_of};
use crate::inject::{NetnsSelector, NetnsTarget, Survey, deduplicate, everywhere};
use crate::lab;
use crate::linux::process::file_limit::allow_more_files;
use crate::linux::process::tool::is_timeout;

/// A namespace as the user named it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum TargetSelector {
    Namespace(NetnsSelector),
    Node(String),
}

impl TargetSelector {
    pub(crate) fn node(&self) -> Option<&str> {
        if let Self::Node(name) = self { Some(name) } else { None }
    }

    pub(crate) fn is_remote(&self, cluster: &Cluster) -> bool {
        matches!(self, Self::Node(name) if cluster.is_remote_node(name))
    }

    /// Fails for a node on another host.
    pub(crate) fn open(&self, cluster: &Cluster) -> Result<NetnsTarget> {
        match self {
            Self::Namespace(selector) => selector.open(),
            Self::Node(name) => cluster.target(name),
        }
    }
}

pub(crate) enum Targets {
    Local(Vec<NetnsTarget>),
    /// Nodes that are reached through sessions, because at least one of them has a `via`.
    Remote(Vec<Node>),
}

impl Targets {
    /// No places means the current namespace.
    pub(crate) fn open(cluster: &Cluster, selectors: &[TargetSelector]) -> Result<Self> {
        Self::locate(cluster, selectors, |selector| selector.open(cluster))
    }

    /// Like [`open`](Self::open), but labels the namespace of a node with the node's name.
    pub(crate) fn of_step(cluster: &Cluster, selectors: &[TargetSelector]) -> Result<Self> {
        Self::locate(cluster, selectors, |selector| {
            let target = selector.open(cluster)?;
            Ok(NetnsTarget { label: selector.node().map_or(target.label, str::to_owned), ..target })
        })
    }

    fn locate(
        cluster: &Cluster,
        selectors: &[TargetSelector],
        open: impl Fn(&TargetSelector) -> Result<NetnsTarget>,
    ) -> Result<Self> {
        let expand = |selector: &TargetSelector| match selector {
            TargetSelector::Node(name) => {
                Ok(cluster.expand_to_running(name)?.into_iter().map(TargetSelector::Node).collect())
            }
            TargetSelector::Namespace(_) => Ok(vec![selector.clone()]),
        };
        let selectors = selectors.iter().map(expand).collect::<Result<Vec<_>>>()?.concat();
        let node = |selector: &TargetSelector| match selector {
            TargetSelector::Node(name) => cluster.node(name).cloned(),
            TargetSelector::Namespace(_) => bail!(Usage(
                "remote nodes can be combined only with --node; add the other targets to the nodes file".into()
            )),
        };
        if selectors.iter().any(|selector| selector.is_remote(cluster)) {
            return selectors.iter().map(node).collect::<Result<_>>().map(Self::Remote);
        }
        if selectors.is_empty() {
            return Ok(Self::Local(vec![NetnsSelector::Here.open()?]));
        }
        deduplicate(selectors.iter().map(open).collect::<Result<_>>()?).map(Self::Local)
    }

    fn try_clone(&self) -> Result<Self> {
        match self {
            Self::Local(targets) => targets.iter().map(NetnsTarget::try_clone).collect::<Result<_>>().map(Self::Local),
            Self::Remote(nodes) => Ok(Self::Remote(nodes.clone())),
        }
    }

    /// Refuses a `feature` that works only on this host.
    pub(crate) fn require_local(&self, feature: &str) -> Result<()> {
        match self {
            Self::Local(_) => Ok(()),
            Self::Remote(nodes) => Err(not_remote(feature, nodes).into()),
        }
    }

    pub(crate) fn into_local(self, feature: &str) -> Result<Vec<NetnsTarget>> {
        match self {
            Self::Local(targets) => Ok(targets),
            Self::Remote(nodes) => Err(not_remote(feature, &nodes).into()),
        }
    }

    pub(crate) fn into_single(self, feature: &str) -> Result<NetnsTarget> {
        only(self.into_local(feature)?, feature)
    }
}

pub(super) fn not_remote(feature: &str, nodes: &[Node]) -> Usage {
    if nodes.iter().any(|node| node.pod.is_some()) {
        return Usage(format!(
            "{feature} is not supported through the DaemonSet; run playdead as root on the pods' node"
        ));
    }
    let via = nodes.iter().find_map(Node::via).map_or_default(ToString::to_string);
    Usage(format!("{feature} is not supported on a remote node ({via}); run playdead on that host"))
}

pub(super) fn only<T>(targets: Vec<T>, feature: &str) -> Result<T> {
    let [only] = targets.try_into().map_err(|_| Usage(format!("{feature} needs exactly one target")))?;
    Ok(only)
}

/// A [`SearchTargets`] before its namespaces are opened.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub(crate) enum SearchSelector {
    Named(Vec<TargetSelector>),
    /// `source` names the nodes file in messages.
    AllNodes {
        source: String,
    },
    Nearby,
    Everywhere,
}

/// The nodes that a search leaves out.
#[derive(Default)]
pub(super) struct Skipped {
    notes: Vec<String>,
    /// About nodes that may be running, but that this process may not open.
    errors: Vec<Error>,
}

impl Skipped {
    pub(super) fn add_to(self, notes: &mut Vec<String>, errors: &mut Vec<Error>) {
        notes.splice(0..0, self.notes);
        errors.extend(self.errors);
    }
}

impl SearchSelector {
    pub(super) fn selectors(&self) -> &[TargetSelector] {
        if let Self::Named(selectors) = self { selectors } else { &[] }
    }

    pub(crate) fn is_remote(&self, cluster: &Cluster) -> bool {
        let has_all_nodes = matches!(self, Self::AllNodes { .. });
        (has_all_nodes && cluster.has_remote_nodes())
            || self.selectors().iter().any(|selector| selector.is_remote(cluster))
    }

    pub(super) fn open(&self, cluster: &Cluster) -> Result<(SearchTargets, Skipped)> {
        allow_more_files();
        let scope = match self {
            Self::Named(selectors) => SearchTargets::Named(Targets::open(cluster, selectors)?),
            Self::AllNodes { source } => return running_nodes(cluster, source),
            Self::Nearby => SearchTargets::Nearby,
            Self::Everywhere => SearchTargets::Everywhere,
        };
        Ok((scope, Skipped::default()))
    }
}

fn running_nodes(cluster: &Cluster, source: &str) -> Result<(SearchTargets, Skipped)> {
    let mut selectors = Vec::new();
    let mut skipped = Skipped::default();
    let optional = cluster.resolve(|node| node.is_optional() && node.via().is_none())?;
    for node in cluster.nodes() {
        let name = &node.name;
        match cluster.require_present(node) {
            Ok(()) if optional.iter().any(|one| one.node.name == *name && one.is_optional_on_host()) => {
                skipped.notes.push(format!("skipped: node {name} uses the host network; select it with --node {name}"));
            }
            // The node may be running.
            Err(error) if node.via().is_none() && (is_of::<Missing>(&error) || is_timeout(&error)) => {
                skipped.errors.push(error);
            }
            Err(error) if node.via().is_none() || is_of::<NotRunning>(&error) => {
                skipped.notes.push(format!("skipped: {error:#}"));
            }
            _ => selectors.push(TargetSelector::Node(name.clone())),
        }
    }
    if !selectors.is_empty() {
        return Ok((SearchTargets::AllNodes(Targets::open(cluster, &selectors)?), skipped));
    }
    all_of(std::mem::take(&mut skipped.errors))?;
    if !optional.iter().any(ResolvedNode::is_optional_on_host) {
        bail!("none of the nodes in {source} is running ({})", skipped.notes.join("; "));
    }
    Ok((SearchTargets::AllNodes(Targets::Local(Vec::new())), skipped))
}

/// Where to look for existing faults.
pub(crate) enum SearchTargets {
    Named(Targets),
    /// All running nodes of the cluster. A fault need not be on each of them.
    AllNodes(Targets),
    /// The current namespace and the default lab.
    Nearby,
    /// Every namespace of this host.
    Everywhere,
}

impl SearchTargets {
    pub(crate) fn single(target: NetnsTarget) -> Self {
        Self::Named(Targets::Local(vec![target]))
    }

    pub(crate) fn try_clone(&self) -> Result<Self> {
        Ok(match self {
            Self::Named(targets) => Self::Named(targets.try_clone()?),
            Self::AllNodes(targets) => Self::AllNodes(targets.try_clone()?),
            Self::Nearby => Self::Nearby,
            Self::Everywhere => Self::Everywhere,
        })
    }

    pub(super) fn remote_nodes(&self) -> Option<&[Node]> {
        match self {
            Self::Named(Targets::Remote(nodes)) | Self::AllNodes(Targets::Remote(nodes)) => Some(nodes),
            _ => None,
        }
    }

    /// Whether namespaces that this process may not read are skipped, because the user did not name them.
    pub(super) fn is_lenient(&self) -> bool {
        matches!(self, Self::Nearby | Self::Everywhere)
    }

    pub(super) fn namespaces(self) -> Result<Box<dyn Iterator<Item = Result<NetnsTarget>>>> {
        Ok(match self {
            Self::Named(targets) | Self::AllNodes(targets) => {
                Box::new(targets.into_local("this operation")?.into_iter().map(Ok))
            }
            Self::Nearby => Box::new(nearby()?.into_iter().map(Ok)),
            Self::Everywhere => Box::new(everywhere()?),
        })
    }

    pub(super) fn survey(self) -> Result<Survey> {
        let lenient = self.is_lenient();
        Ok(Survey::of(self.namespaces()?, lenient))
    }
}

pub(super) fn nearby() -> Result<Vec<NetnsTarget>> {
    // With no lab, or with several, there is no default lab.
    let lab_nodes = lab::choose(None).map_or_default(|lab| lab::nodes(&lab));
    let in_lab = lab_nodes.iter().filter_map(|node| NetnsTarget::named(&node.netns).ok());
    deduplicate(std::iter::once(NetnsSelector::Here.open()?).chain(in_lab).collect())
}
