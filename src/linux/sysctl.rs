//! Kernel settings of one namespace.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Result, bail};

use super::netns::NetNs;
use super::remedy;

/// Sets `net.*` settings in the namespace; keys are paths below `/proc/sys/net`, as in `ipv4/ip_forward`.
/// What `/proc/sys/net` shows depends on the thread that opens it.
///
/// # Errors
/// When the namespace cannot be entered, or a setting is missing or read-only (as in most containers).
pub fn set(ns: &NetNs, settings: &[(&str, &str)]) -> Result<()> {
    ns.run(|| {
        for (key, value) in settings {
            if let Err(error) = fs::write(path(key), value) {
                bail!("cannot set net/{key} to {value}: {error}{}", remedy::if_read_only(&error));
            }
        }
        Ok(())
    })?
}

/// Reads a `net.*` setting. Returns `None` if the kernel lacks it or does not show it to this process.
///
/// # Errors
/// When the namespace cannot be entered.
pub fn get(ns: &NetNs, key: &str) -> Result<Option<String>> {
    ns.run(|| fs::read_to_string(path(key)).ok().map(|text| text.trim().to_owned()))
}

fn path(key: &str) -> PathBuf {
    Path::new("/proc/sys/net").join(key)
}
