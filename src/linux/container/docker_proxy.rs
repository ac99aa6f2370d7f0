//! Finds the ports that docker-proxy forwards. Unlike with DNAT, no rule or conntrack entry joins their two ends.

use std::net::SocketAddr;

use crate::id::ProcessId;
use crate::linux::process;
use crate::linux::process::table::ProcessTable;

pub(crate) struct Proxy {
    /// Where it listens. The address may be a wildcard.
    pub(crate) host: SocketAddr,
    pub(crate) container: SocketAddr,
}

impl Proxy {
    /// `None` if the process is no docker-proxy.
    pub(crate) fn of(pid: ProcessId) -> Option<Self> {
        parse(&process::strings(pid, "cmdline"))
    }

    /// Docker starts one proxy per IP family for a published port. They dial the same address, unless the container
    /// has IPv6.
    pub(crate) fn has_same_server(&self, other: &Self) -> bool {
        let is_dual_stack = self.container.is_ipv4() != other.container.is_ipv4();
        self.container == other.container || (is_dual_stack && self.container.port() == other.container.port())
    }
}

pub(crate) fn proxied_ports() -> Vec<Proxy> {
    ProcessTable::default().command_lines().filter_map(|(_, arguments)| parse(&arguments)).collect()
}

fn parse(arguments: &[String]) -> Option<Proxy> {
    arguments.first().filter(|program| program.ends_with("docker-proxy"))?;
    let value = |option: String| arguments.iter().skip_while(|argument| **argument != option).nth(1);
    let endpoint = |side: &str| {
        Some(SocketAddr::new(
            value(format!("-{side}-ip"))?.parse().ok()?,
            value(format!("-{side}-port"))?.parse().ok()?,
        ))
    };
    Some(Proxy { host: endpoint("host")?, container: endpoint("container")? })
}
