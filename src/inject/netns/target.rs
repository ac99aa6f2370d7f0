//! The network namespaces in which faults are injected, and how they are selected.

use std::collections::HashSet;
use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Error, Result};
use derive_more::Display;
use ipnet::IpNet;
use serde::{Deserialize, Serialize};

use super::processes;
use crate::error::Usage;
use crate::fault::partition::shares::is_routable;
use crate::fault::{Host, PeerSpec, ResolvedPeer, checked};
use crate::id::ProcessId;
use crate::linux::container;
use crate::linux::container::pod;
use crate::linux::namespaces::{self, Found, Origin};
use crate::linux::net::resolve;
use crate::linux::netns::NetNs;
use crate::linux::process::cgroup;
use crate::linux::snapshot::Snapshot;

/// Selects a network namespace of this host. After a restart, the same selector can lead to another namespace.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Display)]
#[serde(rename_all = "lowercase")]
pub(crate) enum NetnsSelector {
    /// The namespace of the calling thread.
    #[display("here")]
    Here,
    /// A name of `ip netns`, or an absolute path.
    NetNs(String),
    #[display("pid {_0}")]
    Pid(ProcessId),
    #[display("container {_0}")]
    Container(String),
    #[display("pod {_0}")]
    Pod(String),
}

impl NetnsSelector {
    /// Fails with [`NotRunning`](crate::error::NotRunning) if there is no such namespace now.
    pub(crate) fn open(&self) -> Result<NetnsTarget> {
        let ns = match self {
            Self::Here => NetNs::current(),
            Self::NetNs(path) if path.starts_with('/') => NetNs::open(Path::new(path)),
            Self::NetNs(name) => NetNs::named(name),
            Self::Pid(pid) => NetNs::of_pid(*pid),
            Self::Container(name) => container::namespace(name),
            Self::Pod(name) => pod::namespace(name),
        }?;
        log::debug!("{self} is network namespace {}", ns.id()?.inode);
        Ok(NetnsTarget::new(self.clone(), ns))
    }

    /// Whether this is a namespace as such, and not that of a container or process. There, `:PORT` means a running
    /// server, also on loopback.
    pub(crate) fn is_plain(&self) -> bool {
        matches!(self, Self::Here | Self::NetNs(_))
    }

    /// Whether a new namespace can take over the name. A restarted process has a new ID.
    pub(crate) fn can_restart(&self) -> bool {
        self.is_container() || matches!(self, Self::NetNs(_))
    }

    /// Whether this is a container or a pod.
    pub(crate) fn is_container(&self) -> bool {
        matches!(self, Self::Container(_) | Self::Pod(_))
    }
}

/// An open network namespace.
#[derive(Debug)]
pub(crate) struct NetnsTarget {
    /// Its name in messages and JSON.
    pub(crate) label: String,
    pub(crate) origin: NetnsSelector,
    pub(crate) ns: NetNs,
}

impl NetnsTarget {
    pub(crate) fn new(origin: NetnsSelector, ns: NetNs) -> Self {
        Self { label: origin.to_string(), origin, ns }
    }

    /// Opens a namespace by its `ip netns` name. Unlike [`NetnsSelector::NetNs`], this rejects paths.
    pub(crate) fn named(name: &str) -> Result<Self> {
        Ok(Self::new(NetnsSelector::NetNs(name.to_owned()), NetNs::named(name)?))
    }

    pub(crate) fn try_clone(&self) -> Result<Self> {
        Ok(Self { label: self.label.clone(), origin: self.origin.clone(), ns: self.ns.try_clone()? })
    }

    /// Whether the selector now leads to another namespace. Fails if it leads to none.
    pub(crate) fn is_replaced(&self) -> Result<bool> {
        Ok(!self.ns.is_still_at_path() && self.origin.open()?.ns.id()? != self.ns.id()?)
    }
}

/// Resolves a peer inside the namespace. Rejects the same addresses as the parser, such as `0.0.0.0` from a hosts file.
pub(crate) fn look_up(ns: &NetNs, peer: &PeerSpec) -> Result<Vec<ResolvedPeer>> {
    let (name, addresses) = match &peer.host {
        Host::Net(net) => return Ok(vec![ResolvedPeer { net: *net, ports: peer.ports, label: None }]),
        Host::Name(name) => (name, &resolve::addresses(ns, name)?),
        Host::Node { name, addresses } => (name, addresses),
        Host::Itself => (&"itself".to_owned(), &routable_addresses(&Snapshot::of(ns))?),
        Host::Process(pid) => return processes::served_by(&Snapshot::of(ns), &[*pid], &peer.text),
        Host::Unit(unit) => return processes::served_by(&Snapshot::of(ns), &cgroup::processes_of(unit)?, &peer.text),
        Host::Etcd { .. } => {
            return Err(Usage(format!(
                "{}: etcd:// peers are not supported in this context; use a host name or address",
                peer.text
            ))
            .into());
        }
    };
    let target = |address: &IpAddr| {
        let net = checked(name, IpNet::from(address.to_canonical())).map_err(Error::msg)?;
        Ok(ResolvedPeer { net, ports: peer.ports, label: Some(name.clone()) })
    };
    addresses.iter().map(target).collect()
}

/// The addresses at which other hosts reach the namespace.
pub(crate) fn routable_addresses(snapshot: &Snapshot) -> Result<Vec<IpAddr>> {
    Ok(snapshot.ips()?.into_iter().filter(is_routable).collect())
}

/// Keeps the first target of each namespace.
pub(crate) fn deduplicate(targets: Vec<NetnsTarget>) -> Result<Vec<NetnsTarget>> {
    let mut seen = HashSet::new();
    let mut kept = Vec::new();
    for target in targets {
        if seen.insert(target.ns.id()?) {
            kept.push(target);
        }
    }
    Ok(kept)
}

/// The current namespace, the named ones, and those of all processes. They are opened lazily.
pub(crate) fn everywhere() -> Result<impl Iterator<Item = Result<NetnsTarget>>> {
    Ok(namespaces::all(Arc::default())?.map(|found| found.map(NetnsTarget::from)))
}

impl From<Found> for NetnsTarget {
    fn from(Found { origin, ns }: Found) -> Self {
        let selector = match origin {
            Origin::Current => NetnsSelector::Here,
            Origin::Named(name) => NetnsSelector::NetNs(name),
            Origin::Process(pid) => NetnsSelector::Pid(pid),
        };
        Self::new(selector, ns)
    }
}
