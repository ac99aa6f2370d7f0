//! Finds the ports that docker-proxy forwards. Unlike with DNAT, no rule or conntrack entry joins their two ends.

use std::net::SocketAddr;

use crate::linux::process::table::ProcessTable;

pub(crate) struct Proxy {
    /// Where it listens. The address may be a wildcard.
    pub(crate) host: SocketAddr,
    pub(crate) container: SocketAddr,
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
