//! A machine's name stands for its addresses, even where its own hosts file maps the name to loopback.
//!
//! Debian has the line `127.0.1.1 NAME`, and Vagrant and Red Hat put the host name on other loopback addresses. Any
//! other name on loopback, such as `localhost` or that of one server among several, means only its address.

use std::net::IpAddr;

use anyhow::Result;
use nix::unistd::gethostname;

use super::target::routable_addresses;
use crate::fault::ResolvedPeer;
use crate::linux::snapshot::{HOST_NAME_ADDRESS, Snapshot};

/// The addresses of this machine that are not among those `resolved` for a host name, if that is the machine's name.
pub(in crate::inject) fn missing_machine_addresses(
    snapshot: &Snapshot,
    resolved: &[ResolvedPeer],
) -> Result<Vec<ResolvedPeer>> {
    let host_name = gethostname().unwrap_or_default();
    let is_own_name = |peer: &&ResolvedPeer| {
        peer.label.as_ref().is_some_and(|name| names_machine(name, peer.net.addr(), &host_name.to_string_lossy()))
    };
    let Some(named) = resolved.iter().find(is_own_name) else { return Ok(Vec::new()) };

    let mut missing = Vec::new();
    for address in routable_addresses(snapshot)? {
        let peer = ResolvedPeer { net: address.into(), ..named.clone() };
        if !resolved.contains(&peer) {
            missing.push(peer);
        }
    }
    Ok(missing)
}

fn names_machine(name: &str, address: IpAddr, host_name: &str) -> bool {
    let name = first_label(name);
    let is_host_name = name.eq_ignore_ascii_case(first_label(host_name)) && !name.eq_ignore_ascii_case("localhost");
    address == HOST_NAME_ADDRESS || (address.is_loopback() && is_host_name)
}

fn first_label(name: &str) -> &str {
    name.split('.').next().unwrap_or(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_name_of_the_machine_stands_for_more_than_loopback() {
        for (name, address, host_name, expected) in [
            ("box1", "127.0.1.1", "other", true),
            ("box1", "127.0.2.1", "box1.example.com", true),
            ("BOX1.example.com", "::1", "box1", true),
            ("box1", "10.0.0.1", "box1", false),
            ("db2", "127.0.0.2", "box1", false),
            ("localhost", "127.0.0.1", "localhost.localdomain", false),
        ] {
            assert_eq!(names_machine(name, address.parse().unwrap(), host_name), expected, "{name} {address}");
        }
    }
}
