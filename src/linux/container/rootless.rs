//! The rootless engines of the user who called sudo, which are queried after those of root.

use std::path::PathBuf;

use nix::unistd::User;

use super::is_denied;
use crate::id::ProcessId;
use crate::linux::process::table::ProcessTable;
use crate::linux::process::{self, users};

/// `XDG_RUNTIME_DIR` for the user's engines.
pub(super) fn runtime_directory(user: &User) -> PathBuf {
    format!("/run/user/{}", user.uid).into()
}

/// Whether an engine that failed for this user with this message cannot run any container of theirs. The failure then
/// casts no doubt on what the engines answered to root.
pub(super) fn has_no_engine(program: &str, user: &User, reason: &str) -> bool {
    if program == "docker" {
        // A user outside the `docker` group is denied access to root's daemon, but never to their own.
        is_denied(reason) && !runtime_directory(user).join("docker.sock").exists()
    } else {
        // Podman fails for a user without a home directory, for example.
        !uses_user_namespace(user)
    }
}

/// A rootless container has a monitor process of its owner in another user namespace.
fn uses_user_namespace(user: &User) -> bool {
    let own_map = process::read(ProcessId::own(), "uid_map");
    ProcessTable::default()
        .pids()
        .iter()
        .copied()
        .filter(|pid| users::user_ids(*pid).contains(&user.uid.as_raw()))
        .any(|pid| process::read(pid, "uid_map").is_some_and(|map| Some(map) != own_map))
}
