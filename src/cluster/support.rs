//! Nodes that belong to the cluster without being members: Patroni's store, and the Redis servers of Sentinel.

use std::collections::BTreeSet;
use std::net::IpAddr;

use anyhow::Result;

use super::check::Check;
use super::node::Node;
use super::resolve::{Cluster, Presence, ResolvedNode};
use super::server::{Server, Settings, is_etcd_proxy};
use crate::id::ProcessId;
use crate::linux::netlink::sockets::Protocol;
use crate::linux::netns::NetNs;
use crate::linux::process::settings;
use crate::linux::snapshot::Snapshot;

impl Cluster {
    /// The names of the supporting nodes. Those that are not among `resolved` are judged by their definitions alone. A
    /// node in the namespace of a member is omitted, because it always shares that member's side.
    pub(crate) fn supporting_nodes(&self, resolved: &[ResolvedNode]) -> Vec<String> {
        let members = || resolved.iter().filter(|one| one.node.is_member());
        let addresses: Vec<_> = members().flat_map(|member| member.node.addresses.clone()).collect();
        let is_supporting = |node: &&Node| {
            let found = resolved.iter().find(|one| one.node.name == node.name && one.target().is_some());
            if found.is_some_and(|found| members().any(|member| member.facts.namespace == found.facts.namespace)) {
                return false;
            }
            if let Some(is_client) = node.is_client {
                return !is_client;
            }
            let running = found.and_then(ResolvedNode::target).filter(|_| self.can_have_support());
            let running = running.map_or_default(|target| servers_in(&target.ns, &addresses));
            // A running Consul agent may be only the sidecar of a client.
            let declared = node.servers.iter().filter(|one| found.is_none() || one.check() != Some(&Check::Consul));
            // A port marks a Redis server that can be Sentinel's leader, unless another program listens there.
            let is_open = |port| found.and_then(ResolvedNode::target).is_some_and(|one| is_open(&one.ns, port));
            declared.chain(&running).any(|server| self.is_supported_by(server))
                || (self.is_supported_by(&Server::Redis) && node.client_port.is_some_and(|port| !is_open(port)))
        };
        let others = self.nodes().iter().filter(|node| !node.is_member());
        others.filter(is_supporting).map(|node| node.name.clone()).collect()
    }

    /// The supporting nodes that a partition can name now: those that are not stopped and have their own network.
    pub(crate) fn separable_supporting_nodes(&self) -> Result<Vec<String>> {
        if !self.can_have_support() && self.supporting_nodes(&[]).is_empty() {
            return Ok(Vec::new());
        }
        let all = self.resolve(Node::is_tracked)?;
        let is_excluded =
            |one: &&ResolvedNode| matches!(one.state, Presence::NotRunning(_)) || one.lacks_own_network(&all).is_some();
        let mut names = self.supporting_nodes(&all);
        names.retain(|name| all.iter().filter(is_excluded).all(|one| one.node.name != *name));
        Ok(names)
    }

    /// Warns if a partition of the `divided` nodes may leave a store or replica connected to all members.
    pub(crate) fn uncut_support_note(
        &self,
        resolved: &[ResolvedNode],
        supporting: &[String],
        divided: &[String],
    ) -> Option<String> {
        if !self.can_have_support() || !self.members().any(|member| divided.contains(&member.name)) {
            return None;
        }
        let uncut: Vec<_> = supporting.iter().filter(|name| !divided.contains(name)).map(String::as_str).collect();
        if !uncut.is_empty() {
            return Some(format!(
                "the cluster's store or Redis servers stay connected to all sides: {}; add them to a group, or use --isolate",
                uncut.join(", ")
            ));
        }
        let runs_one = |member: &ResolvedNode| {
            member
                .target()
                .is_some_and(|target| servers_in(&target.ns, &[]).iter().any(|one| self.is_supported_by(one)))
        };
        if !supporting.is_empty() || resolved.iter().any(runs_one) {
            return None;
        }
        Some(
            "found no store or Redis server among the nodes; if one runs apart from the members, add it with client = \
             false"
                .into(),
        )
    }

    /// The nodes without a check that may be the leader. Redis Sentinel names a Redis server.
    pub(crate) fn non_member_leaders(&self) -> impl Iterator<Item = &Node> {
        let is_sentinel = self.is_supported_by(&Server::Redis);
        self.nodes().iter().filter(move |node| is_sentinel && !node.is_member() && node.is_client != Some(true))
    }

    /// Whether the members are of a system that has supporting nodes.
    fn can_have_support(&self) -> bool {
        [Server::Of(Check::Etcd), Server::Redis].iter().any(|server| self.is_supported_by(server))
    }

    fn is_supported_by(&self, server: &Server) -> bool {
        self.members().filter_map(|member| member.check.as_ref()).any(|check| server.supports(check))
    }
}

/// The servers that run in a namespace. A Consul client agent or an etcd proxy counts only while one of the `members` is
/// connected to it.
fn servers_in(ns: &NetNs, members: &[IpAddr]) -> Vec<Server> {
    let snapshot = Snapshot::of(ns);
    let pids = snapshot.pids().unwrap_or_default();
    pids.into_iter().filter_map(|pid| server_run_by(&snapshot, pid, members)).collect()
}

fn server_run_by(snapshot: &Snapshot, pid: ProcessId, members: &[IpAddr]) -> Option<Server> {
    let arguments = settings::arguments(pid);
    let is_used = || is_used_by(snapshot, pid, members);
    match Server::run_by(&arguments) {
        Some(Server::Of(Check::Consul)) if !is_consul_server(snapshot, pid) && !is_used() => None,
        None if is_etcd_proxy(&arguments) && is_used() => Some(Server::Of(Check::Etcd)),
        server => server,
    }
}

fn is_open(ns: &NetNs, port: u16) -> bool {
    Snapshot::of(ns).listening_ports().is_ok_and(|ports| ports.contains(&port))
}

fn is_used_by(snapshot: &Snapshot, pid: ProcessId, members: &[IpAddr]) -> bool {
    let held = snapshot.processes().sockets(pid);
    let ports = listening_ports(snapshot, pid);
    let mut connections = snapshot.connections().into_iter().flatten();
    connections
        .any(|one| held.contains(&one.inode) && ports.contains(&one.local.port()) && members.contains(&one.remote.ip()))
}

/// Only a server opens the peer port.
fn is_consul_server(snapshot: &Snapshot, pid: ProcessId) -> bool {
    Settings::of_process(&Check::Consul, pid).among(&listening_ports(snapshot, pid)).peer.is_some()
}

fn listening_ports(snapshot: &Snapshot, pid: ProcessId) -> BTreeSet<u16> {
    let held = snapshot.processes().sockets(pid);
    let listeners = snapshot.listeners(Protocol::Tcp).unwrap_or_default();
    listeners.iter().filter(|one| held.contains(&one.inode)).map(|one| one.at.port()).collect()
}
