//! The ports that an engine publishes on its host.

use std::net::IpAddr;
use std::path::Path;

use serde_json::Value;

use super::Details;
use crate::linux::file;

/// The names under which containers find their host.
const HOST_NAMES: [&str; 2] = ["host.docker.internal", "host.containers.internal"];

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct PublishedPort {
    pub(crate) host_port: u16,
    /// `None` for every address of the host. Podman reports `0.0.0.0` for a port that also accepts IPv6.
    pub(crate) address: Option<IpAddr>,
    pub(crate) container_port: u16,
}

impl Details {
    /// The engines list each port of a range separately.
    pub(crate) fn published_ports(&self) -> Vec<PublishedPort> {
        let parse = |port: &str, binding: &Value| {
            let address = binding["HostIp"].as_str().and_then(|address| address.parse::<IpAddr>().ok());
            Some(PublishedPort {
                host_port: binding["HostPort"].as_str()?.parse().ok().filter(|port| *port != 0)?,
                address: address.filter(|address| !address.is_unspecified()),
                container_port: port.split('/').next()?.parse().ok()?,
            })
        };
        let mut ports = Vec::new();
        for (port, bindings) in &self.network_settings.ports {
            ports.extend(bindings.as_array().into_iter().flatten().filter_map(|binding| parse(port, binding)));
        }
        ports.sort_unstable();
        ports.dedup();
        ports
    }

    /// The addresses that the container's `/etc/hosts` has for its host.
    pub(crate) fn host_aliases(&self) -> Vec<IpAddr> {
        let hosts = self.pid().and_then(|pid| file::read_inside(Path::new(&format!("/proc/{pid}/root")), "etc/hosts"));
        let address = |line: &str| {
            let mut words = line.split_whitespace();
            words.next()?.parse().ok().filter(|_| words.any(|name| HOST_NAMES.contains(&name)))
        };
        String::from_utf8_lossy(&hosts.unwrap_or_default()).lines().filter_map(address).collect()
    }
}
