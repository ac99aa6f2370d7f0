//! Reads the multicast groups that the programs of a namespace have joined.

use std::collections::BTreeSet;
use std::fs;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use anyhow::Result;

use crate::linux::netns::NetNs;

/// The groups on any device, except for those that the kernel joins by itself.
pub(super) fn joined_groups(ns: &NetNs) -> Result<BTreeSet<IpAddr>> {
    // A kernel without IPv6 lacks the second file.
    let read = |file: &str| fs::read_to_string(format!("/proc/thread-self/net/{file}")).unwrap_or_default();
    ns.run(|| parse(&read("igmp"), &read("igmp6")))
}

fn parse(igmp: &str, igmp6: &str) -> BTreeSet<IpAddr> {
    let mut groups = BTreeSet::new();
    // The indented lines below a device start with a group, printed as a number in the host's byte order.
    for line in igmp.lines().filter(|line| line.starts_with('\t')) {
        if let Some(Ok(group)) = line.split_whitespace().next().map(|hex| u32::from_str_radix(hex, 16)) {
            groups.insert(Ipv4Addr::from(group.to_ne_bytes()).into());
        }
    }
    for line in igmp6.lines() {
        if let Some(Ok(group)) = line.split_whitespace().nth(2).map(|hex| u128::from_str_radix(hex, 16)) {
            groups.insert(Ipv6Addr::from(group).into());
        }
    }
    groups.retain(|group| !is_joined_by_kernel(*group));
    groups
}

/// All nodes, all routers, and the solicited-node groups of neighbour discovery.
fn is_joined_by_kernel(group: IpAddr) -> bool {
    match group {
        IpAddr::V4(group) => group == Ipv4Addr::new(224, 0, 0, 1),
        IpAddr::V6(group) => matches!(group.segments(), [_, 0, 0, 0, 0, 0, 0, 1 | 2] | [_, 0, 0, 0, 0, 1, _, _]),
    }
}
