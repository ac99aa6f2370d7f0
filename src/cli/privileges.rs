//! Decides whether a subcommand runs in this process or through `sudo playdead session`.

use std::sync::Arc;

use anyhow::Result;

use crate::cluster::{Cluster, Node};
use crate::error::{NotRunning, is_of};
use crate::fault::PeerSpec;
use crate::linux::netns::NetNs;
use crate::linux::process::privilege::has_dropped_sudo;
use crate::linux::rights::has_no_new_privs;
use crate::ops::{Credentials, Executor, SearchSelector, TargetSelector, peer_roles};
use crate::session::sudo::{self, RootSession};

/// Appended to an error when `no_new_privs` prevents sudo from working.
const NO_NEW_PRIVS_HINT: &str = " (no_new_privs prevents this process from gaining privileges; look for Docker's \
                                 no-new-privileges, Kubernetes' allowPrivilegeEscalation or systemd's \
                                 NoNewPrivileges; if it was started by playdead, pass --privileged to the outer \
                                 playdead)";

/// Appended to an error when a parent process has dropped the privileges that sudo granted.
const DROPPED_SUDO_HINT: &str = " (`sudo playdead` runs commands as your user; if it started this process, pass \
                                 --privileged to the outer playdead)";

/// Replaces both hints for `lab exec`, which would run its command as root.
const LAB_EXEC_HINT: &str = " (if playdead started this command, replace lab exec by `--node NODE --inside` on the \
                             fault, or by `run.node` in a scenario)";

/// For an operation on nftables rules. Those of remote nodes need no privileges here.
pub(super) fn for_rules(cluster: &Arc<Cluster>, is_remote: bool, credentials: Credentials) -> Result<Executor> {
    if is_remote {
        return Ok(Executor::direct(Arc::clone(cluster)));
    }
    if !sudo::is_needed()? {
        sudo::require_privileges("using nftables")?;
        return Ok(Executor::direct(Arc::clone(cluster)));
    }
    Executor::through(RootSession::start()?, Arc::clone(cluster), credentials)
}

pub(super) fn for_search(cluster: &Arc<Cluster>, search: &SearchSelector) -> Result<Executor> {
    for_rules(cluster, search.is_remote(cluster), Credentials::default())
}

/// For an operation that needs privileges only to enter the namespaces of these places.
pub(super) fn for_entering(
    cluster: &Arc<Cluster>,
    selectors: &[TargetSelector],
    credentials: Credentials,
) -> Result<Executor> {
    let is_remote = selectors.iter().any(|place| place.is_remote(cluster));
    if !is_remote && sudo::is_needed()? && selectors.iter().any(|place| is_other_namespace(cluster, place)) {
        return Executor::through(RootSession::start()?, Arc::clone(cluster), credentials);
    }
    Ok(Executor::direct(Arc::clone(cluster)))
}

/// Also true for a namespace that this process may not open.
pub(super) fn is_other_namespace(cluster: &Cluster, place: &TargetSelector) -> bool {
    match place.open(cluster) {
        Ok(target) => target.ns.id().ok() != NetNs::current().and_then(|own| own.id()).ok(),
        Err(error) => !is_of::<NotRunning>(&error),
    }
}

/// For an operation that also works without privileges, and then reports what it could not do. Never prompts.
pub(super) fn if_available(
    cluster: &Arc<Cluster>,
    selectors: &[TargetSelector],
    credentials: Credentials,
) -> Result<Executor> {
    let may_use_sudo = !selectors.iter().any(|place| place.is_remote(cluster)) && sudo::is_needed()?;
    if may_use_sudo && let Ok(sudo) = sudo::session() {
        return Executor::through(RootSession::spawn(sudo, false, || {})?, Arc::clone(cluster), credentials);
    }
    Ok(Executor::direct(Arc::clone(cluster)))
}

/// The nodes of this host that pass the filter.
pub(super) fn local_nodes(cluster: &Cluster, is_wanted: impl Fn(&Node) -> bool) -> Vec<TargetSelector> {
    let local = cluster.nodes().iter().filter(|node| node.is_local() && is_wanted(node));
    local.map(|node| TargetSelector::Node(node.name.clone())).collect()
}

/// The nodes of this host that must be entered to find the addresses of these peers.
pub(super) fn nodes_behind<'a>(
    cluster: &Cluster,
    peers: impl Iterator<Item = &'a PeerSpec>,
    selectors: &[TargetSelector],
) -> Vec<TargetSelector> {
    let peers: Vec<_> = peers.collect();
    let names: Vec<_> = peers.iter().filter_map(|peer| peer.name()).collect();
    // Without privileges, a host name can be resolved only in the current namespace.
    let has_role = if selectors.is_empty() {
        !peer_roles(cluster, peers, selectors).is_empty()
    } else {
        names.iter().any(|name| cluster.role(name).is_some())
    };
    let is_named = |node: &Node| names.iter().any(|name| cluster.named(name).any(|named| named.name == node.name));
    local_nodes(cluster, |node| (has_role && node.is_member()) || is_named(node))
}

/// What to append to an error of exit code 4, so that the user can get the missing privileges.
pub(super) fn advice(needs_sudo: bool, is_lab_exec: bool) -> String {
    if is_lab_exec && (has_no_new_privs() || has_dropped_sudo()) {
        LAB_EXEC_HINT.into()
    } else if has_no_new_privs() {
        NO_NEW_PRIVS_HINT.into()
    } else if has_dropped_sudo() {
        DROPPED_SUDO_HINT.into()
    } else if needs_sudo && sudo::is_needed().unwrap_or(false) {
        format!("; run: {}", sudo::own_command())
    } else {
        String::new()
    }
}
