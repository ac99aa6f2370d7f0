//! A lab has no route to a proxy, so a command that obeyed the caller's proxy variables could reach no node.

use std::process::Command;

use super::layout::split_netns_name;
use super::nodes::is_ours;
use crate::linux::netns::NetNs;

const VARIABLES: [&str; 4] = ["http_proxy", "https_proxy", "all_proxy", "grpc_proxy"];

/// Removes those variables if the command will run in a lab.
pub(crate) fn unset_proxies_in(ns: &NetNs, command: &mut Command) {
    let Some((lab, role)) = ns.name().and_then(split_netns_name) else { return };
    if is_ours(lab, role) {
        for name in VARIABLES {
            command.env_remove(name).env_remove(name.to_uppercase());
        }
    }
}
