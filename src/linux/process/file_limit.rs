//! The limit on open files, `RLIMIT_NOFILE`.
//!
//! playdead raises its own limit. The user's programs must keep the caller's, because a higher one would hide a leak of
//! sockets.

use std::sync::OnceLock;

use nix::sys::resource::Resource::RLIMIT_NOFILE;

use super::limit::Limit;

/// Not set while this process still has it.
static OF_CALLER: OnceLock<Limit> = OnceLock::new();

pub(crate) fn current() -> nix::Result<Limit> {
    Limit::current(RLIMIT_NOFILE)
}

pub(crate) fn of_caller() -> nix::Result<Limit> {
    OF_CALLER.get().copied().map_or_else(current, Ok)
}

/// Makes this the caller's limit, which sudo may have replaced. Only the first call has an effect.
pub(super) fn keep_for_programs(limit: Limit) {
    OF_CALLER.get_or_init(|| limit);
}

/// Raises the limit of this process to the hard limit. Namespaces or relayed connections can exceed the usual 1024.
pub(crate) fn allow_more_files() {
    let Ok(limit) = current() else { return };
    keep_for_programs(limit);
    // If this fails, each file that cannot be opened is reported later.
    let _ = Limit { soft: limit.hard, ..limit }.set(RLIMIT_NOFILE);
}

/// Returns to the caller's limit, between fork and exec.
pub(super) fn restore() -> nix::Result<()> {
    OF_CALLER.get().map_or(Ok(()), |limit| limit.set(RLIMIT_NOFILE))
}
