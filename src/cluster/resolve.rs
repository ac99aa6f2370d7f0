//! Looks up the current namespace and addresses of nodes. A restarted container or pod has new ones.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use anyhow::{Context, Error, Result, bail};
use serde::{Deserialize, Serialize};

use super::check::Access;
use super::node::{Node, NodeLocation, by_name};
use super::ports::PortFinder;
use super::session_pool::SessionPool;
use crate::error::{Missing, NotRunning, Usage, is_of};
use crate::fault::partition::shares::{NodeFacts, shared_addresses};
use crate::fault::{Host, PeerSpec};
use crate::inject::{NetnsSelector, NetnsTarget, everywhere, node_facts};
use crate::lab;
use crate::linux::is_out_of_resources;
use crate::linux::thread::{at_most, lock};
use crate::session::REPLY_TIMEOUT;
use crate::session::protocol::{Hello, Request};

/// Maximum number of concurrent lookups on this host. Each remote node gets an additional thread.
const LOCAL_LOOKUP_THREADS: usize = 32;
/// Minimum time between two Kubernetes API queries about a pod that is not running.
const ABSENT_POD_INTERVAL: Duration = Duration::from_millis(500);

/// A set of nodes. It caches only lookups that it can cheaply verify to be still valid.
pub(crate) struct Cluster {
    nodes: Vec<Node>,
    caches: Vec<Mutex<Cache>>,
    /// Positions in `nodes` and `caches`, by name.
    positions: HashMap<String, usize>,
    pub(super) other_names: OtherNames,
    pub(super) has_kube_pods: bool,
}

/// How to resolve a node name that is not in the cluster.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum OtherNames {
    Rejected,
    /// A node of this lab, or of the default lab. This includes its switch and router.
    InLab(Option<String>),
}

#[derive(Default)]
struct Cache {
    target: Option<NetnsTarget>,
    last_addresses: Vec<IpAddr>,
    pool: Arc<SessionPool>,
    /// When Kubernetes last reported that the pod is not running.
    absence: Option<(Instant, NotRunning)>,
    access: Option<Access>,
    voter: Option<bool>,
    member_id: Option<String>,
    membership: Membership,
    ports: PortFinder,
}

/// What the health checks so far have shown about a node's place in its cluster.
#[derive(Default)]
pub(super) struct Membership {
    pub(super) cluster_id: Option<String>,
    pub(super) is_removed: bool,
}

/// The current state of a node.
pub(crate) struct ResolvedNode {
    /// The node's definition, with its current addresses if it has any.
    pub(crate) node: Node,
    pub(crate) facts: NodeFacts,
    pub(crate) state: Presence,
}

pub(crate) enum Presence {
    Local(NetnsTarget),
    /// The node has a `via`, or only addresses.
    Elsewhere,
    NotRunning(NotRunning),
    /// The lookup failed, so the node may or may not be running.
    Unknown(Error),
}

impl ResolvedNode {
    pub(crate) fn target(&self) -> Option<&NetnsTarget> {
        if let Presence::Local(target) = &self.state { Some(target) } else { None }
    }

    /// Fails unless the node was found.
    pub(crate) fn require_running(&self) -> Result<()> {
        let name = &self.node.name;
        match &self.state {
            Presence::Local(_) | Presence::Elsewhere => Ok(()),
            Presence::NotRunning(reason) => Err(Error::new(reason.clone()).context(format!("node {name}"))),
            Presence::Unknown(error) if is_of::<Missing>(error) => {
                bail!(Missing::from(error).at(&format!("node {name}")))
            }
            Presence::Unknown(error) if is_of::<Usage>(error) => bail!(Usage(format!("node {name}: {error:#}"))),
            Presence::Unknown(error) => bail!("node {name}: {error:#}"),
        }
    }
}

impl Cluster {
    pub(crate) fn new(nodes: Vec<Node>, other_names: OtherNames) -> Self {
        let positions = nodes.iter().enumerate().rev().map(|(index, node)| (node.name.clone(), index)).collect();
        let has_kube_pods = nodes.iter().any(|node| node.pod.is_some());
        Self { caches: nodes.iter().map(|_| Mutex::default()).collect(), positions, nodes, other_names, has_kube_pods }
    }

    pub(crate) fn empty() -> Self {
        Self::new(Vec::new(), OtherNames::Rejected)
    }

    pub(crate) fn nodes(&self) -> &[Node] {
        &self.nodes
    }

    pub(crate) fn node(&self, name: &str) -> Result<&Node> {
        let found = self.positions.get(name).map(|index| &self.nodes[*index]);
        Ok(found.map_or_else(|| by_name(&self.nodes, name), Ok).map_err(Usage)?)
    }

    pub(crate) fn names(&self) -> Vec<String> {
        self.nodes.iter().map(|node| node.name.clone()).collect()
    }

    /// The nodes that have a health check.
    pub(crate) fn members(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter().filter(|node| node.is_member())
    }

    /// The members that are not declared to be non-voters.
    pub(crate) fn possible_voters(&self) -> impl Iterator<Item = &Node> {
        self.members().filter(|member| member.voter != Some(false))
    }

    pub(crate) fn member_names(&self) -> Vec<String> {
        self.members().map(|node| node.name.clone()).collect()
    }

    pub(crate) fn require_members(&self) -> Result<()> {
        if self.members().next().is_none() {
            let names = self.names().join(", ");
            let is_from_file = self.nodes.iter().all(|node| node.group.is_none() && node.pod.is_none());
            let example = if is_from_file { "check = \"etcd\"" } else { "--check etcd or --check db=tcp:5432" };
            bail!(Usage(format!("no node has a health check; add one to each member, e.g. {example}; nodes: {names}")));
        }
        Ok(())
    }

    /// Whether any member has a namespace or a `via`, not only addresses.
    pub(crate) fn has_located_member(&self) -> bool {
        self.members().any(|member| member.location.is_some())
    }

    pub(crate) fn is_remote_node(&self, name: &str) -> bool {
        let has_role = self.role(name).is_some();
        self.named(name).chain(self.members().filter(|_| has_role)).any(|node| node.via().is_some())
    }

    pub(crate) fn has_remote_nodes(&self) -> bool {
        self.nodes.iter().any(|node| node.via().is_some())
    }

    pub(crate) fn has_remote_members(&self) -> bool {
        self.members().any(|node| node.via().is_some())
    }

    pub(crate) fn has_kube_pods(&self) -> bool {
        self.has_kube_pods
    }

    /// Fails if the node is known not to be running. Does not log in.
    pub(crate) fn require_present(&self, node: &Node) -> Result<()> {
        match (node.via(), &node.pod) {
            (None, _) => self.target(&node.name).map(drop),
            (Some(_), Some(pod)) => pod.require_running().map(drop),
            (Some(_), None) => Ok(()),
        }
    }

    /// Reports mistakes in the definitions: unreadable TLS files, and lookups that fail for a reason other than a node
    /// or host being down. Returns the resolved nodes.
    pub(crate) fn validate(&self, wanted: impl Fn(&Node) -> bool) -> Result<Vec<ResolvedNode>> {
        self.resolve_wanted(&wanted)
    }

    /// Not generic, so that it is compiled once.
    fn resolve_wanted(&self, wanted: &dyn Fn(&Node) -> bool) -> Result<Vec<ResolvedNode>> {
        let resolved = self.resolve(wanted)?;
        for one in &resolved {
            self.access(&one.node.name)?;
            if matches!(&one.state, Presence::Unknown(error) if one.node.via().is_none() || is_of::<Missing>(error)) {
                one.require_running()?;
            }
        }
        Ok(resolved)
    }

    /// The current namespace of a node on this host.
    pub(crate) fn target(&self, name: &str) -> Result<NetnsTarget> {
        match (self.node(name), &self.other_names) {
            (Ok(node), _) => self.open(node, node.require_location()?).with_context(|| format!("node {name}")),
            (Err(_), OtherNames::InLab(lab)) => NetnsTarget::named(&lab::node(lab.as_deref(), name)?.netns),
            (Err(error), OtherNames::Rejected) => Err(error),
        }
    }

    /// Looks up the wanted nodes concurrently.
    pub(crate) fn resolve(&self, wanted: impl Fn(&Node) -> bool) -> Result<Vec<ResolvedNode>> {
        // Other nodes reveal shared addresses, so they are included if that is cheap.
        let is_cached = |node: &Node| self.cache(&node.name).is_ok_and(|cache| cache.is_current());
        let nodes = self.nodes.iter().filter(|node| wanted(node) || is_cached(node));
        let threads = LOCAL_LOOKUP_THREADS + self.nodes.iter().filter(|node| node.via().is_some()).count();
        let resolved = at_most(threads, nodes.map(|node| || self.resolve_one(node)).collect());
        let mut resolved = resolved.into_iter().collect::<Result<Vec<_>>>()?;
        let shared = shared_addresses(resolved.iter().map(|one| &one.facts));
        let searches =
            resolved.iter().filter(|one| wanted(&one.node) && one.node.has_detectable_ports() && one.node.is_local());
        let searches = searches.map(|one| || self.find_ports(one, &resolved)).collect();
        at_most(LOCAL_LOOKUP_THREADS, searches).into_iter().collect::<Result<()>>()?;
        resolved.retain(|one| wanted(&one.node));
        for one in &mut resolved {
            self.cache(&one.node.name)?.ports.apply(&mut one.node);
            one.facts.ports = one.node.ports();
            if one.facts.declared.is_empty() {
                one.facts.declared.extend(one.node.port_evidence.address);
            } else {
                one.node.port_evidence.peer_address = None;
            }
            one.node.addresses = one.facts.own_addresses(&shared);
            if !one.node.addresses.is_empty() {
                self.cache(&one.node.name)?.last_addresses.clone_from(&one.node.addresses);
            }
        }
        Ok(resolved)
    }

    fn find_ports(&self, member: &ResolvedNode, all: &[ResolvedNode]) -> Result<()> {
        let Some(target) = member.target() else {
            self.cache(&member.node.name)?.ports.forget_sockets();
            return Ok(());
        };
        let is_neighbour = |other: &&Node| {
            let is_beside = |one: &ResolvedNode| one.facts.namespace == member.facts.namespace && one.node == **other;
            other.name != member.node.name && (other.location == member.node.location || all.iter().any(is_beside))
        };
        let neighbours: Vec<_> = self.members().filter(is_neighbour).collect();
        self.cache(&member.node.name)?.ports.update(&member.node, &target.ns, &neighbours);
        Ok(())
    }

    /// The node with its current ports. Fails if they are in doubt.
    pub(crate) fn with_current_ports(&self, node: &Node) -> Result<Node> {
        if !node.has_detectable_ports() || !node.is_local() {
            return Ok(node.clone());
        }
        let found = self.resolve(|other| other.name == node.name)?.pop().map_or_else(|| node.clone(), |one| one.node);
        match &found.port_evidence.uncertain_port {
            Some(doubt) => bail!(Usage(format!("node {}: {doubt}", node.name))),
            None => Ok(Node { addresses: node.addresses.clone(), ..found }),
        }
    }

    /// The addresses from the last lookup that found any.
    pub(crate) fn last_known_addresses(&self, name: &str) -> Vec<IpAddr> {
        self.cache(name).map_or_default(|cache| cache.last_addresses.clone())
    }

    fn resolve_one(&self, node: &Node) -> Result<ResolvedNode> {
        let found = match &node.location {
            Some(NodeLocation::Via(_)) if node.pod.is_some() => {
                self.hello_from_pod(node).map(|hello| (Presence::Elsewhere, hello.facts))
            }
            Some(NodeLocation::Via(_)) if node.addresses.is_empty() => {
                self.pool(node)?.hello(node).map(|hello| (Presence::Elsewhere, hello.facts))
            }
            Some(NodeLocation::Via(_)) | None => Ok((Presence::Elsewhere, NodeFacts::default())),
            Some(location) => self.open(node, location).and_then(|target| {
                let facts = node_facts(&node.name, &target.ns)?;
                Ok((Presence::Local(target), facts))
            }),
        };
        let (state, facts) = match found.map_err(Error::downcast) {
            Ok(found) => found,
            Err(Ok(not_running)) => (Presence::NotRunning(not_running), NodeFacts::default()),
            Err(Err(error)) if is_out_of_resources(&error) => return Err(error),
            Err(Err(error)) => (Presence::Unknown(error), self.pool(node)?.last_facts()),
        };
        Ok(ResolvedNode { node: node.clone(), facts: node.facts(facts), state })
    }

    /// Replaces peers that are node names by the current addresses of those nodes. An address that one of the `users`
    /// also has is left out. A node that has stopped keeps its last addresses.
    pub(crate) fn substitute_nodes(&self, peers: &[PeerSpec], users: &[Node]) -> Result<Vec<PeerSpec>> {
        let peers = &self.expand_peers(peers)?;
        let is_named = |peer: &PeerSpec, node: &Node| matches!(&peer.host, Host::Name(name) if *name == node.name);
        let is_peer = |node: &Node| peers.iter().any(|peer| is_named(peer, node));
        let detects = self.nodes.iter().any(|node| is_peer(node) && node.addresses.is_empty());
        let resolved = self.resolve(|node| is_peer(node) || (detects && users.contains(node)))?;
        let substitute = |peer: &PeerSpec| {
            let Some(found) = resolved.iter().find(|one| is_named(peer, &one.node)) else { return Ok(peer.clone()) };
            let name = found.node.name.clone();
            let addresses = self.last_known_addresses(&found.node.name);
            if addresses.is_empty() {
                found.require_running()?;
                bail!("node {name} has no unique address; set `addresses` in the nodes file");
            }
            Ok(PeerSpec { host: Host::Node { name, addresses }, ..peer.clone() })
        };
        peers.iter().map(substitute).collect()
    }

    fn cache(&self, name: &str) -> Result<MutexGuard<'_, Cache>> {
        let index = *self.positions.get(name).with_context(|| format!("unknown node {name:?}"))?;
        Ok(lock(&self.caches[index]))
    }

    fn open(&self, node: &Node, location: &NodeLocation) -> Result<NetnsTarget> {
        let target = self.cache(&node.name)?.open(location);
        match (target, &node.pod) {
            (Err(error), Some(pod)) if is_of::<NotRunning>(&error) => {
                self.unless_absent(node, || Err(pod.explain_absence()))
            }
            (target, _) => target,
        }
    }

    /// Runs a lookup that queries Kubernetes, or repeats its recent answer that the pod is not running.
    fn unless_absent<T>(&self, node: &Node, look_up: impl FnOnce() -> Result<T>) -> Result<T> {
        let absence = self.cache(&node.name)?.absence.clone();
        if let Some((_, reason)) = absence.filter(|(since, _)| since.elapsed() < ABSENT_POD_INTERVAL) {
            bail!(reason);
        }
        let result = look_up();
        let reason = result.as_ref().err().and_then(Error::downcast_ref::<NotRunning>);
        self.cache(&node.name)?.absence = reason.map(|reason| (Instant::now(), reason.clone()));
        result
    }

    /// Queries the pod every time instead of using the cache, because a session outlives its pod. The namespace of a
    /// deleted pod has no addresses.
    fn hello_from_pod(&self, node: &Node) -> Result<Hello> {
        let pool = self.pool(node)?;
        if pool.is_connected() {
            match pool.call::<Hello>(node, &Request::Hello { name: node.name.clone() }, REPLY_TIMEOUT) {
                Ok(hello) if !hello.facts.detected().is_empty() => return Ok(hello),
                _ => pool.close(),
            }
        }
        self.unless_absent(node, || pool.hello(node))
    }

    /// The sessions to a `via` node.
    pub(super) fn pool(&self, node: &Node) -> Result<Arc<SessionPool>> {
        Ok(Arc::clone(&self.cache(&node.name)?.pool))
    }

    /// Reads a node's TLS files on first use, so that `heal` works without them.
    pub(super) fn access(&self, name: &str) -> Result<Access> {
        let mut cache = self.cache(name)?;
        let access = cache.access.take().map_or_else(|| self.node(name)?.load_access(), Ok);
        Ok(cache.access.insert(access.with_context(|| format!("node {name}"))?).clone())
    }

    /// Returns the last known answer to whether a member votes. A member that is down cannot report it.
    pub(super) fn remember_voter(&self, name: &str, reported: Option<bool>) -> Option<bool> {
        let mut cache = self.cache(name).ok()?;
        cache.voter = reported.or(cache.voter);
        cache.voter
    }

    /// Like [`remember_voter`](Self::remember_voter), for the id by which other members refer to this one.
    pub(super) fn remember_id(&self, name: &str, reported: Option<String>) -> Option<String> {
        let mut cache = self.cache(name).ok()?;
        cache.member_id = reported.or(cache.member_id.take());
        cache.member_id.clone()
    }

    /// Reads or updates what is known about a node's membership.
    pub(super) fn with_membership<T>(&self, name: &str, access: impl FnOnce(&mut Membership) -> T) -> Result<T> {
        Ok(access(&mut self.cache(name)?.membership))
    }
}

impl Cache {
    fn is_current(&self) -> bool {
        self.pool.is_connected() || self.target.as_ref().is_some_and(|target| target.ns.is_still_at_path())
    }

    fn open(&mut self, location: &NodeLocation) -> Result<NetnsTarget> {
        // A restarted process has a new pid, but usually the same namespace.
        let is_valid = |target: &NetnsTarget| {
            target.ns.is_still_at_path() || (matches!(target.origin, NetnsSelector::Pid(_)) && is_in_use(target))
        };
        let target = self.target.take().filter(is_valid).map_or_else(|| location.open(), Ok)?;
        self.target.insert(target).try_clone()
    }
}

fn is_in_use(target: &NetnsTarget) -> bool {
    everywhere().into_iter().flatten().flatten().any(|other| other.ns.id().ok() == target.ns.id().ok())
}
