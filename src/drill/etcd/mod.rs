//! The cluster of `drill --etcd`: its members, and what drill can do to them.

mod auth;
mod census;
mod client_port;
mod health;
mod history;
mod lab;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};

pub(super) use self::census::{CensusLog, take_censuses};
pub(super) use self::health::{HealthLog, watch_health};
pub(super) use self::history::{GrantedLease, History, LeaseId};
pub(crate) use self::lab::LabConditions;
use self::lab::PrivateLab;
use crate::cleanup::guard::{CleanupAction, Script};
use crate::cleanup::node_action::node_variables;
use crate::cleanup::verb::Verb;
use crate::cluster::{
    Check, Cluster, EtcdCluster, EtcdMember, EtcdRoutes, Evidence, HEALTH_TIMEOUT, Node, Observer, OtherNames,
    Snapshot, check_health,
};
use crate::drill::spec::{Need, Plan};
use crate::error::Usage;
use crate::fault::{Members, PeerSpec, joined};
use crate::inject::NetnsTarget;
use crate::linux::netlink::sockets::{Ends, abort_connections};

pub(super) const ETCDCTL_ENDPOINTS: &str = "ETCDCTL_ENDPOINTS";
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// Each request of a health check has its own handshake, which is slow on a busy machine.
const TLS_HEALTH_TIMEOUT: Duration = Duration::from_secs(2);
const AUTH_SETUP_TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) struct Etcd {
    members: Vec<Member>,
    /// The members for health checks.
    checked: Arc<Cluster>,
    /// Where health checks come from. Without one, each member is checked in its own namespace.
    observer: Option<Observer>,
    lab: Option<PrivateLab>,
    /// Set by the census. Until then drill sends no v2 request, which would count as that of a client.
    has_v2_client: AtomicBool,
}

struct Member {
    node: Node,
    /// Where clients reach it. The first is the one that the service is given.
    endpoints: Vec<SocketAddr>,
}

impl Etcd {
    /// The node of a private lab on which the service runs.
    pub(crate) const AGENT: &str = "agent";

    /// Starts a lab that ends with this value. Also returns the lab's nodes.
    pub(crate) fn in_private_lab(conditions: &LabConditions) -> Result<(Self, Arc<Cluster>)> {
        let lab = PrivateLab::start(conditions)?;
        let cluster = Arc::new(Cluster::new(lab.nodes()?, OtherNames::Rejected));
        let members = members_of(cluster.members().cloned())?;
        let etcd = Self {
            members,
            checked: Arc::clone(&cluster),
            observer: None,
            lab: Some(lab),
            has_v2_client: false.into(),
        };
        if conditions.has_auth {
            let first = EtcdMember { timeout: AUTH_SETUP_TIMEOUT, ..etcd.member(&etcd.names()[0])? };
            auth::enable(&first).context("cannot enable authentication in the lab")?;
        }
        Ok((etcd, cluster))
    }

    /// The members among the nodes. If one of them is not on this host, all are checked from `observer`, because a
    /// login to a failing member could hang.
    pub(crate) fn of_nodes(cluster: &Arc<Cluster>, observer: NetnsTarget) -> Result<Self> {
        cluster.require_members()?;
        if let Some(other) = cluster.members().find(|member| member.check != Some(Check::Etcd)) {
            bail!(Usage(format!(
                "--etcd needs check = \"etcd\" on every member, but {} has a different check",
                other.name
            )));
        }
        let mut nodes = Vec::new();
        for resolved in cluster.resolve(Node::is_member)? {
            resolved.require_running()?;
            nodes.push(resolved.node);
        }

        if nodes.iter().all(Node::is_local) {
            return Ok(Self {
                members: members_of(nodes)?,
                checked: Arc::clone(cluster),
                observer: None,
                lab: None,
                has_v2_client: false.into(),
            });
        }
        Self::seen_from(observer, nodes)
    }

    /// The members that the one at `contact` lists.
    pub(crate) fn at_url(contact: &str, observer: NetnsTarget) -> Result<Self> {
        let listed = EtcdCluster::discover(&observer.ns, contact)?;
        let nodes = EtcdRoutes::new(&[contact]).nodes(&listed, &listed.select(Members::All)?);
        Self::seen_from(observer, nodes)
    }

    fn seen_from(observer: NetnsTarget, nodes: Vec<Node>) -> Result<Self> {
        let unlocated = nodes.iter().map(|node| Node { location: None, pod: None, ..node.clone() });
        let checked = Arc::new(Cluster::new(unlocated.collect(), OtherNames::Rejected));
        Ok(Self {
            members: members_of(nodes)?,
            checked,
            observer: Some(Observer::Namespace(observer)),
            lab: None,
            has_v2_client: false.into(),
        })
    }

    /// Known only for a private lab.
    pub(crate) fn version(&self) -> Option<&str> {
        self.lab.as_ref()?.version.as_deref()
    }

    pub(crate) fn names(&self) -> Vec<String> {
        self.members.iter().map(|member| member.node.name.clone()).collect()
    }

    /// All endpoints of these members.
    pub(super) fn endpoints_of(&self, names: &[String]) -> BTreeSet<SocketAddr> {
        let selected = self.members.iter().filter(|member| names.contains(&member.node.name));
        selected.flat_map(|member| member.endpoints.iter().copied()).collect()
    }

    /// The same as the peers of a fault.
    pub(crate) fn peers_of(&self, names: &[String]) -> Vec<PeerSpec> {
        self.endpoints_of(names).iter().filter_map(|endpoint| endpoint.to_string().parse().ok()).collect()
    }

    pub(super) fn name_at(&self, endpoint: SocketAddr) -> Option<&str> {
        let member = self.members.iter().find(|member| member.endpoints.contains(&endpoint))?;
        Some(&member.node.name)
    }

    /// The variables with which the service, its checks and etcdctl reach the cluster.
    pub(super) fn environment(&self) -> BTreeMap<String, String> {
        let mut variables = self.lab.as_ref().map(|lab| lab.client_port.environment()).unwrap_or_default();
        let authorities = self.members.iter().map(|member| self.authority(member));
        variables.insert("ETCD_ENDPOINTS".into(), joined(authorities, ","));
        variables.insert(ETCDCTL_ENDPOINTS.into(), self.endpoints_without(&[]));
        variables
    }

    /// The value of `ETCDCTL_ENDPOINTS`. If all members fail it lists them all, because etcdctl takes an empty list for
    /// localhost.
    pub(super) fn endpoints_without(&self, failing: &[String]) -> String {
        let mut listed: Vec<_> = self.members.iter().filter(|member| !failing.contains(&member.node.name)).collect();
        if listed.is_empty() {
            listed.extend(&self.members);
        }
        let scheme = if self.is_lab_with_tls() { "https://" } else { "" };
        joined(listed.iter().map(|member| format!("{scheme}{}", self.authority(member))), ",")
    }

    /// The `HOST:PORT` that the service is given.
    fn authority(&self, member: &Member) -> String {
        match &self.lab {
            Some(lab) => lab.client_port.authority(&member.node.name, member.endpoints[0]),
            None => member.endpoints[0].to_string(),
        }
    }

    fn is_lab_with_tls(&self) -> bool {
        self.lab.as_ref().is_some_and(|lab| lab.client_port.tls.is_some())
    }

    fn check_health(&self) -> Result<Snapshot> {
        let timeout = if self.is_lab_with_tls() { TLS_HEALTH_TIMEOUT } else { HEALTH_TIMEOUT };
        check_health(Evidence::Active, &self.checked, self.observer.as_slice(), timeout)
    }

    pub(super) fn member(&self, name: &str) -> Result<EtcdMember<'_>> {
        let Member { node, .. } =
            self.members.iter().find(|member| member.node.name == name).context("unknown member")?;
        Ok(EtcdMember {
            cluster: &self.checked,
            node,
            observer: self.observer.as_ref(),
            timeout: REQUEST_TIMEOUT,
            may_log_in: self.is_private(),
        })
    }

    /// Ends the members' side of connections that the service has ended. A fault may have dropped the close, and the
    /// member would then count their watches until its next keepalive.
    pub(super) fn drop_connections(&self, members: &[String], ended: &[Ends]) -> Result<()> {
        members.iter().try_for_each(|member| abort_connections(&self.checked.target(member)?.ns, ended))
    }

    /// Fails if the round cannot be applied to this cluster.
    pub(super) fn check_needs(&self, plan: &Plan) -> Result<()> {
        let size = self.members.len();
        let needed = plan.min_members();
        ensure!(size >= needed, "this round needs {needed} members, but the cluster has {size}");
        for need in plan.needs() {
            match need {
                Need::Access => ensure!(
                    self.members.iter().all(|member| member.node.location.is_some()),
                    "drill has no access to the members; describe them in a nodes file, and use --nodes"
                ),
                Need::Verb(verb) => _ = self.actions(verb, &self.names())?,
                Need::PrivateLab => _ = History::of(self)?,
                Need::SnapshotTools => _ = History::of(self)?.backup()?,
            }
        }
        Ok(())
    }

    pub(super) fn has_v2_client(&self) -> bool {
        self.has_v2_client.load(Ordering::Relaxed)
    }

    pub(super) fn is_lab_with_auth(&self) -> bool {
        self.lab.as_ref().is_some_and(|lab| lab.client_port.has_auth)
    }

    /// The actions that apply `verb` to these members.
    pub(super) fn actions(&self, verb: Verb, names: &[String]) -> Result<Vec<CleanupAction>> {
        let mut actions = Vec::new();
        for name in names {
            let node = self.member(name)?.node;
            let Some(action) = CleanupAction::on_node(node, verb, |command| self.script(node, command))? else {
                let verb = verb.name();
                bail!("node {name} has no {verb} command; set nodes.{name}.commands.{verb}");
            };
            actions.push(action);
        }
        Ok(actions)
    }

    fn script(&self, node: &Node, command: &str) -> Result<Script> {
        let env = node_variables(&self.checked, node)?;
        let via = node.via().cloned();
        Ok(Script {
            command: command.to_owned(),
            env,
            directory: node.directory.clone(),
            via,
            as_caller: node.as_caller,
        })
    }

    /// Whether this is the private lab, which has no other clients and ends with the drill.
    pub(super) fn is_private(&self) -> bool {
        self.lab.is_some()
    }
}

/// Leaves out learners, which serve no clients.
fn members_of(nodes: impl IntoIterator<Item = Node>) -> Result<Vec<Member>> {
    let mut members = Vec::new();
    for node in nodes.into_iter().filter(|node| node.voter != Some(false)) {
        if let Some(error) = node.listing.as_ref().and_then(|listing| listing.error.as_ref()) {
            bail!("cannot reach the etcd member {}: {error}", node.name);
        }
        let mut endpoints = node.client_addresses();
        let port = endpoints.first().map(SocketAddr::port);
        for endpoint in node.addresses.iter().filter_map(|address| Some(SocketAddr::new(*address, port?))) {
            if !endpoints.contains(&endpoint) {
                endpoints.push(endpoint);
            }
        }
        ensure!(!endpoints.is_empty(), "the etcd member {} has no client address", node.name);
        endpoints.sort_by_key(|endpoint| (endpoint.is_ipv6(), endpoint.ip().is_loopback()));
        members.push(Member { node, endpoints });
    }
    members.sort_by(|one, other| one.node.name.cmp(&other.node.name));
    Ok(members)
}
