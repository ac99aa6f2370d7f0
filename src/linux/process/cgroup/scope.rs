//! The cgroups that playdead creates to tell one program's sockets from all others.
//!
//! Each lies directly beneath the cgroup that its processes were in, so their limits still apply, and moving them back
//! needs no stored state. A process that uses such a cgroup holds a shared lock on its directory.

use std::collections::HashSet;
use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use nix::errno::Errno;
use nix::fcntl::{Flock, FlockArg};

use super::{Cgroup, path_of};
use crate::error::Missing;
use crate::id::ProcessId;
use crate::linux::process::caller::may_change;
use crate::linux::process::child::poll_until;
use crate::linux::process::owner::Owner;
use crate::linux::process::{self, socket_tags};
use crate::linux::remedy;

/// Starts the name of every cgroup of this module.
pub const PREFIX: &str = "playdead-scope-";
/// A user's own service manager or CI runner must be able to list the cgroup to kill its processes.
const MODE: u32 = 0o755;
/// Any user can lock a cgroup and its files, so both waits are limited.
const LOCK_TIMEOUT: Duration = Duration::from_secs(10);
const SWEEP_LOCK_TIMEOUT: Duration = Duration::from_secs(2);
const RETRY_DELAY: Duration = Duration::from_millis(2);
/// Limits the rounds of moving processes that keep forking.
const MAX_ROUNDS: usize = 100;

/// Whether playdead has created the cgroup.
pub fn is_scope(cgroup: &Cgroup) -> bool {
    cgroup.name().starts_with(PREFIX)
}

/// The name of the cgroup under which an engine starts the containers of the scope whose cgroup has this name. In the
/// name of a slice, systemd would take each dash for a level. The name ends with this process, as its owner.
pub(crate) fn container_parent_name(scope: &str) -> String {
    format!("{}_{}", scope.replace('-', "_"), Owner::this_process())
}

/// The parts of a [`container_parent_name`].
pub(crate) struct ContainerParent {
    /// The name of the scope's cgroup.
    pub(crate) scope: String,
    pub(crate) owner: Owner,
}

impl ContainerParent {
    /// `None` unless playdead has chosen the name.
    pub(crate) fn parse(name: &str) -> Option<Self> {
        let (scope, owner) = name.rsplit_once('_')?;
        let parent = Self { scope: scope.replace('_', "-"), owner: Owner::parse(owner)? };
        parent.scope.starts_with(PREFIX).then_some(parent)
    }
}

pub(crate) fn is_container_parent(cgroup: &Cgroup, scope: &str) -> bool {
    ContainerParent::parse(cgroup.name().trim_end_matches(".slice")).is_some_and(|parent| parent.scope == scope)
}

/// A cgroup that no other playdead process removes while this value exists.
pub struct LockedCgroup {
    pub cgroup: Cgroup,
    _lock: Flock<File>,
    /// See [`try_lock_exclusive`](Self::try_lock_exclusive). It is released last.
    _sweep_lock: Option<Flock<File>>,
}

impl LockedCgroup {
    /// Creates the cgroup unless it exists.
    ///
    /// # Errors
    /// [`Missing`] if the cgroup file system is not writable.
    pub fn create(cgroup: &Cgroup) -> Result<Self> {
        let directory = cgroup.directory();
        let explain = |error| {
            let hint = remedy::if_read_only(&error);
            Missing::new(format!("cannot create the cgroup {}: {error}{hint}", directory.display()))
        };
        let deadline = Instant::now() + LOCK_TIMEOUT;
        loop {
            match DirBuilder::new().mode(MODE).create(directory) {
                Err(error) if error.kind() != ErrorKind::AlreadyExists => return Err(explain(error).into()),
                _ => {}
            }
            // Another process may be removing the cgroup.
            match Self::lock(cgroup, FlockArg::LockSharedNonblock) {
                Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::WouldBlock) => {
                    ensure!(Instant::now() < deadline, "another process has locked the cgroup {}", directory.display());
                }
                locked => {
                    let locked = locked.map_err(explain)?;
                    cgroup.make_usable().map_err(explain)?;
                    return Ok(locked);
                }
            }
            std::thread::sleep(RETRY_DELAY);
        }
    }

    /// Locks the cgroup exclusively, if no playdead process uses it. Callers take turns by locking one of its files
    /// first, so that they do not mistake each other for users.
    pub fn try_lock_exclusive(cgroup: &Cgroup) -> Option<Self> {
        let mut sweep_lock = None;
        poll_until(Instant::now() + SWEEP_LOCK_TIMEOUT, || {
            let Ok(file) = File::open(cgroup.directory().join("cgroup.type")) else { return true };
            sweep_lock = Flock::lock(file, FlockArg::LockExclusiveNonblock).ok();
            sweep_lock.is_some()
        });
        Some(Self { _sweep_lock: sweep_lock, ..Self::lock(cgroup, FlockArg::LockExclusiveNonblock).ok()? })
    }

    fn lock(cgroup: &Cgroup, how: FlockArg) -> io::Result<Self> {
        let lock = Flock::lock(File::open(cgroup.directory())?, how).map_err(|(_, errno)| errno)?;
        if Some(lock.metadata()?.ino()) != cgroup.id() {
            return Err(ErrorKind::NotFound.into());
        }
        Ok(Self { cgroup: cgroup.clone(), _lock: lock, _sweep_lock: None })
    }

    /// Moves a process into the cgroup, unless it has exited or is already in or beneath it.
    ///
    /// # Errors
    /// [`Missing`] if the process may not be moved.
    pub fn add(&self, pid: ProcessId) -> Result<()> {
        if path_of(pid).is_some_and(|path| self.cgroup.descendant(&path).is_some()) {
            return Ok(());
        }
        let directory = self.cgroup.directory().display();
        let explain = |error| Missing::new(format!("cannot move process {pid} to the cgroup {directory}: {error}"));
        Ok(move_process(pid, &self.cgroup).map_err(explain)?)
    }

    /// Moves the processes back to the parent, and removes the cgroup. It stays while it has a child, or a process that
    /// cannot be moved.
    pub fn dissolve(self) {
        let Some(parent) = self.cgroup.parent() else { return };
        // An enclosing scope may rely on the tags.
        let is_outermost = !parent.ancestors().any(|ancestor| is_scope(&ancestor));
        // Writing 0 would move this process.
        let mut seen = HashSet::from([ProcessId::NONE]);
        for _ in 0..MAX_ROUNDS {
            let Ok(mut remaining) = self.cgroup.processes() else { return };
            remaining.retain(|pid| seen.insert(*pid));
            if remaining.is_empty() {
                break;
            }
            for pid in remaining {
                if is_outermost {
                    socket_tags::remove(pid);
                }
                if let Err(error) = move_process(pid, &parent) {
                    log::debug!("process {pid} stays in the cgroup {}: {error}", self.cgroup.name());
                }
            }
        }
        let _ = fs::remove_dir(self.cgroup.directory());
    }
}

fn move_process(pid: ProcessId, to: &Cgroup) -> io::Result<()> {
    if !may_change(pid) {
        return process::Stat::of(pid).map_or(Ok(()), |_| Err(io::Error::other("it belongs to another user")));
    }
    match fs::write(to.directory().join("cgroup.procs"), pid.to_string()) {
        Err(error) if error.raw_os_error() == Some(Errno::ESRCH as i32) => Ok(()),
        moved => moved,
    }
}
