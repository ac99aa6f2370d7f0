//! What a session may do if it has more privileges than the user who sends its requests.

use std::io;

use anyhow::{Context, Result, bail};
use nix::unistd::{User, getuid};

use crate::cluster::{Cluster, Location};
use crate::error::Missing;
use crate::inject::Selector;
use crate::linux::container::{self, EngineEnvironment};
use crate::linux::engine_proxy;
use crate::linux::privilege::sudo_user;
use crate::ops::Place;

pub(super) const WITHOUT_SUDO: &str = "start `playdead session` without sudo";

/// Whether sudo, doas or pkexec has started this process for another user. Unlike [`sudo_user`], this also holds in a
/// user namespace, such as that of an LXC container.
pub(super) fn is_other_user() -> bool {
    let differs = |variable: &str, own: &str| std::env::var_os(variable).is_some_and(|value| value != own);
    let uid = getuid().to_string();
    let name = User::from_uid(getuid()).ok().flatten().map(|user| user.name).unwrap_or_default();
    differs("SUDO_UID", &uid) || differs("PKEXEC_UID", &uid) || differs("DOAS_USER", &name)
}

/// From now on, `docker` and `podman` never run with this process's privileges, because the caller may control PATH.
pub(super) fn restrict_engines(environment: EngineEnvironment) {
    match sudo_user() {
        Ok(Some(caller)) => container::query_only_as(caller, environment),
        _ => engine_proxy::set(|_| Err(io::Error::other(format!("the calling user is unknown; {WITHOUT_SUDO}")))),
    }
}

/// Opening a path as root would reveal whether it exists.
pub(super) fn reject_paths(places: &[Place], cluster: &Cluster) -> Result<()> {
    for place in places {
        if let Place::Namespace(selector) = place {
            reject_path(selector)?;
        }
    }
    for node in cluster.nodes() {
        if let Some(Location::Local(selector)) = &node.location {
            reject_path(selector).with_context(|| format!("node {}", node.name))?;
        }
    }
    Ok(())
}

fn reject_path(selector: &Selector) -> Result<()> {
    match selector {
        Selector::NetNs(path) if path.starts_with('/') => {
            bail!(Missing(format!("opening the namespace path {path} needs root; use sudo, or give a name or a pid")))
        }
        _ => Ok(()),
    }
}
