//! The containers of a Docker Compose project as nodes, including the stopped ones.

use std::collections::HashSet;
use std::path::Path;

use anyhow::{Error, Result, bail};

use super::detect::{detect_check, runs_server};
use crate::cluster::check::Check;
use crate::cluster::node::{Location, Node, check_name};
use crate::inject::Selector;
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
    for container in &containers {
        let service = service(container);
        let is_scaled = containers.iter().filter(|other| self::service(other) == service).count() > 1;
        let needs_number = is_scaled || check_name(service).is_err();
        let name = if needs_number { format!("{service}-{}", number(container)) } else { service.to_owned() };
        check_name(&name).map_err(Error::msg)?;
        if nodes.iter().any(|node| node.name == name) {
            bail!("{}: several containers would be named {name}; use a nodes file", path.display());
        }
        let mut check = check_of(container);
        if check.take_if(|check| is_client(container, check, &containers)).is_some() && container.is_running() {
            warnings.push(format!("{name} counts as a client, since it runs no server; to change that, use --check"));
        }
        let location = Location::Local(Selector::Container(container.reference().to_owned()));
        nodes.push(Node { group: Some(service.to_owned()), ..Node::new(name, Some(location), check) });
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

/// An entry point may start the server in the background, whatever the command is.
fn check_of(container: &Details) -> Option<Check> {
    let detect = |command: &[String]| detect_check(container.image(), command, &container.ports());
    let serves_peers = |check: &Check| {
        container.has_own_network()
            && container.listens_on(check.driver().default_ports().peer.as_slice()) == Some(true)
    };
    detect(&container.command()).or_else(|| detect(&[]).filter(serves_peers))
}

/// A client or set-up job often has the server's image and ports, and an unknown command. A member can also be stopped
/// or still starting. So a client must differ from all servers, and must not appear in their configuration.
fn is_client(container: &Details, check: &Check, all: &[Details]) -> bool {
    let ports = check.driver().default_ports();
    let ports: Vec<_> = ports.client.into_iter().chain(ports.peer).collect();
    let is_idle = |one: &Details| {
        one.has_succeeded()
            || (one.is_running() && !runs_server(&one.command()) && one.listens_on(&ports) == Some(false))
    };
    if runs_server(&container.command()) || !is_idle(container) {
        return false;
    }
    let servers: Vec<_> =
        all.iter().filter(|other| check_of(other).as_ref() == Some(check) && !is_idle(other)).collect();
    let launchers: HashSet<_> = servers.iter().map(|server| launcher(server)).collect();
    let used_client = container.command().iter().any(|word| word.contains("etcdctl") || word.contains("zkCli"));
    let lists_all = |server: &&Details| servers.len() > 1 && servers.iter().all(|other| mentions(server, other));
    let differs = (launchers.len() == 1 || servers.iter().any(lists_all)) && !launchers.contains(&launcher(container));
    (differs || (used_client && container.has_succeeded())) && !servers.iter().any(|server| mentions(server, container))
}

/// The program and, since that may be a shell or an entry point, its first argument unless that is a flag.
fn launcher(container: &Details) -> Vec<String> {
    container.command().into_iter().take(2).take_while(|word| !word.starts_with('-')).collect()
}

/// Whether the arguments or variables of `server` have the service or container name of `other`, as a member list does.
fn mentions(server: &Details, other: &Details) -> bool {
    let texts = [&server.command()[1..], server.environment()].concat();
    let mut words = texts.iter().flat_map(|text| text.split(|c: char| !c.is_ascii_alphanumeric() && !"-_".contains(c)));
    words.any(|word| word == service(other) || word == other.name())
}
