//! The containers of a Docker Compose project as nodes, including the stopped ones.

use std::path::Path;

use anyhow::{Error, Result, bail};

use crate::cluster::check::Check;
use crate::cluster::node::{Location, Node, check_name};
use crate::inject::Selector;
use crate::linux::container::{self, Service};

/// Whether the path is a project's directory or its Compose file.
pub(crate) fn is_compose(path: &Path) -> bool {
    path.is_dir() || path.extension().is_some_and(|extension| extension == "yaml" || extension == "yml")
}

/// A node is named after its service, with a number if the service is scaled.
pub(super) fn nodes(directory: &Path) -> Result<Vec<Node>> {
    let containers = container::of_compose(directory)?;
    let mut nodes: Vec<Node> = Vec::new();
    for container in &containers {
        let service = &container.service;
        let is_scaled = containers.iter().filter(|other| other.service == *service).count() > 1;
        let name = if is_scaled { format!("{service}-{}", container.number) } else { service.clone() };
        check_name(&name).map_err(Error::msg)?;
        if nodes.iter().any(|node| node.name == name) {
            bail!("{}: several projects have a service {name}: list the containers in a file", directory.display());
        }
        let location = Location::Local(Selector::Container(container.container.clone()));
        nodes.push(Node::new(name, Some(location), detect_check(container)));
    }
    Ok(nodes)
}

fn detect_check(container: &Service) -> Option<Check> {
    if Path::new(&container.program).ends_with("etcd") {
        return Some(Check::Etcd);
    }
    // A finished set-up job often uses the server's image, and so exposes the server's ports.
    let mut command = std::iter::once(&container.program).chain(&container.arguments);
    if container.has_succeeded && command.any(|word| word.contains("etcdctl") || word.contains("zkCli")) {
        return None;
    }
    let exposes = |port: Option<u16>| port.is_some_and(|port| container.ports.contains(&format!("{port}/tcp")));
    [Check::Etcd, Check::Zookeeper].into_iter().find(|check| {
        let ports = check.driver().default_ports();
        exposes(ports.client) && exposes(ports.peer)
    })
}
