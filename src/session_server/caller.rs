//! What a session may do if it has more privileges than the user who sends its requests.
//!
//! The matches here name every variant, so that a new way to select a namespace cannot reach root unchecked.

use std::ffi::OsStr;
use std::io;

use anyhow::{Context, Result, bail};
use nix::unistd::geteuid;

use crate::cluster::{Cluster, NodeLocation};
use crate::error::Missing;
use crate::inject::NetnsSelector;
use crate::linux::container::engine_proxy;
use crate::linux::container::{self, EngineEnvironment};
use crate::linux::process::caller::restrict_to;
use crate::linux::process::privilege::{calling_user, sudo_user};
use crate::linux::rights::is_started_for_other_user;
use crate::ops::TargetSelector;

const TRUST_VARIABLE: &str = "PLAYDEAD_TRUST_CLIENT";
const WITHOUT_SUDO: &str = "start `playdead session` without sudo";

/// Whether requests may name files to read and programs to run. A wrapper such as an SSH forced command can hide the
/// caller, so root needs an explicit sign that the client is root too.
pub(super) fn is_trusted() -> bool {
    trusts(is_started_for_other_user(), geteuid().is_root(), std::env::var_os(TRUST_VARIABLE).as_deref())
}

fn trusts(is_for_other_user: bool, is_root: bool, trust_variable: Option<&OsStr>) -> bool {
    !is_for_other_user && (!is_root || trust_variable.is_some_and(|value| value == "1"))
}

/// The error for a request that [`is_trusted`] rules out.
pub(super) fn distrust() -> Missing {
    Missing::new(format!("a root session reads no files and runs no kubectl; {}", advice()))
}

fn advice() -> String {
    if is_started_for_other_user() {
        WITHOUT_SUDO.into()
    } else {
        format!("if its client is root, set {TRUST_VARIABLE}=1")
    }
}

/// From now on, `docker` and `podman` never run with this process's privileges, because the caller may control PATH.
pub(super) fn restrict_engines(environment: EngineEnvironment) {
    match sudo_user() {
        Ok(Some(caller)) => container::query_only_as(caller, environment),
        _ => {
            engine_proxy::set(|_| Err(io::Error::other(format!("the calling user is unknown; {WITHOUT_SUDO}")).into()));
        }
    }
}

/// From now on, a scope changes only the caller's own processes and sockets, unless the caller [`is_trusted`].
pub(super) fn restrict_scopes() {
    if !is_trusted() {
        restrict_to(calling_user().filter(|_| is_started_for_other_user()), advice());
    }
}

/// Opening a path as root would reveal whether it exists.
pub(super) fn reject_paths(selectors: &[TargetSelector]) -> Result<()> {
    for selector in selectors {
        match selector {
            TargetSelector::Namespace(selector) => reject_path(selector)?,
            TargetSelector::Node(_) => {}
        }
    }
    Ok(())
}

pub(super) fn reject_node_paths(cluster: &Cluster) -> Result<()> {
    for node in cluster.nodes() {
        match &node.location {
            Some(NodeLocation::Local(selector)) => {
                reject_path(selector).with_context(|| format!("node {}", node.name))?;
            }
            // `ExportedCluster::import` has dropped `via`.
            Some(NodeLocation::Lab(_) | NodeLocation::Via(_)) | None => {}
        }
    }
    Ok(())
}

fn reject_path(selector: &NetnsSelector) -> Result<()> {
    match selector {
        NetnsSelector::NetNs(path) if path.starts_with('/') => {
            let problem = format!("opening the namespace path {path} needs root");
            bail!(Missing::new(problem).use_sudo_with(", or give a name or a pid"))
        }
        NetnsSelector::Here
        | NetnsSelector::NetNs(_)
        | NetnsSelector::Pid(_)
        | NetnsSelector::Container(_)
        | NetnsSelector::Pod(_) => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::{Node, OtherNames};
    use crate::error::{Exit, needs_sudo};
    use crate::id::ProcessId;

    fn netns(name: &str) -> NetnsSelector {
        NetnsSelector::NetNs(name.into())
    }

    #[test]
    fn root_trusts_a_client_only_on_request_and_never_under_sudo() {
        // Started for another user, root, the variable, and whether the client is trusted.
        for case @ (is_for_other_user, is_root, variable, expected) in [
            (false, false, None, true),
            (false, true, None, false),
            (false, true, Some("1"), true),
            (false, true, Some("0"), false),
            (false, true, Some(""), false),
            (true, true, Some("1"), false),
            (true, false, None, false),
        ] {
            assert_eq!(trusts(is_for_other_user, is_root, variable.map(OsStr::new)), expected, "{case:?}");
        }
    }

    #[test]
    fn a_path_is_rejected_among_any_other_targets() {
        let allowed = [
            NetnsSelector::Here,
            netns("n1"),
            NetnsSelector::Pid(ProcessId::INIT),
            NetnsSelector::Container("/db".into()),
        ];
        let mut selectors = Vec::from(allowed.map(TargetSelector::Namespace));
        selectors.push(TargetSelector::Node("db".into()));
        reject_paths(&selectors).unwrap();

        selectors.push(TargetSelector::Namespace(netns("/run/netns/n1")));
        let error = reject_paths(&selectors).unwrap_err();
        let expected = "opening the namespace path /run/netns/n1 needs root; use sudo, or give a name or a pid";
        assert_eq!(error.to_string(), expected);
        assert_eq!(Exit::of_error(&error), Exit::Missing);
        assert!(needs_sudo(&error));
    }

    #[test]
    fn the_node_with_a_path_is_named() {
        let node = |name: &str, selector| Node::new(name.into(), Some(NodeLocation::Local(selector)), None);
        let mut nodes = vec![node("a", netns("n1")), Node::new("b".into(), None, None)];
        reject_node_paths(&Cluster::new(nodes.clone(), OtherNames::Rejected)).unwrap();

        nodes.push(node("c", netns("/run/netns/n3")));
        let error = reject_node_paths(&Cluster::new(nodes, OtherNames::Rejected)).unwrap_err();
        assert!(format!("{error:#}").starts_with("node c: opening the namespace path /run/netns/n3"), "{error:#}");
    }
}
