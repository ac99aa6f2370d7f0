//! Sends requests other than a health check to one etcd member, from where its health checks come.

use std::time::Duration;

use anyhow::Result;
use serde_json::Value;

use super::Observer;
use crate::cluster::check::etcd::{Client, Member};
use crate::cluster::check::etcd_usage::{Lease, Watches, count_puts, count_watches, list_leases};
use crate::cluster::check::etcd_v2::{self, ExpiringKey};
use crate::cluster::check::{Endpoint, Evidence, QueryError, first_to_accept};
use crate::cluster::{Cluster, Node};

pub(crate) struct EtcdMember<'a> {
    pub(crate) cluster: &'a Cluster,
    pub(crate) node: &'a Node,
    /// Without one, requests come from the member's own namespace.
    pub(crate) observer: Option<&'a Observer>,
    pub(crate) timeout: Duration,
    /// A login is a Raft proposal, which drill avoids on a cluster that is not its own.
    pub(crate) may_log_in: bool,
}

impl EtcdMember<'_> {
    /// Sends a request to the JSON gateway.
    pub(crate) fn post(&self, path: &str, body: &Value) -> Result<Value> {
        self.query(|endpoint| Client::new(endpoint).request(path, body))
    }

    /// The member's own entry in the member list. Only the id is set if the list cannot be read.
    pub(crate) fn list_entry(&self) -> Result<Member> {
        self.query(|endpoint| {
            let mut client = Client::new(endpoint);
            let id = client.status()?.id;
            let entry = client.members(&id).unwrap_or_default().into_iter().find(|member| member.id == id);
            Ok(entry.unwrap_or(Member { id, ..Member::default() }))
        })
    }

    pub(crate) fn watches(&self) -> Result<Watches> {
        self.query(count_watches)
    }

    pub(crate) fn puts(&self) -> Result<u64> {
        self.query(count_puts)
    }

    pub(crate) fn leases(&self) -> Result<Vec<Lease>> {
        self.query(list_leases)
    }

    pub(crate) fn expiring_v2_keys(&self) -> Result<Vec<ExpiringKey>> {
        self.query(etcd_v2::list_expiring_keys)
    }

    pub(crate) fn delete_v2_key(&self, path: &str) -> Result<()> {
        self.query(|endpoint| etcd_v2::delete_key(endpoint, path))
    }

    pub(crate) fn overflow_v2_history(&self) -> Result<()> {
        self.query(etcd_v2::overflow_history)
    }

    /// This member must be the leader.
    pub(crate) fn move_leader_to(&self, successor: &Self) -> Result<()> {
        let status = successor.query(|endpoint| Client::new(endpoint).status())?;
        let id = u64::from_str_radix(&status.id, 16)?;
        self.query(|endpoint| Client::new(endpoint).move_leader(id))
    }

    fn query<T: Send>(&self, send: impl FnOnce(&Endpoint) -> Result<T, QueryError> + Send) -> Result<T> {
        let &Self { cluster, node, observer, timeout, may_log_in } = self;
        let from = match observer {
            Some(observer) => observer.open(cluster)?,
            None => cluster.target(&node.name)?,
        };
        let access = cluster.access(&node.name)?;
        let mut addresses = node.client_addresses();
        if observer.is_none()
            && let Some(loopback) = node.port_evidence.client_loopback.zip(node.client_port)
        {
            addresses.push(loopback.into());
        }
        let reply = from.ns.run(|| {
            let address = first_to_accept(&addresses, timeout)?;
            let evidence = if may_log_in { Evidence::Active } else { Evidence::Passive };
            send(&Endpoint { name: &node.name, address, access: &access, timeout, server_ns: None, evidence })
        })?;
        Ok(reply?)
    }
}
