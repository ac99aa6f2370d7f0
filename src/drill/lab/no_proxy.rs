//! Faults match the members' addresses, so the service must not reach them through a proxy.
//!
//! On the user's cluster, the service may need its proxy for other servers. In a lab, a proxy can still come from a
//! file, such as Docker's `config.json`. `no_proxy` covers both.

use std::collections::BTreeMap;

use crate::linux::process::environment;

/// Programs disagree on which spelling wins, so both get the same value.
const VARIABLES: [&str; 2] = ["no_proxy", "NO_PROXY"];
const LOOPBACK: [&str; 3] = ["localhost", "127.0.0.1", "::1"];

/// Adds the loopback and `hosts` to the caller's lists.
pub(crate) fn variables(hosts: &[String]) -> BTreeMap<String, String> {
    let lists: Vec<_> = VARIABLES.into_iter().filter_map(environment::original).collect();
    let value = merge(&lists.join(","), hosts);
    VARIABLES.map(|name| (name.into(), value.clone())).into()
}

fn merge(list: &str, hosts: &[String]) -> String {
    let mut entries = Vec::new();
    for entry in list.split(',').map(str::trim).chain(LOOPBACK).chain(hosts.iter().map(String::as_str)) {
        // curl and Python accept the wildcard only on its own.
        if entry == "*" {
            return entry.into();
        }
        if !entry.is_empty() && !entries.contains(&entry) {
            entries.push(entry);
        }
    }
    entries.join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_callers_entries_stay() {
        let hosts = ["etcd1".to_owned()];
        assert_eq!(merge("", &hosts), "localhost,127.0.0.1,::1,etcd1");
        assert_eq!(merge(".corp, localhost,.corp", &hosts), ".corp,localhost,127.0.0.1,::1,etcd1");
        assert_eq!(merge("*,*", &hosts), "*");
    }
}
