//! A cgroup (version 2) and its place in the hierarchy.

use std::collections::{BTreeSet, HashSet};
use std::ffi::OsStr;
use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use procfs_core::process::MountInfo;

use crate::id::ProcessId;
use crate::linux::process::{mounts, status};

/// Where nft looks up the cgroups in its rules.
const NFT_ROOT: &str = "/sys/fs/cgroup";
/// The inode of the initial cgroup namespace (`PROC_CGROUP_INIT_INO`).
const INITIAL_NAMESPACE: u64 = 0xEFFF_FFFB;

/// A cgroup, which may not exist.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Cgroup {
    /// As in `/proc/PID/cgroup`, which is relative to this process's cgroup namespace.
    path: PathBuf,
    directory: PathBuf,
}

impl Cgroup {
    /// The topmost cgroup that is mounted. `None` without cgroup v2.
    pub fn root() -> Option<Self> {
        // A mount that was made in another cgroup namespace has a root like `/..`.
        let is_usable = |mount: &MountInfo| mount.fs_type == "cgroup2" && !Path::new(&mount.root).starts_with("/..");
        let mount = mounts(Path::new("/proc/self")).ok()?.into_iter().find(is_usable)?;
        Some(Self { path: mount.root.into(), directory: mount.mount_point })
    }

    /// The cgroup with this path, if it lies at or below this one.
    pub fn descendant(&self, path: &Path) -> Option<Self> {
        let below = path.strip_prefix(&self.path).ok().filter(|below| !below.starts_with(".."))?;
        Some(below.iter().fold(self.clone(), |parent, name| parent.child(name)))
    }

    #[must_use]
    pub fn child(&self, name: impl AsRef<Path>) -> Self {
        Self { path: self.path.join(&name), directory: self.directory.join(name) }
    }

    pub fn parent(&self) -> Option<Self> {
        Some(Self { path: self.path.parent()?.into(), directory: self.directory.parent()?.into() })
    }

    /// This cgroup, its parent, and so on.
    pub fn ancestors(&self) -> impl Iterator<Item = Self> + use<> {
        std::iter::successors(Some(self.clone()), Self::parent)
    }

    /// All cgroups below this one, each before its parent.
    pub fn descendants(&self) -> Vec<Self> {
        // A directory without subdirectories has two links. Most cgroups are leaves, with dozens of files to list.
        if fs::metadata(&self.directory).is_ok_and(|directory| directory.nlink() == 2) {
            return Vec::new();
        }
        let entries = self.directory.read_dir().into_iter().flatten().flatten();
        let children = entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()));
        let with_descendants = |child: Self| child.descendants().into_iter().chain([child]);
        children.flat_map(|entry| with_descendants(self.child(entry.file_name()))).collect()
    }

    /// Empty for the root.
    pub fn name(&self) -> &str {
        self.path.file_name().and_then(OsStr::to_str).unwrap_or_default()
    }

    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// The inode of its directory. `None` if it does not exist.
    pub fn id(&self) -> Option<u64> {
        fs::metadata(&self.directory).ok().map(|directory| directory.ino())
    }

    /// Its depth below the root of this process's cgroup namespace.
    pub fn level(&self) -> u32 {
        u32::try_from(self.path.components().skip(1).count()).unwrap_or(u32::MAX)
    }

    /// Its directory below `/sys/fs/cgroup`, as nft names it.
    pub fn nft_path(&self) -> String {
        self.directory.strip_prefix(NFT_ROOT).unwrap_or(&self.directory).display().to_string()
    }

    /// The processes directly in it, or none if it does not exist. One that is outside this PID namespace is listed as
    /// [`ProcessId::NONE`].
    pub fn processes(&self) -> Result<Vec<ProcessId>> {
        let processes = match self.read_ids("cgroup.procs") {
            // A threaded cgroup lists only its threads.
            Err(error) if error.kind() == ErrorKind::Unsupported => self.read_ids("cgroup.threads").map(processes_of),
            listed => listed,
        };
        processes.with_context(|| format!("cannot list the processes of the cgroup {}", self.directory.display()))
    }

    fn read_ids(&self, file: &str) -> io::Result<Vec<ProcessId>> {
        match fs::read_to_string(self.directory.join(file)) {
            Ok(list) => Ok(list.lines().filter_map(|id| id.parse().ok()).collect()),
            Err(error) if matches!(error.raw_os_error(), Some(libc::ENOENT | libc::ENODEV)) => Ok(Vec::new()),
            Err(error) => Err(error),
        }
    }

    /// The [`processes`](Self::processes) in it or below it, each once.
    pub fn members(&self) -> Result<Vec<ProcessId>> {
        let mut members = Vec::new();
        for cgroup in self.descendants().iter().chain([self]) {
            members.extend(cgroup.processes()?);
        }
        // The root of threaded cgroups also lists their processes.
        let mut seen = HashSet::new();
        members.retain(|pid| seen.insert(*pid));
        Ok(members)
    }

    /// Beside or beneath a threaded cgroup, a new one accepts no processes until it is threaded too.
    pub fn make_usable(&self) -> io::Result<()> {
        let file = self.directory.join("cgroup.type");
        if fs::read_to_string(&file)?.trim() == "domain invalid" {
            fs::write(file, "threaded")?;
        }
        Ok(())
    }
}

/// Omits the threads that have exited.
fn processes_of(threads: Vec<ProcessId>) -> Vec<ProcessId> {
    let mut processes = BTreeSet::new();
    for thread in threads {
        if thread == ProcessId::NONE {
            processes.insert(thread);
        } else if let Some(status) = status(thread) {
            processes.insert(ProcessId(status.tgid.unsigned_abs()));
        }
    }
    processes.into_iter().collect()
}

/// The path of the process's cgroup.
pub fn path_of(pid: ProcessId) -> Option<PathBuf> {
    let groups = fs::read_to_string(format!("/proc/{pid}/cgroup")).ok()?;
    groups.lines().find_map(|line| line.strip_prefix("0::")).map(PathBuf::from)
}

/// Whether this process has a cgroup namespace that may hide the top of the hierarchy, as in a container.
pub fn is_namespaced() -> bool {
    fs::metadata("/proc/self/ns/cgroup").is_ok_and(|namespace| namespace.ino() != INITIAL_NAMESPACE)
}
