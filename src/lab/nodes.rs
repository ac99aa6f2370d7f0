//! Finds labs, their nodes and their files.

use std::fs;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

use anyhow::{Result, anyhow, bail};

use super::layout::{self, DEFAULT_NAME, Layout, MOST_MEMBERS, PRIVATE_PREFIX, Role};
use crate::linux::netns::{ETC, NetNs};
use crate::linux::remedy;

/// Contains a directory `LAB/NODE` for each etcd node, with `data`, `command` and `log`.
pub(super) const FILES: &str = "/var/lib/playdead";

/// A node of a complete or partly created lab.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Node {
    /// The lab's name.
    pub lab: String,
    /// The node's name, as in the lab's hosts file.
    pub name: String,
    /// The node's role.
    pub role: Role,
    /// Its network namespace as `ip netns` names it: `LAB-NODE`.
    pub netns: String,
    /// Its addresses, IPv4 before IPv6 on each segment; the switch has none.
    pub addresses: Vec<IpAddr>,
}

impl Node {
    /// Returns the node with this role in the layout.
    pub(crate) fn of(layout: &Layout, role: Role) -> Self {
        Self {
            lab: layout.name.clone(),
            name: role.to_string(),
            role,
            netns: layout::netns_name(&layout.name, role),
            addresses: layout.addresses(role),
        }
    }

    /// Its network namespace.
    ///
    /// # Errors
    /// When the namespace is gone, or cannot be opened.
    pub fn namespace(&self) -> Result<NetNs> {
        NetNs::named(&self.netns)
    }

    /// The directory of the node's files.
    pub(super) fn directory(&self) -> PathBuf {
        log_directory(&self.lab).join(&self.name)
    }

    /// The path of etcd's log.
    pub(super) fn log(&self) -> PathBuf {
        self.directory().join("log")
    }
}

/// The directory that contains a lab's logs as `NODE/log`. The logs outlive the lab.
pub fn log_directory(lab: &str) -> PathBuf {
    Path::new(FILES).join(lab)
}

/// The directory of a lab's certificates and keys.
pub(super) fn tls_directory(lab: &str) -> PathBuf {
    log_directory(lab).join("tls")
}

/// Returns the sorted names of the labs on this host, including partly created or removed ones.
pub fn labs() -> Vec<String> {
    let Ok(entries) = fs::read_dir(ETC) else { return Vec::new() };
    let names = entries.flatten().filter_map(|entry| entry.file_name().into_string().ok());
    let mut labs = Vec::new();
    for name in names {
        if let Some((lab, role)) = layout::split_netns_name(&name)
            && is_ours(lab, role)
        {
            labs.push(lab.to_owned());
        }
    }
    labs.sort();
    labs.dedup();
    labs
}

/// The nodes of a lab, the switch first; none when there is no such lab.
pub fn nodes(lab: &str) -> Vec<Node> {
    let roles: Vec<_> = Role::every().filter(|role| is_ours(lab, *role)).collect();
    let routed = roles.contains(&Role::Router);
    let layout = Layout { name: lab.to_owned(), members: MOST_MEMBERS, routed, copies: 0 };
    roles.into_iter().map(|role| Node::of(&layout, role)).collect()
}

/// Selects a lab: the named one, or else the one named [`DEFAULT_NAME`], or else the only one.
///
/// # Errors
/// Fails if there is no such lab, or if the choice is ambiguous.
pub fn choose(lab: Option<&str>) -> Result<String> {
    let all = labs();
    let playdead = remedy::playdead_command();
    match lab {
        Some(name) if all.iter().any(|lab| lab == name) => Ok(name.to_owned()),
        Some(name) => {
            layout::check_name(name)?;
            bail!("no lab named {name:?}; create it with `{playdead} lab up --lab {name}`")
        }
        None => unnamed(&all)?.map(str::to_owned).ok_or_else(|| {
            anyhow!(
                "no lab is running; run `{playdead} lab up`, or pass --nodes FILE with lines such as \
                 `nodes.a.netns = \"NAME\"`, `nodes.b.container = \"NAME\"` or `nodes.c.via = \"ssh HOST\"`"
            )
        }),
    }
}

/// The lab and the node of `LAB/NODE`. A plain `NODE` belongs to `default_lab`.
pub(crate) fn split_name<'a>(default_lab: Option<&'a str>, name: &'a str) -> (Option<&'a str>, &'a str) {
    name.split_once('/').map_or((default_lab, name), |(lab, node)| (Some(lab), node))
}

/// Looks up `NODE` or `LAB/NODE`. A plain `NODE` belongs to `lab`, or else to the lab that [`choose`] selects. Returns
/// `None` if there is no such lab or node, because the name may mean something else.
///
/// # Errors
/// Fails if the lab is ambiguous.
pub fn find(lab: Option<&str>, node: &str) -> Result<Option<Node>> {
    let (lab, name) = split_name(lab, node);
    let Some(role) = Role::named(name) else { return Ok(None) };
    let all = labs();
    let lab = match lab {
        Some(lab) => Some(lab),
        None if role.is_only_for_drills() => None,
        None => unnamed(&all).map_err(|error| error.context(format!("node {name} is ambiguous")))?,
    };
    Ok(lab.and_then(|lab| nodes(lab).into_iter().find(|node| node.role == role)))
}

/// Like [`find`], for a name that must be a node.
///
/// # Errors
/// Fails if there is no such node, or if the lab is ambiguous.
pub fn node(lab: Option<&str>, name: &str) -> Result<Node> {
    if let Some(node) = find(lab, name)? {
        return Ok(node);
    }
    let (lab, name) = split_name(lab, name);
    let lab = choose(lab)?;
    let names: Vec<_> = nodes(&lab).into_iter().map(|node| node.name).collect();
    bail!("unknown node {name:?} in lab {lab:?}; nodes: {}", names.join(", "))
}

fn unnamed(all: &[String]) -> Result<Option<&str>> {
    let public: Vec<_> = all.iter().map(String::as_str).filter(|lab| !lab.starts_with(PRIVATE_PREFIX)).collect();
    match public[..] {
        [] => Ok(None),
        _ if public.contains(&DEFAULT_NAME) => Ok(Some(DEFAULT_NAME)),
        [only] => Ok(Some(only)),
        _ => bail!("several labs are running ({}); use --lab or LAB/NODE", public.join(", ")),
    }
}

/// Whether a namespace of that name is a lab's, and so may be used and removed.
pub(super) fn is_ours(lab: &str, role: Role) -> bool {
    let hosts = etc(lab, role).join("hosts");
    // An invalid name could make the path point anywhere.
    layout::check_name(lab).is_ok() && fs::read_to_string(hosts).is_ok_and(|text| text.starts_with(&layout::mark(lab)))
}

/// Whether the node's directory in `/etc/netns` is missing or has no content. An `up` that was killed before it wrote
/// its marker leaves an empty directory or an empty hosts file.
pub(super) fn is_nobodys(lab: &str, role: Role) -> bool {
    let Ok(entries) = fs::read_dir(etc(lab, role)) else { return !etc(lab, role).exists() };
    entries.flatten().all(|entry| entry.file_name() == "hosts" && entry.metadata().is_ok_and(|meta| meta.len() == 0))
}

/// The directory of the files that replace those of `/etc` on a node.
pub(super) fn etc(lab: &str, role: Role) -> PathBuf {
    Path::new(ETC).join(layout::netns_name(lab, role))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn named(names: &[&str]) -> Vec<String> {
        names.iter().map(|&name| name.to_owned()).collect()
    }

    #[test]
    fn the_default_lab_comes_before_the_only_one_and_nothing_is_guessed() {
        assert_eq!(unnamed(&[]).unwrap(), None);
        assert_eq!(unnamed(&named(&["a", "lab"])).unwrap(), Some("lab"));
        assert_eq!(unnamed(&named(&["a"])).unwrap(), Some("a"));
        assert_eq!(unnamed(&named(&["a", "private-drill-1"])).unwrap(), Some("a"));
        assert_eq!(unnamed(&named(&["private-drill-1"])).unwrap(), None);
        assert!(unnamed(&named(&["a", "b"])).unwrap_err().to_string().contains("LAB/NODE"));
    }

    #[test]
    fn what_cannot_be_a_node_is_not_looked_for() {
        for name in ["example.com", "10.77.0.11", "etcd1:2379", "a/b/etcd1", "etcd://etcd1:2379"] {
            assert_eq!(find(None, name).unwrap(), None, "{name}");
        }
    }
}
