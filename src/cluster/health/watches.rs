//! Reads how many watches an etcd member serves.

use std::time::Duration;

use anyhow::Result;

use super::Observer;
use crate::cluster::check::etcd::{Watches, count_watches};
use crate::cluster::check::{Endpoint, Evidence, first_to_accept};
use crate::cluster::{Cluster, Node};

/// Reads the member's metrics from the observer's namespace, or from the member's own if there is no observer.
pub(crate) fn watches_of(
    cluster: &Cluster,
    member: &Node,
    observer: Option<&Observer>,
    timeout: Duration,
) -> Result<Watches> {
    let from = match observer {
        Some(observer) => observer.open(cluster)?,
        None => cluster.target(&member.name)?,
    };
    let access = cluster.access(&member.name)?;
    let watches = from.ns.run(|| {
        let address = first_to_accept(&member.client_addresses(), timeout)?;
        let evidence = Evidence::Passive;
        count_watches(&Endpoint { name: &member.name, address, access: &access, timeout, server_ns: None, evidence })
    })?;
    Ok(watches?)
}
