//! The limit on open files, `RLIMIT_NOFILE`.
//!
//! playdead raises its own limit. The user's programs must keep the caller's, because a higher one would hide a leak of
//! sockets.

use std::sync::OnceLock;

use nix::sys::resource::Resource::RLIMIT_NOFILE;
use nix::sys::resource::{getrlimit, setrlimit};
use serde::{Deserialize, Serialize};

/// Not set while this process still has it.
static OF_CALLER: OnceLock<FileLimit> = OnceLock::new();

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct FileLimit {
    pub(crate) soft: u64,
    hard: u64,
}

impl FileLimit {
    pub(crate) fn current() -> nix::Result<Self> {
        let (soft, hard) = getrlimit(RLIMIT_NOFILE)?;
        Ok(Self { soft, hard })
    }

    pub(crate) fn of_caller() -> nix::Result<Self> {
        OF_CALLER.get().copied().map_or_else(Self::current, Ok)
    }

    /// Makes this the caller's limit, which sudo may have replaced. Only the first call has an effect.
    pub(crate) fn keep_for_programs(self) {
        OF_CALLER.get_or_init(|| self);
    }

    /// A higher hard limit needs `CAP_SYS_RESOURCE`. Without that, the present one stays.
    fn set(self) -> nix::Result<()> {
        if setrlimit(RLIMIT_NOFILE, self.soft, self.hard).is_ok() {
            return Ok(());
        }
        let hard = Self::current()?.hard;
        setrlimit(RLIMIT_NOFILE, self.soft.min(hard), hard)
    }
}

/// Raises the limit of this process to the hard limit. Namespaces or relayed connections can exceed the usual 1024.
pub(crate) fn allow_more_files() {
    let Ok(limit) = FileLimit::current() else { return };
    limit.keep_for_programs();
    // If this fails, each file that cannot be opened is reported later.
    let _ = FileLimit { soft: limit.hard, ..limit }.set();
}

/// Returns to the caller's limit, between fork and exec.
pub(super) fn restore() -> nix::Result<()> {
    OF_CALLER.get().map_or(Ok(()), |limit| limit.set())
}
