//! Builds the ruleset for one namespace without applying it.

pub(super) mod bad_link;
pub(super) mod except;
pub(super) mod limits;
pub(super) mod machine;
mod peers;
mod process;
pub(super) mod routing;
mod twin;

use std::sync::Arc;

use anyhow::{Context, Result, bail};
use ipnet::IpNet;

use super::fault_plan::{FaultPlan, Naming, now};
use super::netns::families;
use super::netns::target::{NetnsSelector, NetnsTarget, routable_addresses};
use super::read::facts;
use super::scope::Program;
use super::slow;
use crate::fault::{Connections, Fault, FaultRequest, Kind, Name, NetnsFacts, PeerSpec, Proto, ResolvedPeer, in_place};
use crate::linux::netlink::nft::Nft;
use crate::nft::compile_with_digest;

/// Compiles a fault for a namespace, with peers that were resolved there. Without `nft` (an unprivileged dry run), the
/// kernel is assumed to support everything.
pub(super) fn plan(
    target: NetnsTarget,
    request: &FaultRequest,
    resolved: Vec<ResolvedPeer>,
    with: Vec<IpNet>,
    except: Vec<ResolvedPeer>,
    program: Option<Arc<Program>>,
    nft: Option<&Nft>,
) -> Result<FaultPlan> {
    let (ns, mut notes) = (&target.ns, Vec::new());
    let mut selected = peers::select(ns, request, resolved, &with, &mut notes)?;
    let except = peers::exceptions(ns, except)?;
    // Only the notes on exceptions need `selected` later.
    let peers = if except.is_empty() {
        std::mem::take(&mut selected)
    } else {
        peers::without_excepted(&selected, &except, &with)?
    };
    let scope = program.as_ref().map(|program| program.scope.clone());
    let mut fault = Fault { with, except, scope, ..unnamed_fault(request, peers) };
    let needs_distance = matches!(fault.kind, Kind::DeadHost | Kind::DeadProcess(_) | Kind::Rebooted);
    let facts = facts::read(ns, nft)?;
    let mut ways = facts::ways(ns, &fault.peers, facts.forwards, false)?;
    if let Some(nft) = nft.filter(|_| needs_distance && ways.routed)
        && !twin::is_silenced(nft, &fault)?
    {
        ways = facts::ways(ns, &fault.peers, facts.forwards, true)?;
    }
    let mut facts = NetnsFacts { here: ways.here.clone(), hops: ways.hops.clone(), ..facts };
    if let Some(program) = &program {
        notes.extend(program.notes.iter().cloned().chain(program.check_namespace(&target)?));
        facts.program = program.sockets_in_rules();
    }
    check_loopback(&target, &fault, &facts)?;
    let theirs = process::include(ns, nft, request, &mut fault, &mut facts, &mut notes)?;
    notes.extend(machine::include(ns, &mut fault, &mut facts, nft.is_some())?);
    facts.spared_neighbours = except::spared_neighbours(ns, &fault, &facts)?;
    notes.extend(families::note(ns, &fault, &facts)?);
    bad_link::read_facts(ns, &fault, &mut facts)?;
    facts.left_to_others = request.left_to_others.clone();
    if let Kind::Slow(_) = fault.kind {
        facts.delay_line = slow::read_links(ns, &fault.peers, &facts).with_context(|| in_place(&target.label))?;
    }
    notes.extend(except::notes(ns, &fault, &facts, &selected)?);
    let digest = fault.digest();
    fault.name = request.name.clone().unwrap_or_else(|| default_name(request, digest));
    notes.extend(limits::leader_is_kept(request, &ways));
    notes.extend(limits::own_traffic_is_spared(request, &facts));
    if nft.is_none() && !facts.ports.is_empty() {
        notes.push(
            "cannot check the kernel's bridge reject support without privileges; the actual rules may differ".into(),
        );
    }
    notes.extend(limits::limits(&target.label, &fault, &facts, &ways));
    let rules = compile_with_digest(&fault, digest, &facts);
    let needs_addresses = target.origin == NetnsSelector::Here
        && fault.peers.iter().any(|peer| !peer.net.addr().is_loopback())
        && !routable_addresses(ns)?.is_empty();
    Ok(FaultPlan {
        theirs,
        needs_addresses,
        notes,
        program,
        replace_by_name: request.replace_by_name,
        naming: Naming::of(request.name.as_ref(), request.replace || request.replace_by_name),
        separate: request.separate,
        ..FaultPlan::new(target, fault, facts, rules)
    })
}

/// The fault as requested. Its name is a placeholder, because the default name depends on the later steps.
fn unnamed_fault(request: &FaultRequest, peers: Vec<ResolvedPeer>) -> Fault {
    Fault {
        name: Name::made_up(request.kind, "", 0),
        kind: request.kind,
        peers,
        connects_to: Vec::new(),
        with: Vec::new(),
        except: Vec::new(),
        direction: request.direction,
        // Only TCP has connections.
        proto: if request.connections == Connections::All { request.proto } else { Proto::Tcp },
        connections: request.connections,
        scope: None,
        ignores_health_checks: request.ignores_health_checks,
        lifetime: request.lifetime,
        since: now(),
        members: Vec::new(),
        partition: None,
    }
}

fn default_name(request: &FaultRequest, digest: u32) -> Name {
    let first = request.peers.first().map(PeerSpec::canonical).unwrap_or_default();
    Name::made_up(request.kind, &first, digest)
}

/// Packets forged in the peer's name reach local sockets through the loopback device. A scoped fault discards packets
/// there.
fn check_loopback(target: &NetnsTarget, Fault { kind, scope, .. }: &Fault, facts: &NetnsFacts) -> Result<()> {
    if !facts.loopback_is_up && (kind.refuses() || matches!(kind, Kind::HungProcess(_)) || scope.is_some()) {
        let (place, verb) = (in_place(&target.label), kind.verb());
        bail!("{verb} needs the loopback device, which is down {place}; run `ip link set lo up`");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fault::parse_peers;

    /// A request and its fault, for peers that are literal addresses.
    pub(super) fn requested(kind: Kind, peers: &str) -> (FaultRequest, Fault) {
        let request = FaultRequest::new(kind, parse_peers(peers).unwrap());
        let fault =
            unnamed_fault(&request, request.peers.iter().flat_map(|peer| peer.known_addresses().unwrap()).collect());
        (request, fault)
    }

    #[test]
    fn selecting_connections_limits_a_fault_to_tcp() {
        let (request, fault) = requested(Kind::DeadHost, "10.0.0.2");
        assert_eq!(fault.proto, Proto::All);
        let request = FaultRequest { connections: Connections::New, ..request };
        assert_eq!(unnamed_fault(&request, fault.peers).proto, Proto::Tcp);
    }

    #[test]
    fn the_default_name_depends_on_the_request_but_not_on_implied_peers() {
        let (request, mut fault) = requested(Kind::DeadHost, "10.0.0.2");
        let name = default_name(&request, fault.digest());
        assert!(name.to_string().starts_with("dead-host-10-0-0-2-"), "{name}");
        fault.peers.push(ResolvedPeer::implied("fe80::2".parse().unwrap()));
        assert_eq!(default_name(&request, fault.digest()), name);
        fault.with.push("10.0.0.1/32".parse().unwrap());
        assert_ne!(default_name(&request, fault.digest()), name);
    }
}
