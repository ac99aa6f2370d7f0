//! Reads the capabilities of this process, and how it got them.

use std::fs;

use anyhow::{Context, Result};
use nix::sys::prctl::get_no_new_privs;
use nix::unistd::{User, geteuid, getuid};
use procfs_core::FromRead;
use procfs_core::process::Status;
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
}

/// The privileges of a process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Rights {
    effective: u64,
    bounding: u64,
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
    /// When `/proc` is not there.
    pub fn read() -> Result<Self> {
        let status = own_status()?;
        let map = fs::read_to_string("/proc/thread-self/uid_map").unwrap_or_default();
        Ok(Self {
            effective: status.capeff,
            bounding: status.capbnd.unwrap_or(0),
            user: geteuid().as_raw(),
            first_user_namespace: maps_everybody(&map),
        })
    }

    /// Whether the process has the capability in its own user namespace.
    pub fn has(self, capability: Capability) -> bool {
        self.effective & (1 << capability as u32) != 0
    }

    /// Whether the capability is in the bounding set, which limits what the process and its descendants can gain.
    pub(crate) fn may_gain(self, capability: Capability) -> bool {
        self.bounding & (1 << capability as u32) != 0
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
    own_status().is_ok_and(|status| status.sigign & (1 << (signal - 1)) != 0)
}

fn own_status() -> Result<Status> {
    let status = fs::read("/proc/thread-self/status").context("cannot read /proc/thread-self/status")?;
    Ok(Status::from_read(String::from_utf8_lossy(&status).as_bytes())?)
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
