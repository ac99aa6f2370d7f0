//! The parent cgroup of a service's containers.
//!
//! Rules must know a cgroup before the container opens its first socket, but the engine creates a new one at each start.
//! So they match a parent that outlives the containers. It cannot lie beneath the service's own cgroup: systemd accepts
//! only a slice, and a cgroup with processes cannot give controllers to its children.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};

use super::ContainerGroup;
use super::engine::{CgroupDriver, output_of};
use crate::linux::process::cgroup::Cgroup;
use crate::linux::process::child::poll_until;

/// With cgroup v1, each directory in it is a hierarchy, and the engine creates the parent in all of them.
const HIERARCHIES: &str = "/sys/fs/cgroup";
/// A cgroup is busy until its last process has exited.
const BUSY_TIMEOUT: Duration = Duration::from_secs(5);

impl ContainerGroup {
    /// Returns the value of `--cgroup-parent`, if the engine needs one.
    pub(super) fn create_parent(&self) -> Result<Option<String>> {
        match self.engine.cgroups {
            CgroupDriver::None => Ok(None),
            CgroupDriver::Cgroupfs => {
                let directory = self.parent_directory()?;
                fs::create_dir(&directory).with_context(|| format!("cannot create {}", directory.display()))?;
                Ok(Some(format!("/{}", self.name)))
            }
            CgroupDriver::Systemd | CgroupDriver::UserSystemd => {
                self.control_slice("start")?;
                Ok(Some(self.slice()))
            }
        }
    }

    pub(super) fn remove_parent(&self) -> Result<()> {
        match self.engine.cgroups {
            CgroupDriver::None => return Ok(()),
            CgroupDriver::Systemd | CgroupDriver::UserSystemd => return self.control_slice("stop"),
            CgroupDriver::Cgroupfs => {}
        }

        let mut directories = vec![self.parent_directory()?];
        for hierarchy in fs::read_dir(HIERARCHIES)?.flatten() {
            directories.push(hierarchy.path().join(&self.name));
        }
        for directory in directories {
            poll_until(Instant::now() + BUSY_TIMEOUT, || remove_tree(&directory).is_ok());
            remove_tree(&directory).with_context(|| format!("cannot remove {}", directory.display()))?;
        }
        Ok(())
    }

    fn parent_directory(&self) -> Result<PathBuf> {
        Ok(Cgroup::root().context("cgroup v2 is not mounted")?.directory().join(&self.name))
    }

    fn slice(&self) -> String {
        format!("{}.slice", self.name)
    }

    fn control_slice(&self, verb: &str) -> Result<()> {
        let slice = self.slice();
        output_of(self.engine.systemctl()?.args([verb, &slice])).with_context(|| format!("cannot {verb} {slice}"))?;
        Ok(())
    }
}

/// Removes only directories, because the files of a cgroup cannot be deleted.
fn remove_tree(path: &Path) -> io::Result<()> {
    if !path.is_dir() {
        return Ok(());
    }
    for entry in fs::read_dir(path)? {
        remove_tree(&entry?.path())?;
    }
    fs::remove_dir(path)
}
