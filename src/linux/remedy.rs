//! Decides what to advise when the kernel denies an operation.
//!
//! sudo helps only a process that is not root. Root is told which capability it lacks, and how to get it. A root session
//! that refuses a request of its unprivileged caller is another case, and calls [`Missing::use_sudo`] itself.

use std::io;

use nix::unistd::geteuid;

use super::rights::{Capability, Rights, has_no_new_privs, is_started_for_other_user};
use crate::error::Missing;

/// The error for an operation that was denied, with the remedy for this process.
pub(crate) fn denied(problem: impl Into<String>, capability: Capability) -> Missing {
    denied_with(problem, capability, "")
}

/// Like [`denied`]. `alternative` directly follows "use sudo", so root does not see it.
pub(crate) fn denied_with(problem: impl Into<String>, capability: Capability, alternative: &str) -> Missing {
    let missing = Missing::new(problem);
    if can_sudo_help() { missing.use_sudo_with(alternative) } else { missing.advise_root(for_root(capability)) }
}

/// Only the remedy, for an error that is not [`Missing`].
pub(crate) fn text(capability: Capability) -> String {
    if can_sudo_help() { "use sudo".into() } else { for_root(capability) }
}

/// What to append to an error from writing to `/proc/sys` or a cgroup, which container engines mount read-only.
pub(crate) fn if_read_only(error: &io::Error) -> &'static str {
    let is_read_only = error.kind() == io::ErrorKind::ReadOnlyFilesystem;
    if is_read_only { "; in a container, use `docker run --privileged`" } else { "" }
}

/// What follows "needs" in a message. Root must not be told that it needs root.
pub(crate) fn requirement(capability: Capability) -> String {
    let name = capability.name();
    if can_sudo_help() { format!("root or CAP_{name}") } else { format!("CAP_{name}") }
}

/// How the user starts playdead with privileges, for a suggested command. Root may have no sudo.
pub(crate) fn playdead_command() -> &'static str {
    if can_sudo_help() || is_started_for_other_user() { "sudo playdead" } else { "playdead" }
}

pub(crate) fn can_sudo_help() -> bool {
    !geteuid().is_root()
}

/// Whether the capability was dropped as playdead does for a command that stays root. A container engine removes it from
/// the bounding set instead.
pub(crate) fn is_dropped(capability: Capability) -> bool {
    has_no_new_privs() && capability.is_in_bounding_set() && Rights::read().is_ok_and(|rights| !rights.has(capability))
}

fn for_root(capability: Capability) -> String {
    let name = capability.name();
    if is_dropped(capability) {
        return format!(
            "this process is root without CAP_{name}: if playdead started it, pass --privileged to the outer playdead"
        );
    }

    match Rights::read() {
        Ok(rights) if !rights.has(capability) => {
            // What needs CAP_SYS_ADMIN also mounts and writes to /proc/sys, which that capability alone does not allow.
            let flags = match capability {
                Capability::SysAdmin => "`docker run --privileged`".to_owned(),
                _ => format!("`docker run --cap-add {name}` or `--privileged`"),
            };
            format!("this process is root without CAP_{name}: in a container, use {flags}")
        }
        Ok(rights) if !rights.first_user_namespace => {
            "this process is root only in its user namespace: run playdead as the host's root".into()
        }
        _ => "a security policy such as seccomp or AppArmor may restrict root: in a container, use \
              `docker run --privileged`"
            .into(),
    }
}
