//! The builder for partitions.

use std::time::Duration;

use super::Result;
use super::flap::Flap;
use super::injected::InjectedFault;
use super::netns::Netns;
use crate::error::Usage;
use crate::fault::partition::shares::NodeFacts;
use crate::fault::{Lifetime, Overrides, PartitionRequest};
use crate::inject::{self, Approved, PartitionNamespace, Sockets};

/// A builder for a network partition between two or more groups of namespaces. Each namespace drops packets from the
/// other groups. Namespaces in no group keep full connectivity.
///
/// ```standalone_crate
/// # include!(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/kit/doctests.rs"));
/// # fn main() -> playdead::Result<()> {
/// # let _nodes = namespaces(&["doc-a", "doc-b"]);
/// use playdead::{Netns, Partition};
///
/// let (a, b) = (Netns::named("doc-a")?, Netns::named("doc-b")?);
/// let partition = Partition::new().group([&a]).group([&b]).inject()?;
/// # let peer = "10.0.0.2:80".parse().unwrap();
/// a.probe(peer, std::time::Duration::from_millis(200))?;
/// partition.heal()?;
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone, Default)]
pub struct Partition<'a> {
    groups: Vec<Vec<&'a Netns>>,
    one_way: bool,
    lease: Option<Duration>,
    name: Option<String>,
    flap: Option<Flap>,
    overrides: Overrides,
    allows_no_hits: bool,
}

impl<'a> Partition<'a> {
    /// Creates a partition with no groups.
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds a group of namespaces that stay connected to each other. A namespace in several groups stays connected to
    /// all of them.
    #[must_use]
    pub fn group(mut self, group: impl IntoIterator<Item = &'a Netns>) -> Self {
        self.groups.push(group.into_iter().collect());
        self
    }

    /// Blocks only packets from later groups to earlier ones.
    #[must_use]
    pub fn one_way(self) -> Self {
        Self { one_way: true, ..self }
    }

    /// Makes the kernel end the partition after `lease` instead of when this process exits. Dropping the
    /// [`InjectedFault`] still heals it. [`inject`](Self::inject) rejects a lease under 1 ms with
    /// [`ErrorKind::Usage`](super::ErrorKind::Usage).
    #[must_use]
    pub fn lease(self, lease: Duration) -> Self {
        Self { lease: Some(lease), ..self }
    }

    /// Sets the name in `playdead status`. By default it is derived from the groups.
    #[must_use]
    pub fn name(self, name: impl Into<String>) -> Self {
        Self { name: Some(name.into()), ..self }
    }

    /// Replaces faults that have the same name or overlap, unless they are held through this library.
    #[must_use]
    pub fn replace(mut self) -> Self {
        self.overrides.replace = true;
        self
    }

    /// Allows the partition to cut the SSH connection from which this process was started.
    #[must_use]
    pub fn allow_lockout(mut self) -> Self {
        self.overrides.allow_lockout = true;
        self
    }

    /// Allows a container or pod that uses the host's network. The partition then affects the whole host.
    #[must_use]
    pub fn allow_host_network(mut self) -> Self {
        self.overrides.allow_host_network = true;
        self
    }

    /// Turns the partition on and off repeatedly. A [`lease`](Self::lease) then limits the total time.
    #[must_use]
    pub fn flap(self, flap: Flap) -> Self {
        Self { flap: Some(flap), ..self }
    }

    /// Sets whether the partition must last and have hits, which is the default. See [`InjectedFault`].
    /// `PLAYDEAD_STRICT=1` in the environment overrides `false`.
    #[must_use]
    pub fn require_hits(self, require_hits: bool) -> Self {
        Self { allows_no_hits: !require_hits, ..self }
    }

    /// Injects the partition into all namespaces at the same time.
    ///
    /// # Errors
    /// Fails without changing anything if:
    ///
    /// - there are fewer than two distinct groups
    /// - a namespace has no address
    /// - the lease is under 1 ms ([`ErrorKind::Usage`](super::ErrorKind::Usage))
    /// - the partition would cut the caller's SSH connection, unless [`allow_lockout`](Self::allow_lockout) is set
    /// - a container or pod has stopped, or uses the host's network without
    ///   [`allow_host_network`](Self::allow_host_network)
    /// - the caller lacks the required privileges
    pub fn inject(&self) -> Result<InjectedFault> {
        let mut lifetime = self.lease.map_or(Lifetime::Held, Lifetime::Lease);
        let flap = self.flap.map(|flap| flap.schedule(&mut lifetime)).transpose()?;
        let (approved, members) = self.plan(lifetime)?;
        InjectedFault::commit(approved, flap, members)
    }

    fn plan(&self, lifetime: Lifetime) -> anyhow::Result<(Approved, Vec<PartitionNamespace>)> {
        let mut nodes = Vec::<NodeFacts>::new();
        let mut targets = Vec::new();
        let mut groups = Vec::new();
        for group in &self.groups {
            let mut names = Vec::new();
            for netns in group {
                let target = netns.target()?;
                let mut node = inject::node_facts(&target.label, &target.ns)?;
                if let Some(known) = nodes.iter().find(|known| known.namespace == node.namespace) {
                    names.push(known.name.clone());
                    continue;
                }
                // `Netns::current` has the same label in every namespace.
                while nodes.iter().any(|known| known.name == node.name) {
                    node.name.push_str("-other");
                }
                names.push(node.name.clone());
                nodes.push(node);
                targets.push(target);
            }
            groups.push(names);
        }
        let names: Vec<_> = nodes.iter().map(|node| node.name.clone()).collect();
        let partition = crate::fault::Partition::new(&names, &groups, self.one_way).map_err(Usage)?;
        let request = PartitionRequest {
            one_way: self.one_way,
            name: self.name.as_deref().map(str::parse).transpose().map_err(Usage)?,
            lifetime,
            overrides: self.overrides,
            ..PartitionRequest::of_groups(groups)
        };
        let located: Vec<_> = targets.iter().map(Some).collect();
        let approved = inject::plan_partition(
            &request,
            &partition,
            &nodes,
            &located,
            InjectedFault::options(self.allows_no_hits, None)?,
            &mut Sockets::default(),
        )?;
        Ok((
            approved,
            targets.into_iter().zip(nodes).map(|(target, facts)| PartitionNamespace { target, facts }).collect(),
        ))
    }
}
