//! What the detectors may know about a fault. Building a view makes no system call.

use std::cell::OnceCell;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use anyhow::Result;

use crate::fault::partition::shares::NodeFacts;
use crate::fault::{MatchedCgroups, ResolvedPeer, ResolvedScope};
use crate::inject::evidence::shared::SharedReadings;
use crate::inject::evidence::verdict::EarlyEnd;
use crate::inject::fault_plan::FaultPlan;
use crate::inject::heal::outlines;
use crate::inject::netns::target::{NetnsTarget, everywhere};
use crate::inject::read::active::ActiveFault;
use crate::inject::read::survey::Surveyed;

const HOST_SEARCH_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(crate) struct FaultView<'a> {
    /// The namespaces of this host in which the fault has rules.
    pub(super) local: Vec<LocalView<'a>>,
    pub(in crate::inject) leak_checks: Option<(&'a dyn LeakChecks, &'a SharedReadings)>,
    pub(super) remote: Vec<RemoteView<'a>>,
    /// Known only after querying all remote nodes.
    pub(super) remote_shares: Option<ShareCount>,
    pub(in crate::inject) nodes: Option<&'a dyn Nodes>,
    /// Nodes that the partition would include if they had been running.
    pub(in crate::inject) left_out: &'a [String],
    pub(in crate::inject) members: &'a [PartitionNamespace],
}

impl<'a> FaultView<'a> {
    /// The view of the process that has committed these plans.
    pub(in crate::inject) fn of_plans(plans: impl IntoIterator<Item = &'a FaultPlan>) -> Self {
        Self { local: plans.into_iter().map(LocalView::Planned).collect(), ..Self::default() }
    }

    /// The view of the process that controls these remote nodes. Each node runs the local detectors itself.
    pub(crate) fn of_remote_nodes(remote: Vec<RemoteView<'a>>) -> Self {
        Self { remote, ..Self::default() }
    }

    /// The view of any process that has read the fault from the kernel.
    pub(crate) fn of_listed(
        fault: &'a ActiveFault,
        namespace: &'a Surveyed,
        listing: &'a Listing<'a>,
        nodes: &'a dyn Nodes,
    ) -> Self {
        let listed = LocalView::Listed(Listed { fault, namespace, listing });
        Self { local: vec![listed], nodes: Some(nodes), ..Self::default() }
    }

    /// The view of a process that has counted the shares of a partition on all remote nodes.
    pub(crate) fn of_remote_shares(count: ShareCount) -> Self {
        Self { remote_shares: Some(count), ..Self::default() }
    }

    pub(super) fn plans(&self) -> impl Iterator<Item = &'a FaultPlan> {
        self.local.iter().filter_map(|part| match part {
            LocalView::Planned(plan) => Some(*plan),
            LocalView::Listed(_) => None,
        })
    }

    pub(super) fn listed(&self) -> impl Iterator<Item = &Listed<'a>> {
        self.local.iter().filter_map(|part| match part {
            LocalView::Planned(_) => None,
            LocalView::Listed(listed) => Some(listed),
        })
    }

    /// The peers of each namespace that has rules.
    pub(super) fn peer_lists(&self) -> impl Iterator<Item = &[ResolvedPeer]> {
        let remote = self.remote.iter().filter(|node| node.has_rules).map(|node| node.peers);
        self.local.iter().map(LocalView::peers).chain(remote)
    }
}

/// The fault in one namespace of this host. A detector that uses only the methods serves `status` and the verdict.
pub(super) enum LocalView<'a> {
    Planned(&'a FaultPlan),
    Listed(Listed<'a>),
}

impl LocalView<'_> {
    pub(super) fn target(&self) -> &NetnsTarget {
        match self {
            Self::Planned(plan) => &plan.place,
            Self::Listed(listed) => &listed.namespace.place,
        }
    }

    pub(super) fn peers(&self) -> &[ResolvedPeer] {
        match self {
            Self::Planned(plan) => &plan.fault.peers,
            Self::Listed(listed) => &listed.fault.peers,
        }
    }

    pub(super) fn cgroups(&self) -> MatchedCgroups {
        match self {
            Self::Planned(plan) => MatchedCgroups::of(&plan.fault, &plan.facts),
            Self::Listed(listed) => listed.fault.cgroups.clone(),
        }
    }

    pub(super) fn scope(&self) -> Option<&ResolvedScope> {
        match self {
            Self::Planned(plan) => plan.fault.scope.as_ref(),
            Self::Listed(listed) => listed.fault.scope.as_ref(),
        }
    }
}

pub(super) struct Listed<'a> {
    pub(super) fault: &'a ActiveFault,
    pub(super) namespace: &'a Surveyed,
    pub(super) listing: &'a Listing<'a>,
}

/// The namespaces that `status` has read. Its views share it, so that the host is searched at most once.
pub(crate) struct Listing<'a> {
    pub(super) selected: &'a [Surveyed],
    whole_host: OnceCell<Option<Vec<Surveyed>>>,
}

impl<'a> Listing<'a> {
    pub(crate) fn new(selected: &'a [Surveyed]) -> Self {
        Self { selected, whole_host: OnceCell::new() }
    }

    /// The faults of all namespaces, without their details. `None` if some cannot be read, or if this process sees only
    /// its own namespace, as in a container.
    pub(super) fn whole_host(&self) -> Option<&[Surveyed]> {
        self.whole_host.get_or_init(search_host).as_deref()
    }
}

fn search_host() -> Option<Vec<Surveyed>> {
    let sees_other_namespaces = everywhere().ok()?.nth(1).is_some();
    if !sees_other_namespaces {
        return None;
    }
    let deadline = Instant::now() + HOST_SEARCH_TIMEOUT;
    outlines(everywhere().ok()?, false, Some(deadline)).check().ok()
}

/// The fault on one remote node.
pub(crate) struct RemoteView<'a> {
    /// From the time when the fault was planned.
    pub(crate) facts: &'a NodeFacts,
    pub(crate) peers: &'a [ResolvedPeer],
    pub(crate) has_rules: bool,
    pub(crate) has_declared_addresses: bool,
    /// Returns the current facts from a new login, because an open session keeps the old namespace alive.
    pub(crate) log_in: Box<dyn Fn() -> Result<NodeFacts> + Sync + 'a>,
}

/// The namespaces of a partition that have rules.
#[derive(Clone, Copy)]
pub(crate) struct ShareCount {
    pub(crate) found: usize,
    pub(crate) expected: usize,
}

/// A namespace of a partition that has no [`Nodes`] to look it up again.
pub(crate) struct PartitionNamespace {
    pub(crate) target: NetnsTarget,
    /// From the time when the partition was planned.
    pub(crate) facts: NodeFacts,
}

/// A fault with the baselines of its leak check. Only the process that has committed it has them.
pub(in crate::inject) trait LeakChecks {
    /// Checks a steady fault now. Returns the first leak that any check has found.
    fn find_leak(&self, shared: &SharedReadings) -> Option<EarlyEnd>;

    /// Like [`find_leak`](Self::find_leak), unless the last check is recent.
    fn find_leak_if_due(&self, shared: &SharedReadings) -> Option<EarlyEnd>;
}

/// The cluster, which this layer cannot import.
pub(crate) trait Nodes: Send + Sync {
    /// Looks up the nodes among `peers` whose addresses were detected and can therefore change.
    fn locate(&self, peers: &[ResolvedPeer]) -> Vec<LocatedNode>;

    /// Fails if the lookup was inconclusive, e.g. because the container engine hangs.
    fn is_running(&self, name: &str) -> Result<bool>;

    /// Whether a node that has stopped here may run on another host by now.
    fn can_change_host(&self) -> bool;
}

/// Where a node is now.
pub(crate) struct LocatedNode {
    pub(crate) name: String,
    pub(crate) facts: NodeFacts,
    /// The addresses that identify it. An error if the lookup was inconclusive, but not if the node has stopped.
    pub(crate) addresses: Result<Vec<IpAddr>>,
}
