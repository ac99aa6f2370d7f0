//! The containers that the user's own `docker run` or `podman run` starts for one service.
//!
//! playdead only supplies options. Its labels are the only way in which it finds a container to remove, so it never
//! touches one that was started without them.

mod abandoned;
mod engine;
mod network;
mod parent;

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use serde::{Deserialize, Serialize};

pub(crate) use self::abandoned::AbandonedParent;
use self::engine::CgroupDriver;
pub(crate) use self::engine::{LaunchEngine, is_engine_daemon, is_engine_process, is_pointer_to_help};
pub(crate) use self::network::Network;
use crate::error::all_of;
use crate::id::ProcessId;
use crate::linux::process::{self, Stat};

/// All containers of a group have this label.
const GROUP_LABEL: &str = "playdead.drill";
/// The containers of the service also have this one.
const SERVICE_LABEL: &str = "playdead.service";
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(20);
const REMOVAL_RETRY_PAUSE: Duration = Duration::from_millis(50);

/// Only a description, so that the guard can have it before anything exists.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ContainerGroup {
    pub(crate) engine: LaunchEngine,
    /// The value of the labels, and the name of everything that playdead creates for the group.
    pub(crate) name: String,
}

/// Options for `run`.
pub(crate) struct RunOptions {
    /// For every container of the group.
    pub(crate) common: Vec<String>,
    /// These make a container part of the service.
    pub(crate) service: Vec<String>,
}

impl ContainerGroup {
    /// Without a `network`, the containers use this host's.
    pub(crate) fn create(&self, network: Option<&Network>) -> Result<RunOptions> {
        let mut common = self.basic_options();
        if self.engine.cgroups == CgroupDriver::UserSystemd {
            common.push("--cgroup-manager=systemd".into());
        }
        common.extend(self.join(network)?);

        // The traffic of the image's health check would count as the service's.
        let mut service = vec![format!("--label={SERVICE_LABEL}={}", self.name), "--no-healthcheck".into()];
        if let Some(parent) = self.create_parent()? {
            service.push(format!("--cgroup-parent={parent}"));
        }
        Ok(RunOptions { common, service })
    }

    fn basic_options(&self) -> Vec<String> {
        vec!["--rm".into(), "--pull=never".into(), format!("--label={GROUP_LABEL}={}", self.name)]
    }

    pub(crate) fn remove_service(&self) -> Result<()> {
        self.remove_labelled(SERVICE_LABEL)
    }

    /// Whether the process has the group's name among its arguments.
    pub(crate) fn is_named_by(&self, pid: ProcessId) -> bool {
        process::strings(pid, "cmdline").iter().any(|argument| argument.contains(&self.name))
    }

    /// Whether the process is a `sudo podman run` with the options for a user's Podman.
    pub(crate) fn is_run_by_roots_podman(&self, pid: ProcessId) -> bool {
        self.engine.is_podman
            && self.engine.runs_as_non_root()
            && Stat::of(pid).is_some_and(|stat| stat.name == "podman")
            && process::status(pid).is_some_and(|status| status.ruid == 0)
            && self.is_named_by(pid)
    }

    pub(crate) fn remove_from_roots_podman(&self) -> Result<()> {
        Self { engine: LaunchEngine::roots_podman(), name: self.name.clone() }.remove_labelled(SERVICE_LABEL)
    }

    /// Also undoes a [`create`](Self::create) that has stopped halfway.
    pub(crate) fn remove_all(&self) -> Result<()> {
        let results = [self.remove_labelled(GROUP_LABEL), self.remove_anchor_image(), self.remove_parent()];
        let removed = all_of(results.into_iter().filter_map(Result::err).collect());
        removed.with_context(|| format!("cannot remove {}", self.describe()))
    }

    /// What [`remove_all`](Self::remove_all) removes.
    pub(crate) fn describe(&self) -> String {
        let image = if self.engine.is_podman { "" } else { " and helper image" };
        format!("the containers with the label {GROUP_LABEL}={}, and the cgroup{image} of that name", self.name)
    }

    /// `rm` fails while the engine is removing a container by itself, so only an empty list counts.
    fn remove_labelled(&self, label: &str) -> Result<()> {
        let filter = format!("--filter=label={label}={}", self.name);
        let deadline = Instant::now() + REMOVAL_TIMEOUT;
        let mut removal = Ok(());
        loop {
            let list = self.engine.run(&["ps", "--all", "--quiet", &filter])?;
            let ids: Vec<_> = list.lines().collect();
            if ids.is_empty() {
                return Ok(());
            }
            if Instant::now() > deadline {
                removal?;
                bail!("the engine has not removed the container {}", ids[0]);
            }

            if self.engine.is_podman {
                // Podman's `rm --force` would wait 10 s for the container to stop.
                let _ = self.engine.run(&[&["kill"], &ids[..]].concat());
            }
            removal = self.engine.run(&[&["rm", "--force", "--volumes"], &ids[..]].concat()).map(drop);
            std::thread::sleep(REMOVAL_RETRY_PAUSE);
        }
    }
}
