//! The containers of a Docker Compose project as nodes, including the stopped ones.

use std::collections::HashSet;
use std::path::Path;

use anyhow::{Error, Result, bail};

use super::compose_servers::{DetectedServers, detect_servers};
use crate::cluster::check::Check;
use crate::cluster::node::{Node, NodeLocation, check_name};
use crate::cluster::server::Settings;
use crate::inject::NetnsSelector;
use crate::linux::container::{self, Details};

/// Whether the path is a project's directory or its Compose file.
pub(crate) fn is_compose(path: &Path) -> bool {
    path.is_dir() || path.extension().is_some_and(|extension| extension == "yaml" || extension == "yml")
}

/// A node is named after its service, with a number if the service is scaled or its name is reserved.
pub(super) fn nodes(path: &Path, warnings: &mut Vec<String>) -> Result<Vec<Node>> {
    let mut containers = container::of_project(path)?;
    let number =
        |one: &Details| one.compose_label("container-number").and_then(|text| text.parse().ok()).unwrap_or(1u32);
    // Of the nodes that share a namespace, the first one stands for it.
    containers.sort_by_key(|one| (one.network_owner().is_some(), service(one).to_owned(), number(one)));
    let mut nodes: Vec<Node> = Vec::new();
    for (container, DetectedServers { check, servers, is_treated_as_client }) in
        containers.iter().zip(detect_servers(&containers))
    {
        let service = service(container);
        let is_scaled = containers.iter().filter(|other| self::service(other) == service).count() > 1;
        let needs_number = is_scaled || check_name(service).is_err();
        let name = if needs_number { format!("{service}-{}", number(container)) } else { service.to_owned() };
        check_name(&name).map_err(Error::msg)?;
        if nodes.iter().any(|node| node.name == name) {
            bail!("{}: several containers would be named {name}; use a nodes file", path.display());
        }
        if is_treated_as_client && container.is_running() {
            warnings.push(format!("{name} counts as a client, since it runs no server; to change that, use --check"));
        }
        let location = NodeLocation::Local(NetnsSelector::Container(container.reference().to_owned()));
        let mut node =
            Node { group: Some(service.to_owned()), servers, ..Node::new(name, Some(location), check.clone()) };
        if let Some(check) = &check {
            node.declare_ports(
                Settings::new(check, container.command().iter().chain(container.environment())).declared(),
            );
        }
        nodes.push(node);
    }
    let found = nodes.iter().filter(|node| node.check == Some(Check::Etcd)).count();
    if let Some(listed) =
        containers.iter().filter_map(initial_cluster_size).max().filter(|listed| (1..*listed).contains(&found))
    {
        warnings.push(format!(
            "etcd's initial cluster has {listed} members, but only the {found} with a container in this project are checked"
        ));
    }
    Ok(nodes)
}

/// A member whose container was removed is known only from the configuration of the others.
fn initial_cluster_size(container: &Details) -> Option<usize> {
    let text = [container.environment(), &container.command()].concat().join(" ");
    let keys = ["--initial-cluster=", "--initial-cluster ", "ETCD_INITIAL_CLUSTER="];
    let list = keys.iter().find_map(|key| text.split_once(key))?.1.split_whitespace().next()?;
    // A member with several peer URLs appears once for each.
    let names: HashSet<_> =
        list.trim_matches(['"', '\'']).split(',').filter_map(|entry| Some(entry.split_once('=')?.0)).collect();
    Some(names.len())
}

fn service(container: &Details) -> &str {
    container.compose_label("service").unwrap_or_default()
}
