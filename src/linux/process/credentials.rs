//! The groups, umask and resource limits of the process for which playdead has called sudo.
//!
//! sudo replaces them, and the user database cannot restore them: it knows nothing of `newgrp` or `docker run
//! --group-add`. They grant access, so root reads them from the kernel and never from the caller's request.

use std::ffi::CString;
use std::io;
use std::sync::OnceLock;

use anyhow::{Context, Result, ensure};
use nix::sys::resource::Resource;
use nix::sys::socket::UnixCredentials;
use nix::sys::stat::{Mode, umask};
use nix::unistd::{Gid, Uid, User, getgrouplist, setgid, setgroups, setuid};
use procfs_core::process::Limits;
use serde::{Deserialize, Serialize};

use super::limit::Limit;
use super::{file_limit, parse, status};
use crate::id::ProcessId;

static CALLER: OnceLock<Credentials> = OnceLock::new();

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Credentials {
    uid: u32,
    gid: u32,
    groups: Vec<u32>,
    umask: Option<u32>,
    /// All but the limit on open files, which every program gets. A guard does not need them.
    #[serde(skip)]
    limits: Vec<(Resource, Limit)>,
}

impl Credentials {
    /// From now on, a program that runs as the user at the other end of a socket gets that process's credentials.
    ///
    /// The peer may have raised its own soft limit on open files, so it supplies the original. Any process can choose
    /// that up to its hard limit.
    pub(crate) fn keep_those_of(peer: UnixCredentials, soft_file_limit: u64) -> Result<()> {
        let pid = ProcessId(peer.pid().cast_unsigned());
        let limits: Limits = parse(pid, "limits").context("cannot read the limits of the calling playdead")?;
        let status = status(pid).context("cannot read the groups of the calling playdead")?;
        // The peer may have exited or executed a setuid program, so its PID could now stand for more privileges.
        let has_same_user = [status.ruid, status.euid, status.suid] == [peer.uid(); 3];
        let has_same_group = [status.rgid, status.egid, status.sgid] == [peer.gid(); 3];
        ensure!(has_same_user && has_same_group, "the calling playdead has changed its user or group");

        let hard = Limit::from(limits.max_open_files).hard;
        file_limit::keep_for_programs(Limit { soft: soft_file_limit.min(hard), hard });
        let limits = other_limits(&limits);
        Self { uid: peer.uid(), gid: peer.gid(), groups: status.groups, umask: status.umask, limits }.keep();
        Ok(())
    }

    /// Only the first call has an effect.
    pub(crate) fn keep(self) {
        CALLER.get_or_init(|| self);
    }

    /// `None` unless playdead has called sudo.
    pub(crate) fn kept() -> Option<&'static Self> {
        CALLER.get()
    }

    /// Those of the caller's process if this is the caller, and otherwise those in the user database.
    pub(super) fn of(user: &User) -> Self {
        if let Some(caller) = Self::kept().filter(|caller| caller.uid == user.uid.as_raw()) {
            return caller.clone();
        }
        let name = CString::new(user.name.as_str()).unwrap_or_default();
        let groups = getgrouplist(&name, user.gid).unwrap_or_else(|_| vec![user.gid]);
        let groups = groups.into_iter().map(Gid::as_raw).collect();
        Self { uid: user.uid.as_raw(), gid: user.gid.as_raw(), groups, umask: None, limits: Vec::new() }
    }

    pub(super) fn gid(&self) -> Gid {
        Gid::from_raw(self.gid)
    }

    pub(super) fn groups(&self) -> Vec<Gid> {
        self.groups.iter().copied().map(Gid::from_raw).collect()
    }

    /// Returns a function that switches to these credentials between fork and exec, where nothing may allocate.
    pub(super) fn into_switch(self) -> impl Fn() -> io::Result<()> {
        let groups = self.groups();
        move || {
            for (resource, limit) in &self.limits {
                limit.set(*resource)?;
            }
            if let Some(mask) = self.umask {
                umask(Mode::from_bits_truncate(mask));
            }
            // The user changes last, because the other steps need privileges.
            setgroups(&groups)?;
            setgid(self.gid())?;
            Ok(setuid(Uid::from_raw(self.uid))?)
        }
    }
}

fn other_limits(limits: &Limits) -> Vec<(Resource, Limit)> {
    vec![
        (Resource::RLIMIT_AS, limits.max_address_space.into()),
        (Resource::RLIMIT_CORE, limits.max_core_file_size.into()),
        (Resource::RLIMIT_CPU, limits.max_cpu_time.into()),
        (Resource::RLIMIT_DATA, limits.max_data_size.into()),
        (Resource::RLIMIT_FSIZE, limits.max_file_size.into()),
        (Resource::RLIMIT_LOCKS, limits.max_file_locks.into()),
        (Resource::RLIMIT_MEMLOCK, limits.max_locked_memory.into()),
        (Resource::RLIMIT_MSGQUEUE, limits.max_msgqueue_size.into()),
        (Resource::RLIMIT_NICE, limits.max_nice_priority.into()),
        (Resource::RLIMIT_NPROC, limits.max_processes.into()),
        (Resource::RLIMIT_RSS, limits.max_resident_set.into()),
        (Resource::RLIMIT_RTPRIO, limits.max_realtime_priority.into()),
        (Resource::RLIMIT_RTTIME, limits.max_realtime_timeout.into()),
        (Resource::RLIMIT_SIGPENDING, limits.max_pending_signals.into()),
        (Resource::RLIMIT_STACK, limits.max_stack_size.into()),
    ]
}
