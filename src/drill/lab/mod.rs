//! The cluster of `drill --etcd`: its members, and what drill can do to them. `private` also serves `drill --server`.

mod auth;
mod client_port;
mod forward;
mod history;
mod members;
mod no_proxy;
mod private;
mod shared;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use nix::unistd::User;

pub(crate) use self::forward::Forward;
pub(super) use self::forward::Relay;
pub(super) use self::history::{GrantedLease, History, LeaseId};
use self::members::PrivateCluster;
pub(crate) use self::members::{LabConditions, check_space_for_labs, labs_that_fit};
pub(super) use self::no_proxy::variables as no_proxy_variables;
pub(crate) use self::private::service_node;
pub(super) use self::private::{LabHost, PrivateLab};
pub(crate) use self::shared::RequestNamespace;
use crate::cleanup::cancel::CancelToken;
use crate::cleanup::guard::{CleanupAction, Script};
use crate::cleanup::node_action::node_variables;
use crate::cleanup::verb::Verb;
use crate::cluster::{
    ClientEndpoints, Cluster, EtcdMember, Evidence, HEALTH_TIMEOUT, Node, Observer, OtherNames, Snapshot, TlsFiles,
    check_health,
};
use crate::fault::{PeerSpec, joined};
use crate::linux::netlink::sockets::{Ends, abort_connections};

pub(super) const ETCDCTL_ENDPOINTS: &str = "ETCDCTL_ENDPOINTS";
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// Each request of a health check has its own handshake, which is slow on a busy machine.
const TLS_HEALTH_TIMEOUT: Duration = Duration::from_secs(2);
const AUTH_SETUP_TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) struct Etcd {
    /// The voters.
    pub(crate) members: Vec<Member>,
    /// The endpoints of the learners, which serve only stale reads.
    learners: BTreeSet<SocketAddr>,
    url_port: Option<u16>,
    /// The certificates for the user's cluster.
    tls_files: TlsFiles,
    /// The members for health checks.
    checked: Arc<Cluster>,
    /// Where health checks come from. Without one, each member is checked in its own namespace.
    observer: Option<Observer>,
    private: Option<PrivateCluster>,
    /// Describes a member that must not be killed, because it would lose its data.
    pub(crate) volatile_member: Option<String>,
    /// Set by the census. Until then drill sends no v2 request, which would count as that of a client.
    pub(crate) has_v2_client: AtomicBool,
}

pub(crate) struct Member {
    pub(crate) node: Node,
    endpoints: ClientEndpoints,
}

impl Etcd {
    /// Starts a lab that ends with this value. Also returns the lab's nodes.
    pub(crate) fn in_private_lab(
        conditions: &LabConditions,
        copies: u8,
        cancel: &CancelToken,
    ) -> Result<(Self, Arc<Cluster>)> {
        let private = PrivateCluster::start(conditions, copies, cancel)?;
        let cluster = Arc::new(Cluster::new(private.nodes()?, OtherNames::Rejected));
        let members = cluster.members().cloned().collect();
        let etcd = Self { private: Some(private), ..Self::new(members, Arc::clone(&cluster), None)? };
        if conditions.has_auth {
            let first = EtcdMember { timeout: AUTH_SETUP_TIMEOUT, ..etcd.member(&etcd.names()[0])? };
            auth::enable(&first).context("cannot enable authentication in the private cluster")?;
        }
        Ok((etcd, cluster))
    }

    /// Each member is checked in its own namespace, unless there is an `observer`.
    fn new(nodes: Vec<Node>, checked: Arc<Cluster>, observer: Option<Observer>) -> Result<Self> {
        let mut etcd = Self {
            members: Vec::new(),
            learners: BTreeSet::new(),
            url_port: None,
            tls_files: TlsFiles::default(),
            checked,
            observer,
            private: None,
            volatile_member: None,
            has_v2_client: false.into(),
        };
        for node in nodes {
            if node.voter == Some(false) {
                etcd.learners.extend(node.client_addresses());
            } else {
                etcd.members.push(Member::new(node)?);
            }
        }
        ensure!(!etcd.members.is_empty(), "the cluster has no voting members");
        etcd.members.sort_by(|one, other| one.node.name.cmp(&other.node.name));
        Ok(etcd)
    }

    pub(crate) fn names(&self) -> Vec<String> {
        self.members.iter().map(|member| member.node.name.clone()).collect()
    }

    /// All endpoints of these members. The learners fail only together with all of them.
    pub(super) fn endpoints_of(&self, names: &[String]) -> BTreeSet<SocketAddr> {
        let selected = self.members.iter().filter(|member| names.contains(&member.node.name));
        let mut endpoints: BTreeSet<_> = selected.flat_map(|member| member.endpoints.all.iter().copied()).collect();
        if names.len() == self.members.len() {
            endpoints.extend(&self.learners);
        }
        endpoints
    }

    /// The same as the peers of a fault.
    pub(crate) fn peers_of(&self, names: &[String]) -> Vec<PeerSpec> {
        self.endpoints_of(names).iter().filter_map(|endpoint| endpoint.to_string().parse().ok()).collect()
    }

    /// The ports at which a server with an unknown address may be a member.
    pub(super) fn client_ports(&self) -> BTreeSet<u16> {
        self.endpoints_of(&self.names()).iter().map(SocketAddr::port).chain(self.url_port).collect()
    }

    pub(super) fn name_at(&self, endpoint: SocketAddr) -> Option<&str> {
        let member = self.members.iter().find(|member| member.endpoints.all.contains(&endpoint))?;
        Some(&member.node.name)
    }

    /// The variables with which the service, its checks and etcdctl reach the cluster.
    pub(super) fn environment(&self) -> BTreeMap<String, String> {
        let mut variables = self.private.as_ref().map_or_default(|private| private.client_port.environment());
        let authorities = self.members.iter().map(|member| self.authority(member));
        variables.insert("ETCD_ENDPOINTS".into(), joined(authorities, ","));
        variables.insert(ETCDCTL_ENDPOINTS.into(), self.endpoints_without(&[]));
        variables.extend(no_proxy::variables(&self.hosts()));
        variables
    }

    /// The names and addresses of the members, and those of the service in a private cluster.
    fn hosts(&self) -> Vec<String> {
        let mut hosts = Vec::new();
        for member in &self.members {
            hosts.extend(member.endpoints.all.iter().map(|endpoint| endpoint.ip().to_string()));
            hosts.extend(member.node.access.server_names.iter().chain(&member.endpoints.host_name).cloned());
        }
        hosts.extend(self.lab().map_or_default(|lab| lab.addresses_and_names()));
        hosts
    }

    /// `None` on the user's cluster.
    pub(super) fn lab(&self) -> Option<&Arc<PrivateLab>> {
        Some(&self.private.as_ref()?.lab)
    }

    /// The endpoints of `--forward`.
    pub(super) fn forwarded(&self) -> impl Iterator<Item = SocketAddr> {
        self.lab().into_iter().flat_map(|lab| lab.forwarded())
    }

    /// Those of etcdctl's variables for the user's cluster that can conflict with a script's own flags.
    pub(super) fn tls_variables(&self) -> BTreeMap<String, String> {
        self.tls_files.etcdctl_variables()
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
        match &self.private {
            Some(private) => private.client_port.authority(&member.node.name, member.endpoints.preferred),
            None => member.endpoints.authority(),
        }
    }

    /// Does nothing unless this is a private cluster with TLS.
    pub(super) fn give_client_key_to(&self, user: &User) -> Result<()> {
        let certificates = self.private.as_ref().and_then(|private| private.client_port.tls.as_ref());
        certificates.map_or(Ok(()), |files| files.give_client_key_to(user))
    }

    fn is_lab_with_tls(&self) -> bool {
        self.private.as_ref().is_some_and(|private| private.client_port.tls.is_some())
    }

    pub(super) fn check_health(&self) -> Result<Snapshot> {
        let has_tls = self.is_lab_with_tls() || self.tls_files != TlsFiles::default();
        let timeout = if has_tls { TLS_HEALTH_TIMEOUT } else { HEALTH_TIMEOUT };
        check_health(Evidence::Active, &self.checked, self.observer.as_slice(), timeout)
    }

    /// What is wrong with a private cluster whose members should all be running.
    pub(super) fn find_damage(&self) -> Option<String> {
        Some(self.private.as_ref()?.require_intact().err()?.to_string())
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
        for member in members {
            abort_connections(&self.checked.target(member)?.ns, ended)?;
        }
        Ok(())
    }

    pub(super) fn has_v2_client(&self) -> bool {
        self.has_v2_client.load(Ordering::Relaxed)
    }

    pub(super) fn is_lab_with_auth(&self) -> bool {
        self.private.as_ref().is_some_and(|private| private.client_port.has_auth)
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

    /// Whether this is the private cluster, which has no other clients and ends with the drill.
    pub(super) fn is_private(&self) -> bool {
        self.private.is_some()
    }
}

impl Member {
    fn new(node: Node) -> Result<Self> {
        if let Some(error) = node.listing.as_ref().and_then(|listing| listing.error.as_ref()) {
            bail!("cannot reach the etcd member {}: {error}", node.name);
        }
        let mut addresses = node.client_addresses();
        if let Some(port) = addresses.first().map(SocketAddr::port) {
            addresses.extend(node.addresses.iter().map(|address| SocketAddr::new(*address, port)));
        }
        let endpoints = ClientEndpoints::new(&addresses)
            .with_context(|| format!("the etcd member {} has no client address", node.name))?;
        Ok(Self { node, endpoints })
    }
}
