//! What the machine is, and what this process may do on it.

use std::fs;
use std::io::ErrorKind;

use anyhow::{Context, Result};
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use nix::unistd::geteuid;

use super::netns::NetNs;

/// A right, by its number in `linux/capability.h`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Capability {
    /// Change rules, links and addresses.
    NetAdmin = 12,
    /// Send and capture packets as they are.
    NetRaw = 13,
    /// Look into processes of other users.
    SysPtrace = 19,
    /// Enter namespaces, and mount.
    SysAdmin = 21,
}

/// What a process may do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Rights {
    effective: u64,
    /// The effective user id.
    pub user: u32,
    /// Whether it is in the first user namespace: in another one, rights end with the namespaces that belong to it.
    pub first_user_namespace: bool,
}

impl Rights {
    /// Those of this process.
    ///
    /// # Errors
    /// When `/proc` is not there.
    pub fn read() -> Result<Self> {
        let status = fs::read_to_string("/proc/thread-self/status").context("cannot read /proc/thread-self/status")?;
        let map = fs::read_to_string("/proc/thread-self/uid_map").unwrap_or_default();
        Ok(Self {
            effective: mask(&status, "CapEff:"),
            user: geteuid().as_raw(),
            first_user_namespace: maps_everybody(&map),
        })
    }

    /// Whether it has this one, in its own user namespace.
    pub fn has(self, capability: Capability) -> bool {
        self.effective & (1 << capability as u32) != 0
    }
}

/// Has this process open as many files as it may (`RLIMIT_NOFILE`): there may be more namespaces than the usual 1024.
pub fn allow_more_files() {
    // Where it may not have more, what does not fit is named.
    let _ = getrlimit(Resource::RLIMIT_NOFILE).and_then(|(_, most)| setrlimit(Resource::RLIMIT_NOFILE, most, most));
}

/// Whether this process was started with that signal ignored, as `nohup` does with `SIGHUP`; `false` without `/proc`.
/// One that is caught is not ignored any more.
pub fn ignores(signal: i32) -> bool {
    let status = fs::read_to_string("/proc/thread-self/status").unwrap_or_default();
    mask(&status, "SigIgn:") & (1 << (signal - 1)) != 0
}

/// A set of bits in what `/proc/PID/status` says (`proc_pid_status(5)`).
fn mask(status: &str, name: &str) -> u64 {
    let line = status.lines().find_map(|line| line.strip_prefix(name));
    line.and_then(|bits| u64::from_str_radix(bits.trim(), 16).ok()).unwrap_or(0)
}

/// The first user namespace maps all ids to themselves; another one can only be made to look so by root.
fn maps_everybody(map: &str) -> bool {
    map.split_whitespace().eq(["0", "0", "4294967295"])
}

/// The tables of the old xtables in the namespace, as `ip:nat`; they are not nftables', and `nft list` does not show
/// them. `None`: only root of the namespace may know.
///
/// # Errors
/// When the namespace cannot be entered, or `/proc` is not there.
pub fn legacy_tables(ns: &NetNs) -> Result<Option<Vec<String>>> {
    ns.run(|| {
        let mut tables = Vec::new();
        for protocol in ["ip", "ip6", "arp"] {
            match fs::read_to_string(format!("/proc/thread-self/net/{protocol}_tables_names")) {
                Ok(names) => tables.extend(names.lines().map(|name| format!("{protocol}:{name}"))),
                // Its module is not there.
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                Err(error) if error.kind() == ErrorKind::PermissionDenied => return Ok(None),
                Err(error) => return Err(error).context("cannot list the iptables-legacy tables"),
            }
        }
        Ok(Some(tables))
    })?
}

#[cfg(test)]
mod tests {
    use super::{maps_everybody, mask};

    #[test]
    fn the_effective_set_is_read_and_not_the_permitted_one() {
        let status = "CapInh:\t0000000000000000\nCapPrm:\t000001ffffffffff\nCapEff:\t0000000000003000\n";
        assert_eq!(mask(status, "CapEff:"), 1 << 12 | 1 << 13);
        assert_eq!(mask("", "CapEff:"), 0);
    }

    #[test]
    fn a_map_of_one_user_is_not_the_first_namespace() {
        assert!(maps_everybody("         0          0 4294967295\n"));
        assert!(!maps_everybody("         0       1000          1\n"));
        assert!(!maps_everybody(""));
    }
}
