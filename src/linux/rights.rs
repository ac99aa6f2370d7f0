//! Reads the capabilities of this process, and how it got them.

use std::fs;

use anyhow::{Context, Result};
use nix::sys::prctl::get_no_new_privs;
use nix::unistd::{User, geteuid, getuid};
use procfs_core::FromRead;
use procfs_core::process::Status;
use rustix::thread::{CapabilitySet, capabilities, capability_is_in_bounding_set};
use strum::IntoStaticStr;

/// A capability, numbered as in `linux/capability.h`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, IntoStaticStr)]
#[strum(serialize_all = "SCREAMING_SNAKE_CASE")]
pub enum Capability {
    /// Ignore the permissions of files.
    DacOverride = 1,
    /// Change rules, links and addresses.
    NetAdmin = 12,
    /// Open raw and packet sockets.
    NetRaw = 13,
    /// Open the namespaces and files of other users' processes.
    SysPtrace = 19,
    /// Enter namespaces, and mount.
    SysAdmin = 21,
}

impl Capability {
    /// The name without `CAP_`, as container engines take it.
    pub(crate) fn name(self) -> &'static str {
        self.into()
    }

    /// The bounding set limits what this process and its descendants can gain.
    pub(crate) fn is_in_bounding_set(self) -> bool {
        capability_is_in_bounding_set(self.as_set()).unwrap_or(false)
    }

    fn as_set(self) -> CapabilitySet {
        CapabilitySet::from_bits_retain(1 << self as u32)
    }
}

/// The privileges of a process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Rights {
    effective: CapabilitySet,
    /// The effective user id.
    pub user: u32,
    /// Whether it is in the initial user namespace. In any other, capabilities apply only to the namespaces that this
    /// user namespace owns.
    pub first_user_namespace: bool,
}

impl Rights {
    /// Reads the privileges of this process.
    ///
    /// # Errors
    /// If the kernel does not report the capabilities.
    pub fn read() -> Result<Self> {
        let map = fs::read_to_string("/proc/thread-self/uid_map").unwrap_or_default();
        Ok(Self {
            effective: capabilities(None).context("cannot read the capabilities")?.effective,
            user: geteuid().as_raw(),
            first_user_namespace: maps_everybody(&map),
        })
    }

    /// Whether the process has the capability in its own user namespace.
    pub fn has(self, capability: Capability) -> bool {
        self.effective.contains(capability.as_set())
    }
}

/// Whether `no_new_privs` is set, so that this process and its descendants cannot gain privileges through exec.
pub fn has_no_new_privs() -> bool {
    get_no_new_privs().unwrap_or(false)
}

/// Whether sudo, doas or pkexec has started this process for another user. Unlike `sudo_user`, this also holds in a
/// user namespace, such as that of an LXC container.
pub fn is_started_for_other_user() -> bool {
    let differs = |variable: &str, own: fn() -> String| std::env::var_os(variable).is_some_and(|value| value != *own());
    let uid = || getuid().to_string();
    let name = || User::from_uid(getuid()).ok().flatten().map_or_default(|user| user.name);
    differs("SUDO_UID", uid) || differs("PKEXEC_UID", uid) || differs("DOAS_USER", name)
}

/// Whether this process was started with the signal ignored, as `nohup` does for `SIGHUP`. False without `/proc`, and
/// once a handler is installed.
pub fn ignores(signal: i32) -> bool {
    let status = fs::read("/proc/thread-self/status").unwrap_or_default();
    Status::from_read(String::from_utf8_lossy(&status).as_bytes())
        .is_ok_and(|status| status.sigign & (1 << (signal - 1)) != 0)
}

/// The initial user namespace maps all IDs to themselves. Only root can give another one such a map.
fn maps_everybody(map: &str) -> bool {
    map.split_whitespace().eq(["0", "0", "4294967295"])
}

#[cfg(test)]
mod tests {
    use super::maps_everybody;

    #[test]
    fn a_map_of_one_user_is_not_the_first_namespace() {
        assert!(maps_everybody("         0          0 4294967295\n"));
        assert!(!maps_everybody("         0       1000          1\n"));
        assert!(!maps_everybody(""));
    }
}
