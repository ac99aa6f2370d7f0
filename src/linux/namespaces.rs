//! Lists the network namespaces of this host. They are opened lazily, because there may be more than the limit of open
//! files.

use std::collections::HashSet;
use std::iter::{once, once_with};
use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Context, Result};

use super::is_out_of_resources;
use super::netns::{NetNs, NetNsLocator};
use super::process::table::ProcessTable;
use crate::id::{NetnsId, ProcessId};

/// An open namespace, and what led to it first.
pub(crate) struct Found {
    pub(crate) origin: Origin,
    pub(crate) ns: NetNs,
}

pub(crate) enum Origin {
    Current,
    Named(String),
    Process(ProcessId),
}

impl Origin {
    fn path(&self) -> Option<PathBuf> {
        match self {
            Self::Current => None,
            Self::Named(name) => NetNs::path_of_name(name).ok(),
            Self::Process(pid) => Some(NetNs::path_of_pid(*pid)),
        }
    }
}

/// The current namespace, the named ones, and those of all processes, each once.
pub(crate) fn all(processes: Arc<ProcessTable>) -> Result<impl Iterator<Item = Result<Found>>> {
    let current = Found { origin: Origin::Current, ns: NetNs::current()? };
    let mut seen = HashSet::from([current.ns.id()?]);

    let named = once_with(NetNs::names).flatten().map(Origin::Named);
    let of_processes = once_with(move || processes.pids().to_vec()).flatten().map(Origin::Process);
    let others = named.chain(of_processes).filter_map(move |origin| open_if_new(origin, &mut seen));
    Ok(once(Ok(current)).chain(others))
}

/// Searches [`all`] namespaces for the one with this [`id`](NetNs::id).
pub(crate) fn with_id(id: NetnsId) -> Result<NetNs> {
    let mut namespaces = all(Arc::default())?.flatten().map(|found| found.ns);
    namespaces.find(|ns| ns.id().ok() == Some(id)).context("the namespace is gone")
}

/// Refers to a namespace without keeping it alive.
pub(crate) struct WeakNetNs {
    locator: NetNsLocator,
    id: NetnsId,
}

impl WeakNetNs {
    pub(crate) fn of(ns: &NetNs) -> Result<Self> {
        Ok(Self { locator: ns.locator()?, id: ns.id()? })
    }

    /// `None` if the namespace has neither a name nor a process any more.
    pub(crate) fn open(&self) -> Option<NetNs> {
        self.locator.open().or_else(|_| with_id(self.id)).ok()
    }
}

fn open_if_new(origin: Origin, seen: &mut HashSet<NetnsId>) -> Option<Result<Found>> {
    let path = origin.path()?;
    if !seen.insert(NetNs::id_at(&path).ok()?) {
        return None;
    }
    match NetNs::open(&path) {
        Ok(ns) => Some(Ok(Found { origin, ns })),
        // Skipping this namespace would leave its faults unhealed.
        Err(error) if is_out_of_resources(&error) => Some(Err(error)),
        // The process has exited, or belongs to another user.
        Err(_) => None,
    }
}
