//! The network namespaces in which faults are injected, and how they are selected.

use std::collections::HashSet;
use std::fmt;
use std::net::IpAddr;
use std::path::Path;

use anyhow::{Error, Result};
use ipnet::IpNet;
use serde::{Deserialize, Serialize};

use super::processes;
use crate::error::Usage;
use crate::fault::partition::shares::is_routable;
use crate::fault::{Host, PeerSpec, ResolvedPeer, checked};
use crate::linux::container::pod;
use crate::linux::net::resolve;
use crate::linux::netlink::route;
use crate::linux::netns::NetNs;
use crate::linux::process::cgroup;
use crate::linux::{container, is_out_of_resources, process};

/// Selects a network namespace of this host. After a restart, the same selector can lead to another namespace.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum NetnsSelector {
    /// The namespace of the calling thread.
    Here,
    /// A name of `ip netns`, or an absolute path.
    NetNs(String),
    Pid(u32),
    Container(String),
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
        log::debug!("{self} is network namespace {}", ns.id()?.1);
        Ok(NetnsTarget::new(self.clone(), ns))
    }

    /// Whether a missing peer may mean the target itself. For a plain namespace, which is usually a client, an empty
    /// shell variable is the more likely cause.
    pub(crate) fn can_be_own_peer(&self) -> bool {
        self.is_container() || matches!(self, Self::Pid(_))
    }

    /// Whether this is a container or a pod.
    pub(crate) fn is_container(&self) -> bool {
        matches!(self, Self::Container(_) | Self::Pod(_))
    }
}

impl fmt::Display for NetnsSelector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Here => f.write_str("here"),
            Self::NetNs(name) => f.write_str(name),
            Self::Pid(pid) => write!(f, "pid {pid}"),
            Self::Container(name) => write!(f, "container {name}"),
            Self::Pod(name) => write!(f, "pod {name}"),
        }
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
        Host::Itself => (&"itself".to_owned(), &routable_addresses(ns)?),
        Host::Process(pid) => return processes::served_by(ns, &[*pid], &peer.text),
        Host::Unit(unit) => return processes::served_by(ns, &cgroup::processes_of(unit)?, &peer.text),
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
pub(in crate::inject) fn routable_addresses(ns: &NetNs) -> Result<Vec<IpAddr>> {
    Ok(route::addresses(ns)?.into_iter().map(|(_, net)| net.addr()).filter(is_routable).collect())
}

/// The addresses of the namespace. An IPv4 address on the loopback device makes its whole prefix local.
pub(in crate::inject) fn local_addresses(ns: &NetNs, loopback: u32) -> Result<Vec<IpNet>> {
    let owned = |(device, net): (u32, IpNet)| match net {
        IpNet::V4(_) if device == loopback => net.trunc(),
        _ => net.addr().into(),
    };
    Ok(route::addresses(ns)?.into_iter().map(owned).collect())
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

/// The current namespace, the named ones, and those of all processes. They are opened lazily, because there may be more
/// than the limit of open files.
pub(crate) fn everywhere() -> Result<impl Iterator<Item = Result<NetnsTarget>>> {
    let here = NetnsTarget::new(NetnsSelector::Here, NetNs::current()?);
    let mut seen = HashSet::from([here.ns.id()?]);
    let named = NetNs::names()
        .into_iter()
        .filter_map(|name| Some((NetNs::path_of_name(&name).ok()?, NetnsSelector::NetNs(name))));
    let of_processes = process::all().map(|pid| (NetNs::path_of_pid(pid), NetnsSelector::Pid(pid)));
    let others = named.chain(of_processes).filter_map(move |(path, origin)| {
        NetNs::id_at(&path).is_ok_and(|id| seen.insert(id)).then_some(())?;
        match NetNs::open(&path) {
            Ok(ns) => Some(Ok(NetnsTarget::new(origin, ns))),
            // Skipping this namespace would leave its faults unhealed.
            Err(error) if is_out_of_resources(&error) => Some(Err(error)),
            // The process has exited, or belongs to another user.
            Err(_) => None,
        }
    });
    Ok(std::iter::once(Ok(here)).chain(others))
}
