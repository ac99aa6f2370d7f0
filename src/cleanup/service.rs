//! Finds, freezes and stops a service that drill has started, also from the guard.
//!
//! A process can change its session and its environment, and a container inherits neither. So the service is whatever
//! runs in the cgroups that drill has created for it.

use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use nix::sys::signal::{Signal, kill};
use serde::{Deserialize, Serialize};

use super::timeouts::{KILL_TIMEOUT, TERM_GRACE_PERIOD};
use crate::id::ProcessId;
use crate::linux::container::launch::{ContainerGroup, is_engine_process};
use crate::linux::process::Stat;
use crate::linux::process::cgroup::Cgroup;
use crate::linux::process::cgroup::scope::is_container_parent;
use crate::linux::process::child::poll_until;

/// How long `docker run` and Podman's processes get to remove their container after it has exited.
const ENGINE_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ServiceId {
    /// The name of the cgroup in which its command starts.
    pub(crate) cgroup: String,
    pub(crate) containers: Option<ContainerGroup>,
}

impl ServiceId {
    pub(crate) fn cgroups(&self) -> ServiceCgroups {
        let mut cgroups = Cgroup::root().map_or_default(|root| root.descendants());
        cgroups.retain(|cgroup| cgroup.name() == self.cgroup || is_container_parent(cgroup, &self.cgroup));
        ServiceCgroups(cgroups)
    }

    /// Fails unless all of its processes and containers are gone.
    pub(crate) fn stop(&self) -> Result<()> {
        self.end_processes()?;
        self.containers.as_ref().map_or(Ok(()), ContainerGroup::remove_service)
    }

    /// Like [`stop`](Self::stop), but no process gets to run again, as after a power cut.
    pub(crate) fn kill(&self) -> Result<()> {
        self.kill_processes()?;
        self.containers.as_ref().map_or(Ok(()), ContainerGroup::remove_service)
    }

    /// Like [`kill`](Self::kill), but a container that was started without `--rm` stays, with its files.
    pub(crate) fn kill_processes(&self) -> Result<()> {
        let cgroups = self.cgroups();
        let removed = self.remove_from_roots_podman(&cgroups);
        cgroups.signal(ServiceCgroups::workload, Signal::SIGKILL)?;
        cgroups.kill_all().and(removed)
    }

    /// Stops the service, and removes what was created for its containers.
    pub(crate) fn remove(&self) -> Result<()> {
        let ended = self.end_processes();
        let removed = self.containers.as_ref().map_or(Ok(()), ContainerGroup::remove_all);
        ended.and(removed)
    }

    fn end_processes(&self) -> Result<()> {
        let cgroups = self.cgroups();
        let removed = self.remove_from_roots_podman(&cgroups);
        if self.containers.is_some() {
            cgroups.signal(ServiceCgroups::workload, Signal::SIGTERM)?;
        } else {
            // A container without drill's options is outside these cgroups, but its `run` command forwards the signal.
            cgroups.signal(ServiceCgroups::processes, Signal::SIGTERM)?;
        }
        poll_until(Instant::now() + TERM_GRACE_PERIOD, || cgroups.is_empty());
        cgroups.kill_all().and(removed)
    }

    /// Only a running `sudo podman run` shows that root's Podman has a container of the service.
    fn remove_from_roots_podman(&self, cgroups: &ServiceCgroups) -> Result<()> {
        if let Some(group) = &self.containers
            && cgroups.processes()?.into_iter().any(|pid| group.is_run_by_roots_podman(pid))
        {
            group.remove_from_roots_podman()?;
        }
        Ok(())
    }
}

pub(crate) struct ServiceCgroups(Vec<Cgroup>);

/// Lists some of the processes in the cgroups.
type Selection = fn(&ServiceCgroups) -> Result<Vec<ProcessId>>;

impl ServiceCgroups {
    pub(crate) fn processes(&self) -> Result<Vec<ProcessId>> {
        let mut pids = Vec::new();
        for cgroup in &self.0 {
            pids.extend(cgroup.members()?);
        }
        // A signal to PID 0 would go to playdead's own process group.
        pids.retain(|pid| *pid != ProcessId::NONE);
        Ok(pids)
    }

    /// The processes other than those of the container engine.
    pub(crate) fn workload(&self) -> Result<Vec<ProcessId>> {
        let mut pids = self.processes()?;
        pids.retain(|pid| !is_engine_process(*pid));
        Ok(pids)
    }

    /// Unlike SIGSTOP, this is invisible to the processes and their parents. Needs root.
    pub(crate) fn set_frozen(&self, is_frozen: bool) -> Result<()> {
        for cgroup in &self.0 {
            let file = cgroup.directory().join("cgroup.freeze");
            let value = if is_frozen { "1" } else { "0" };
            fs::write(&file, value).with_context(|| format!("cannot write {}", file.display()))?;
        }
        Ok(())
    }

    /// The engine's processes end last. If they were killed, their container would stay listed and keep its name.
    fn kill_all(&self) -> Result<()> {
        self.kill_until_empty(Self::workload, ENGINE_TIMEOUT);
        self.kill_until_empty(Self::processes, KILL_TIMEOUT);

        if let Some(&pid) = self.processes()?.first() {
            let name = Stat::of(pid).map_or_default(|stat| stat.name);
            bail!("cannot end process {pid} ({name}) of the service");
        }
        Ok(())
    }

    /// Freezes the cgroups while it sends the signal, so that a supervisor cannot respawn a worker in between. Freezing
    /// needs root; without it, a respawned worker gets only SIGKILL.
    fn signal(&self, select: Selection, signal: Signal) -> Result<()> {
        let _ = self.set_frozen(true);
        let pids = select(self);
        for &pid in pids.iter().flatten() {
            let _ = kill(pid.into(), signal);
            // A stopped process handles SIGTERM only after SIGCONT.
            let _ = kill(pid.into(), Signal::SIGCONT);
        }
        let _ = self.set_frozen(false);
        pids.map(drop)
    }

    /// Repeats the signal, because a process can fork, and the engine may still be starting a container.
    fn kill_until_empty(&self, select: Selection, timeout: Duration) {
        poll_until(Instant::now() + timeout, || {
            for pid in select(self).unwrap_or_default() {
                let _ = kill(pid.into(), Signal::SIGKILL);
            }
            self.is_empty()
        });
    }

    fn is_empty(&self) -> bool {
        self.processes().is_ok_and(|pids| pids.is_empty())
    }
}
