//! Recompiles plans for a kernel that lacks optional features, and describes what that costs.
//!
//! A plan can be adapted twice: to the assumed features, and then to the detected ones. The second pass must replace
//! the rules and the note of the first.

use std::sync::Arc;

use anyhow::{Result, bail};
use ipnet::IpNet;

use crate::error::Missing;
use crate::fault::{Fault, Feature, Holder, KernelSupport, Kind, Lifetime, Note, ResolvedPeer, in_place, joined};
use crate::inject::fault_plan::FaultPlan;
use crate::inject::netns::kernel;
use crate::linux::netlink::nft::Nft;
use crate::linux::snapshot::Snapshot;
use crate::nft::HOLD_LEASE;

/// Adapts the plans to what is already known about the kernel.
pub(super) fn assume(plans: &mut [(FaultPlan, Arc<Nft>)]) -> Result<()> {
    adapt(plans, kernel::assumed()?).map(drop)
}

/// Asks the kernel and adapts the plans. Returns whether any of them changed.
pub(in crate::inject) fn detect(plans: &mut [(FaultPlan, Arc<Nft>)]) -> Result<bool> {
    let Some((_, nft)) = plans.first() else { return Ok(false) };
    let support = kernel::detect(nft)?;
    adapt(plans, support)
}

fn adapt(plans: &mut [(FaultPlan, Arc<Nft>)], support: KernelSupport) -> Result<bool> {
    let mut has_changed = false;
    for (plan, _) in plans.iter_mut() {
        has_changed |= adapt(&mut plan.companions, support)?;
    }

    for (plan, nft) in plans.iter_mut().filter(|(plan, _)| plan.facts.support != support) {
        let outdated_note = note(plan);
        plan.facts.support = support;
        let (port, inode) = nft.socket_id()?;
        plan.facts.holder = Some(Holder { port, inode });
        if !support.has(Feature::Fib) {
            plan.facts.addresses = Snapshot::of(&plan.place.ns).local_prefixes(plan.facts.loopback)?;
        }

        if plan.has_rules() {
            check_required(plan)?;
            check_loopback(plan)?;
            plan.recompile();
            plan.notes.retain(|note| Some(note) != outdated_note.as_ref());
            plan.notes.extend(note(plan));
            has_changed = true;
        }
    }
    Ok(has_changed)
}

/// Refuses a slow or scoped fault that no fallback can serve.
fn check_required(FaultPlan { fault, facts, .. }: &FaultPlan) -> Result<()> {
    for feature in facts.support.missing() {
        let user = match feature {
            Feature::Egress | Feature::Owner if matches!(fault.kind, Kind::Slow(_)) => "slow",
            Feature::Dup if matches!(fault.kind, Kind::Slow(_)) && is_only_on_loopback(fault) => "slow on loopback",
            Feature::Cgroup if fault.scope.is_some() => "--scope",
            _ => continue,
        };
        bail!(Missing::new(format!("{user} needs {feature} ({})", feature.requirement())));
    }
    Ok(())
}

fn is_only_on_loopback(fault: &Fault) -> bool {
    fault.peers.iter().all(|peer| peer.net.addr().is_loopback())
}

/// Whether the fault drops packets that this namespace sends to other hosts.
fn drops_outgoing(FaultPlan { fault, facts, .. }: &FaultPlan) -> bool {
    (fault.direction.to() && fault.kind.properties().disrupts_traffic)
        || (fault.direction.from() && !facts.here.is_empty())
}

/// Without the egress hook, outgoing packets are discarded by routing them to the loopback device.
fn check_loopback(plan: &FaultPlan) -> Result<()> {
    if !plan.facts.support.has(Feature::Egress) && !plan.facts.loopback_is_up && drops_outgoing(plan) {
        let verb = plan.fault.kind.verb();
        let place = in_place(&plan.place.label);
        bail!("on this kernel {verb} needs the loopback device, which is down {place}; run `ip link set lo up`");
    }
    Ok(())
}

/// Something that the kernel lacks, and how the fault differs without it. Sorted by feature.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Limit {
    feature: String,
    cost: String,
}

/// One line about the missing features that matter for this plan.
fn note(plan: &FaultPlan) -> Option<Note> {
    let mut limits = limits(plan);
    if limits.is_empty() {
        return None;
    }
    limits.sort();

    let mut features: Vec<_> = limits.iter().map(|limit| limit.feature.as_str()).collect();
    features.dedup();
    let costs = joined(limits.iter().map(|limit| &limit.cost), "; ");
    Some(Note::gap(format!("this kernel lacks {}: {costs}", features.join(", "))))
}

fn limits(plan: &FaultPlan) -> Vec<Limit> {
    let mut limits = Vec::new();
    for feature in plan.facts.support.missing() {
        if matters(feature, plan)
            && let Some(cost) = cost(feature)
        {
            limits.push(Limit { feature: feature.to_string(), cost });
        }
    }

    let lacks_egress = !plan.facts.support.has(Feature::Egress);
    if lacks_egress && !plan.facts.rewrites && drops_outgoing(plan) {
        let feature = "packet rewriting in user namespaces".into();
        limits.push(Limit { feature, cost: "local senders get EPERM".into() });
    }
    if lacks_egress && plan.fault.kind == Kind::DeadHost && plan.facts.is_nat_router() {
        let cost = "a retransmitted SYN to a NATed address can reach another backend".into();
        limits.push(Limit { feature: Feature::Egress.to_string(), cost });
    }
    limits
}

fn matters(feature: Feature, FaultPlan { fault, facts, peer_pids, .. }: &FaultPlan) -> bool {
    let has_host = fault.peers.iter().any(|peer| peer.ports.is_none());
    let is_whole_host = fault.kind == Kind::DeadHost && has_host && fault.scope.is_none();
    let is_local_process = (fault.kind.needs_port() && !facts.here.is_empty()) || !peer_pids.is_empty();
    let is_routed = |peer: &ResolvedPeer| facts.hops.iter().any(|(net, hops)| *hops > 0 && *net == peer.whole().net);
    let is_served_locally = |net: &IpNet| !facts.peers_on_links.contains(&net.addr());

    match feature {
        Feature::Egress => is_whole_host && fault.direction.to() && !fault.peers.iter().all(is_routed),
        Feature::Owner => fault.lifetime == Lifetime::Held,
        Feature::Cgroup => is_local_process,
        // Without route lookups, only a peer's address that moves to the target during the fault is missed.
        Feature::InnerPayload | Feature::Fib => false,
        Feature::Socket => is_local_process && matches!(fault.kind, Kind::DeadProcess(_)),
        Feature::Bridge => !facts.ports.is_empty() && !matches!(fault.kind, Kind::Slow(_)) && fault.scope.is_none(),
        Feature::Arp => is_whole_host,
        Feature::Dup => match fault.kind {
            Kind::Slow(_) => facts.translates || facts.delay_line.local.iter().any(is_served_locally),
            kind => kind.refuses() && fault.direction.to(),
        },
    }
}

/// How faults differ without the feature. `None` if they behave the same.
pub(crate) fn cost(feature: Feature) -> Option<String> {
    Some(match feature {
        Feature::Egress => "connections to a dead neighbour time out instead of failing with EHOSTUNREACH".into(),
        Feature::Owner => format!("a held fault ends up to {} s after playdead is killed", HOLD_LEASE.as_secs()),
        Feature::Cgroup => "a process's new outgoing connections cannot be recognized by its cgroup".into(),
        Feature::InnerPayload => return None,
        Feature::Socket => "data that a dead process had not yet sent is lost".into(),
        Feature::Bridge => "traffic between bridge ports may pass, so inject the fault at either end".into(),
        Feature::Arp => "a dead host still answers ARP".into(),
        Feature::Fib => "a peer's address that moves to the target during a fault can still receive packets".into(),
        Feature::Dup => {
            "UDP sends to a refusing peer can fail with EPERM, and `slow` does not affect connections within the host"
                .into()
        }
    })
}
