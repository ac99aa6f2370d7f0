//! Where an operation acts.

use anyhow::{Result, bail};
use serde::{Deserialize, Serialize};

use crate::cluster::{Cluster, Node};
use crate::error::Usage;
use crate::inject::{NetnsTarget, Selector, Survey, deduplicate, everywhere};
use crate::lab;

/// A namespace as the user named it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Place {
    Namespace(Selector),
    Node(String),
}

impl Place {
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
    /// `open` opens a local place and chooses its label. No places means the current namespace.
    pub(crate) fn locate(
        cluster: &Cluster,
        places: &[Place],
        open: impl Fn(&Place) -> Result<NetnsTarget>,
    ) -> Result<Self> {
        let expand = |place: &Place| match place {
            Place::Node(name) => Ok(cluster.expand_to_running(name)?.into_iter().map(Place::Node).collect()),
            Place::Namespace(_) => Ok(vec![place.clone()]),
        };
        let places = places.iter().map(expand).collect::<Result<Vec<_>>>()?.concat();
        let node = |place: &Place| match place {
            Place::Node(name) => cluster.node(name).cloned(),
            Place::Namespace(_) => bail!(Usage(
                "remote nodes can be combined only with --node; add the other targets to the nodes file".into()
            )),
        };
        if places.iter().any(|place| place.is_remote(cluster)) {
            return places.iter().map(node).collect::<Result<_>>().map(Self::Remote);
        }
        if places.is_empty() {
            return Ok(Self::Local(vec![Selector::Here.open()?]));
        }
        deduplicate(places.iter().map(open).collect::<Result<_>>()?).map(Self::Local)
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
    let via = nodes.iter().find_map(Node::via).map(ToString::to_string).unwrap_or_default();
    Usage(format!("{feature} is not supported on a remote node ({via}); run playdead on that host"))
}

pub(super) fn only<T>(targets: Vec<T>, feature: &str) -> Result<T> {
    let [only] = targets.try_into().map_err(|_| Usage(format!("{feature} needs exactly one target")))?;
    Ok(only)
}

/// Where to look for existing faults.
pub(crate) enum Scope {
    Named(Targets),
    /// All running nodes of the cluster. A fault need not be on each of them.
    AllNodes(Targets),
    /// The current namespace and the default lab.
    Nearby,
    /// Every namespace of this host.
    Everywhere,
}

impl Scope {
    pub(crate) fn single(target: NetnsTarget) -> Self {
        Self::Named(Targets::Local(vec![target]))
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
    let lab_nodes = lab::choose(None).map(|lab| lab::nodes(&lab)).unwrap_or_default();
    let in_lab = lab_nodes.iter().filter_map(|node| NetnsTarget::named(&node.netns).ok());
    deduplicate(std::iter::once(Selector::Here.open()?).chain(in_lab).collect())
}
