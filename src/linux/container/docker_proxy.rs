//! Finds the ports that docker-proxy forwards. Unlike with DNAT, no rule or conntrack entry joins their two ends.

use std::net::SocketAddr;

use crate::linux::process;

/// The endpoint of each proxy on the host, which may be a wildcard, and that of its container.
pub(crate) fn proxied_ports() -> Vec<(SocketAddr, SocketAddr)> {
    process::all().filter_map(|pid| parse(&String::from_utf8_lossy(&process::read(pid, "cmdline")?))).collect()
}

fn parse(command_line: &str) -> Option<(SocketAddr, SocketAddr)> {
    let words = || command_line.split('\0');
    words().next().filter(|program| program.ends_with("docker-proxy"))?;
    let value = |option: String| words().skip_while(|word| *word != option).nth(1);
    let endpoint = |side: &str| {
        Some(SocketAddr::new(
            value(format!("-{side}-ip"))?.parse().ok()?,
            value(format!("-{side}-port"))?.parse().ok()?,
        ))
    };
    endpoint("host").zip(endpoint("container"))
}
