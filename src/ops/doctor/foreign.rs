//! Finds other rules and programs that see packets before playdead's rules, or bypass them.

use anyhow::Result;

use super::{Finding, Severity};
use crate::inject::{NetnsTarget, read};
use crate::linux::netlink::nft::Nft;
use crate::linux::netlink::route::Interface;
use crate::linux::snapshot::Snapshot;
use crate::linux::xtables::legacy_tables;
use crate::nft::encode::{ChainInfo, HookInfo, parse_chain, parse_flowtable, request_chains, request_flowtables};
use crate::nft::{FIRST, OBSERVER_PREFIX};
use crate::shell;

/// Hooks where faults must run first: family, family name, hook number and hook name.
const HOOKS: [(u8, &str, u32, &str); 12] = [
    (1, "inet", 0, "prerouting"),
    (1, "inet", 3, "output"),
    (1, "inet", 5, "ingress"),
    (2, "ip", 0, "prerouting"),
    (2, "ip", 3, "output"),
    (10, "ip6", 0, "prerouting"),
    (10, "ip6", 3, "output"),
    (3, "arp", 0, "input"),
    (3, "arp", 1, "output"),
    (5, "netdev", 0, "ingress"),
    (5, "netdev", 1, "egress"),
    (7, "bridge", 0, "prerouting"),
];

/// Needs `CAP_NET_ADMIN`.
pub(super) fn look(nft: &Nft) -> Result<Vec<Finding>> {
    let ours: Vec<_> = read(nft)?.iter().map(|fault| fault.name.table()).collect();
    let chains = nft.list(&request_chains(), parse_chain)?.into_iter();
    let foreign = chains.filter(|chain| !ours.contains(&chain.table) && !chain.table.starts_with(OBSERVER_PREFIX));
    let mut findings: Vec<_> = foreign.filter_map(|chain| rival(&chain)).collect();
    if findings.is_empty() {
        findings.push(Finding::ok("other tables", "no chain runs at or before playdead's priority"));
    }
    findings.extend(flowtables(nft)?);
    Ok(findings)
}

fn rival(chain: &ChainInfo) -> Option<Finding> {
    let ChainInfo { table, name, hook, .. } = chain;
    let HookInfo { number, priority, .. } = hook.as_ref()?;
    let (_, family, _, hook) = HOOKS.iter().find(|known| (known.0, known.2) == (chain.family, *number))?;
    let what = format!("table {family} {table}");
    let found = format!("chain {name}, {hook}, priority {priority}");
    match priority.cmp(&FIRST) {
        std::cmp::Ordering::Greater => None,
        // The kernel inserts a new chain before existing chains of the same priority.
        std::cmp::Ordering::Equal => Some(
            Finding::ok(what, found)
                .costs("runs after new faults, but before faults injected before this table was created"),
        ),
        std::cmp::Ordering::Less => Some(
            Finding::new(what, Severity::Limited, found)
                .costs(
                    "runs before playdead's rules, so packets that it drops, redirects or rewrites can bypass a fault",
                )
                .mend(format!("nft list chain {family} {} {}", shell::quote(table), shell::quote(name))),
        ),
    }
}

fn flowtables(nft: &Nft) -> Result<Vec<Finding>> {
    let found = nft.list(&request_flowtables(), parse_flowtable)?.into_iter();
    let mut findings: Vec<_> = found
        .map(|flowtable| {
            let (by, costs) = if flowtable.hardware {
                ("hardware", "offloaded connections bypass all rules")
            } else {
                ("software", "offloaded connections bypass prerouting and forward rules, but not egress rules")
            };
            let found = format!("{by} offload on {}", flowtable.devices.join(", "));
            Finding::new(format!("flowtable {} {}", flowtable.table, flowtable.name), Severity::Limited, found)
                .costs(costs)
                .mend("nft list flowtables")
        })
        .collect();
    if findings.is_empty() {
        findings.push(Finding::ok("flow offload", "none"));
    }
    Ok(findings)
}

/// Legacy iptables tables are outside nftables, so only their names are available.
pub(super) fn legacy(place: &NetnsTarget) -> Result<Option<Finding>> {
    let what = "legacy iptables";
    let Some(tables) = legacy_tables(&place.ns)? else { return Ok(None) };
    if tables.is_empty() {
        return Ok(Some(Finding::ok(what, "no tables")));
    }
    let found = tables.join(", ");
    Ok(Some(Finding::ok(what, found).costs("these tables also filter packets, but nft does not list them")))
}

pub(super) fn programs(place: &NetnsTarget) -> Result<Vec<Finding>> {
    let mut devices = Snapshot::of(&place.ns).interfaces()?.to_vec();
    devices.retain(|device| device.has_xdp);
    if devices.is_empty() {
        return Ok(vec![Finding::ok("XDP", "no programs")]);
    }
    let of = |device: Interface| {
        Finding::new(format!("XDP on {}", device.name), Severity::Limited, "program attached")
            .costs("frames that the program drops, answers or redirects bypass all rules")
            .mend(format!("ip link set dev {} xdp off", shell::quote(&device.name)))
    };
    Ok(devices.into_iter().map(of).collect())
}
