//! A service of `--etcd` that was already running. drill never stops it, and only notices its exits.
//!
//! A container that its engine restarts has a new network namespace. Only the engine knows which, and it answers too
//! slowly for the thread that polls the service.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use anyhow::Result;

use super::log::message;
use crate::cluster::Cluster;
use crate::drill::options::Options;
use crate::fault::ProgramScope;
use crate::id::ProcessId;
use crate::inject::{NetnsSelector, NetnsTarget, routable_addresses};
use crate::linux::netns::NetNs;
use crate::linux::process::table::ProcessTable;
use crate::linux::process::{Stat, cgroup};
use crate::linux::snapshot::Snapshot;
use crate::linux::thread::start;

const LOOKUP_PAUSE: Duration = Duration::from_millis(100);

#[derive(Default)]
pub(crate) struct WatchedService {
    /// Its oldest process, until that exits.
    main_process: Option<(ProcessId, Stat)>,
    /// Set if the service is a whole container.
    container: Option<NetnsSelector>,
    /// The container's addresses in its latest run.
    pub(crate) addresses: BTreeSet<IpAddr>,
    /// Whether the container's traffic passes a bridge of this host.
    pub(crate) is_bridged: bool,
    lookup: Option<JoinHandle<Result<NetnsTarget>>>,
}

pub(super) enum Change {
    Exited(String),
    Restarted { ns: NetNs, has_new_address: bool },
}

impl WatchedService {
    /// Watches nothing if drill starts the service.
    pub(crate) fn find(cluster: &Cluster, options: &Options) -> Result<Self> {
        let mut service = Self::default();
        match (&options.request.scope, options.selectors.first()) {
            (Some(ProgramScope::Pid(pid)), _) => service.main_process = oldest(&[*pid]),
            (Some(ProgramScope::Unit(unit)), _) => service.main_process = oldest(&cgroup::processes_of(unit)?),
            (None, Some(selector)) => service.watch(&selector.open(cluster)?)?,
            (Some(ProgramScope::Command(_)), _) | (None, None) => {}
        }
        Ok(service)
    }

    fn watch(&mut self, target: &NetnsTarget) -> Result<()> {
        self.main_process = oldest(&ProcessTable::default().in_netns(target.ns.id()?));
        if !matches!(target.origin, NetnsSelector::Container(_)) {
            return Ok(());
        }
        self.container = Some(target.origin.clone());

        let inside = Snapshot::of(&target.ns);
        let is_bridged = is_bridged(&inside)?;
        let addresses = routable_addresses(&inside)?;
        // A container that has exited again has lost its devices.
        if !addresses.is_empty() {
            self.addresses = addresses.into_iter().collect();
            self.is_bridged = is_bridged;
        }
        Ok(())
    }

    pub(super) fn poll(&mut self) -> Result<Option<Change>> {
        let Some((pid, first)) = &self.main_process else { return self.poll_restart() };
        if Stat::of(*pid).is_some_and(|now| now.started == first.started && !now.has_exited()) {
            return Ok(None);
        }
        let exit = format!("exited ({}, pid {pid})", message(&first.name));
        self.main_process = None;
        Ok(Some(Change::Exited(exit)))
    }

    fn poll_restart(&mut self) -> Result<Option<Change>> {
        let Some(container) = self.container.clone() else { return Ok(None) };
        if self.lookup.is_none() {
            self.lookup = Some(start(move || {
                thread::sleep(LOOKUP_PAUSE);
                container.open()
            })?);
        }
        let Some(lookup) = self.lookup.take_if(|lookup| lookup.is_finished()) else { return Ok(None) };
        // While a container restarts, its lookup can fail in any way.
        let Ok(Ok(target)) = lookup.join() else { return Ok(None) };

        let old_addresses = self.addresses.clone();
        self.watch(&target)?;
        Ok(Some(Change::Restarted { ns: target.ns, has_new_address: !self.addresses.is_subset(&old_addresses) }))
    }
}

fn oldest(pids: &[ProcessId]) -> Option<(ProcessId, Stat)> {
    pids.iter().filter_map(|pid| Some((*pid, Stat::of(*pid)?))).min_by_key(|(pid, stat)| (stat.started, *pid))
}

/// False for a rootless container and for macvlan.
fn is_bridged(container: &Snapshot) -> Result<bool> {
    let own = NetNs::current()?;
    let host = Snapshot::of(&own);
    for device in container.interfaces()?.iter().filter(|device| device.up && !device.loopback) {
        let mut ports = host.interfaces()?.iter().filter(|port| port.master_is_bridge);
        if !ports.any(|port| device.far_index == Some(port.index) && port.far_index == Some(device.index)) {
            return Ok(false);
        }
    }
    Ok(true)
}
