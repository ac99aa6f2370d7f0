//! The tables of iptables-legacy, which netlink does not list.

use std::fs;
use std::io::ErrorKind;

use anyhow::{Context, Result};

use super::netns::NetNs;

/// Lists the namespace's legacy xtables tables, such as `ip:nat`, which `nft list` does not show. Returns `None`
/// without permission, which only the namespace's root has.
///
/// # Errors
/// When the namespace cannot be entered, or `/proc` is not there.
pub(crate) fn legacy_tables(ns: &NetNs) -> Result<Option<Vec<String>>> {
    ns.run(|| {
        let mut tables = Vec::new();
        for protocol in ["ip", "ip6", "arp"] {
            match fs::read_to_string(format!("/proc/thread-self/net/{protocol}_tables_names")) {
                Ok(names) => tables.extend(names.lines().map(|name| format!("{protocol}:{name}"))),
                // The kernel module is not loaded.
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                Err(error) if error.kind() == ErrorKind::PermissionDenied => return Ok(None),
                Err(error) => return Err(error).context("cannot list the iptables-legacy tables"),
            }
        }
        Ok(Some(tables))
    })?
}
