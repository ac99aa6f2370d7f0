//! The cgroups that playdead creates to tell one program's sockets from all others.
//!
//! Each lies directly beneath the cgroup that its processes were in, so their limits still apply, and moving them back
//! needs no stored state. A process that uses such a cgroup holds a shared lock on its directory.

use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::sync::OnceLock;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use nix::errno::Errno;
use nix::fcntl::{Flock, FlockArg};
use nix::unistd::Uid;

use super::{Cgroup, path_of};
use crate::error::Missing;
use crate::linux::process::child::poll_until;
use crate::linux::process::{self, socket_tags};

/// Starts the name of every cgroup of this module.
pub const PREFIX: &str = "playdead-scope-";
/// Other users can read the files, but cannot open the directory to lock it.
const MODE: u32 = 0o711;
/// Any user can lock a cgroup's files, so the wait for them is limited.
const TURN_TIMEOUT: Duration = Duration::from_secs(2);
/// Limits the rounds of moving processes that keep forking.
const MAX_ROUNDS: usize = 100;

/// The only user whose processes may be moved. `Some(None)` stands for an unknown user.
static CALLER: OnceLock<Option<Uid>> = OnceLock::new();

/// From now on, this process moves only the processes of `caller`, and none if the caller is unknown.
pub fn restrict_to(caller: Option<Uid>) {
    CALLER.get_or_init(|| caller);
}

/// Whether this process may move the other one. A setuid program does not belong to the user who started it.
pub fn may_move(pid: u32) -> bool {
    let Some(caller) = CALLER.get() else { return true };
    let status = String::from_utf8_lossy(&process::read(pid, "status").unwrap_or_default()).into_owned();
    let ids = status.lines().find_map(|line| line.strip_prefix("Uid:"));
    caller.zip(ids).is_some_and(|(caller, ids)| ids.split_whitespace().all(|id| id.parse() == Ok(caller.as_raw())))
}

/// Whether playdead has created the cgroup.
pub fn is_scope(cgroup: &Cgroup) -> bool {
    cgroup.name().starts_with(PREFIX)
}

/// A cgroup that no other playdead process removes while this value exists.
pub struct LockedCgroup {
    pub cgroup: Cgroup,
    _lock: Flock<File>,
    /// See [`if_unused`](Self::if_unused). It is released last.
    _turn: Option<Flock<File>>,
}

impl LockedCgroup {
    /// Creates the cgroup unless it exists.
    ///
    /// # Errors
    /// [`Missing`] if the cgroup file system is not writable.
    pub fn create(cgroup: &Cgroup) -> Result<Self> {
        let directory = cgroup.directory();
        let explain = |error| Missing(format!("cannot create the cgroup {}: {error}", directory.display()));
        loop {
            match DirBuilder::new().mode(MODE).create(directory) {
                Err(error) if error.kind() != ErrorKind::AlreadyExists => return Err(explain(error).into()),
                _ => {}
            }
            // Another process may remove the cgroup until it is locked.
            match Self::lock(cgroup, FlockArg::LockShared) {
                Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::Interrupted) => {}
                locked => return Ok(locked.map_err(explain)?),
            }
        }
    }

    /// Locks the cgroup exclusively, if no playdead process uses it. Callers take turns by locking one of its files
    /// first, so that they do not mistake each other for users.
    pub fn if_unused(cgroup: &Cgroup) -> Option<Self> {
        let mut turn = None;
        poll_until(Instant::now() + TURN_TIMEOUT, || {
            let Ok(file) = File::open(cgroup.directory().join("cgroup.type")) else { return true };
            turn = Flock::lock(file, FlockArg::LockExclusiveNonblock).ok();
            turn.is_some()
        });
        Some(Self { _turn: turn, ..Self::lock(cgroup, FlockArg::LockExclusiveNonblock).ok()? })
    }

    fn lock(cgroup: &Cgroup, how: FlockArg) -> io::Result<Self> {
        let lock = Flock::lock(File::open(cgroup.directory())?, how).map_err(|(_, errno)| errno)?;
        if Some(lock.metadata()?.ino()) != cgroup.id() {
            return Err(ErrorKind::NotFound.into());
        }
        Ok(Self { cgroup: cgroup.clone(), _lock: lock, _turn: None })
    }

    /// Moves a process into the cgroup, unless it has exited or is already in or beneath it.
    ///
    /// # Errors
    /// [`Missing`] if the process may not be moved.
    pub fn add(&self, pid: u32) -> Result<()> {
        if path_of(pid).is_some_and(|path| self.cgroup.descendant(&path).is_some()) {
            return Ok(());
        }
        let directory = self.cgroup.directory().display();
        let explain = |error| Missing(format!("cannot move process {pid} to the cgroup {directory}: {error}"));
        Ok(move_process(pid, &self.cgroup).map_err(explain)?)
    }

    /// Moves the processes back to the parent, and removes the cgroup if nothing is left in it.
    ///
    /// # Errors
    /// Fails if a process cannot be moved.
    pub fn dissolve(self) -> Result<()> {
        let parent = self.cgroup.parent().context("the cgroup has no parent")?;
        // An enclosing scope may rely on the tags.
        let is_outermost = !parent.ancestors().any(|ancestor| is_scope(&ancestor));
        for _ in 0..MAX_ROUNDS {
            let mut movable = self.cgroup.processes();
            // Writing 0 would move this process.
            movable.retain(|pid| *pid != 0 && may_move(*pid));
            if movable.is_empty() {
                break;
            }
            for pid in movable {
                is_outermost.then(|| socket_tags::remove(pid));
                move_process(pid, &parent).with_context(|| format!("cannot move process {pid} back"))?;
            }
        }
        // It stays busy while it has a child, or a process that may not be moved.
        let _ = fs::remove_dir(self.cgroup.directory());
        Ok(())
    }
}

fn move_process(pid: u32, to: &Cgroup) -> io::Result<()> {
    if !may_move(pid) {
        return process::Stat::of(pid).map_or(Ok(()), |_| Err(io::Error::other("it belongs to another user")));
    }
    match fs::write(to.directory().join("cgroup.procs"), pid.to_string()) {
        Err(error) if error.raw_os_error() == Some(Errno::ESRCH as i32) => Ok(()),
        moved => moved,
    }
}
