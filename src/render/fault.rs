//! Renders planned and injected faults as text and as JSON. The fields are documented in docs/json.md.

use std::fmt::Display;
use std::time::Duration;

use serde_json::{Value, json};

use super::FORMAT;
use crate::fault::{
    Direction, Fault, Kind, Lifetime, Partition, Percent, ResolvedPeer, in_place, is_single, joined, list_peers,
    same_family, time,
};
use crate::inject::{CommitResult, FaultDocument, Injected, InjectedPart};
use crate::ops::{Planned, PlannedPart};

/// The event that ends a held fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum HeldUntil {
    CommandExits,
    ProcessExits,
}

pub(crate) fn lifetime(lifetime: Lifetime, end: HeldUntil) -> String {
    match lifetime {
        Lifetime::Open => "until healed".into(),
        Lifetime::Lease(lease) => format!("for {}", time::text(lease)),
        Lifetime::Held if end == HeldUntil::CommandExits => "until the command exits".into(),
        Lifetime::Held => format!("until process {} exits", std::process::id()),
    }
}

pub(crate) fn fault_line(place: &str, fault: &Fault, lifetime: &str) -> String {
    let kind = fault.kind.verb();
    let peers = list_peers(&fault.peers);
    let options = link_options(fault.kind).map_or_default(|options| format!(" ({options})"));
    let scope = fault.scope.as_ref().map_or_default(|scope| format!(" for {}", scope.program.subject()));
    format!("{kind} {peers}{options}{scope}: active {} {lifetime} (name: {})", in_place(place), fault.name)
}

/// The options of a slow fault, such as `delay 100ms, rate 1mbit`.
pub(crate) fn link_options(kind: Kind) -> Option<String> {
    let Kind::Slow(shape) = kind else { return None };
    Some(joined(shape.options().iter().map(|(name, value)| format!("{name} {value}")), ", "))
}

/// A line with the time that a slow fault adds to a round trip. `faults` has the fault of each target. Empty if there
/// is no delay.
pub(crate) fn round_trip(faults: &[&Fault]) -> String {
    let Some(&&Fault { kind: Kind::Slow(shape), direction, .. }) = faults.first() else { return String::new() };
    if shape.delay.is_zero() && shape.jitter.is_zero() {
        return String::new();
    }
    let (qualifier, delay) = if shape.jitter > shape.delay {
        // Negative delays count as zero, so the mean is not the delay.
        ("up to ", shape.delay + shape.jitter)
    } else if !shape.jitter.is_zero() || shape.reorder != Percent::ZERO || shape.rate.is_some() {
        ("about ", shape.delay)
    } else {
        ("", shape.delay)
    };
    let [once, twice] = [1, 2].map(|times| format!("{qualifier}{}", time::text(delay * times)));
    let peers = || faults.iter().flat_map(|fault| &fault.peers);
    // A client's own port is random, so only a peer without a port can be the client of another peer.
    let can_call_peer = |client: &ResolvedPeer| {
        let is_other = |other: &ResolvedPeer| other.net != client.net && same_family(other.net, client.net);
        client.ports.is_none() && (!is_single(&client.net) || client.net.addr().is_loopback() || peers().any(is_other))
    };
    let growth = match direction {
        Direction::Both => twice,
        _ if peers().any(can_call_peer) => format!("{once}, or by {twice} if both ends are peers"),
        _ => once,
    };
    let caveat = if faults.len() > 1 { " (more if it crosses several targets)" } else { "" };
    format!("a round trip to a peer grows by {growth}{caveat}\n")
}

/// The connectivity matrix and the sides.
pub(crate) fn partition_text(partition: &Partition) -> String {
    format!("{partition}{}\n", partition.describe_sides())
}

pub(crate) fn injected_text(injected: &Injected, end: HeldUntil, held_for: Option<Duration>) -> String {
    let faults = injected.faults();
    let is_remote = !injected.hosts.is_empty();
    let limit = held_for.map_or_default(|duration| format!("for {} or ", time::text(duration)));
    let lifetime = limit + &faults.first().map_or_default(|fault| lifetime(fault.lifetime, end));
    let extent = match (is_remote, faults.len()) {
        (true, 1) => "on 1 node".to_owned(),
        (true, count) => format!("on {count} nodes"),
        (false, 1) => "in 1 namespace".to_owned(),
        (false, count) => format!("in {count} namespaces"),
    };
    let accuracy = injected.accuracy();
    if let Some(partition) = &injected.partition {
        return format!(
            "{}partition {}: active {extent} {lifetime} (name: {}) [{accuracy}]\n",
            partition_text(partition),
            partition.shown_groups(),
            injected.name()
        );
    }
    let line = |(part, CommitResult { closed, took, .. }): (&InjectedPart, &CommitResult)| {
        format!("{}{closed} [{:.1} ms]\n", fault_line(&part.place, &part.fault, &lifetime), took.as_secs_f64() * 1e3)
    };
    let mut lines: Vec<_> = injected.commits().map(line).collect();
    if is_remote && faults.len() > 1 {
        lines.push(format!("active {extent} [{accuracy}]\n"));
    }
    lines.push(round_trip(&faults));
    lines.concat()
}

pub(crate) fn injected_document(injected: &Injected, held_for: Option<Duration>) -> Value {
    let mut document = header(injected.partition.as_ref());
    if let Some(duration) = held_for {
        document["held_for_ms"] = json!(u64::try_from(duration.as_millis()).unwrap_or(u64::MAX));
    }
    document["name"] = json!(injected.faults().first().map(|fault| &fault.name));
    document["faults"] = injected.commits().filter(|(part, _)| part.has_rules).map(part_document).collect();
    document["spread_ms"] = injected.spread_ms.into();
    if !injected.hosts.is_empty() {
        document["hosts"] = json!(injected.hosts);
    }
    document
}

fn part_document((part, commit): (&InjectedPart, &CommitResult)) -> Value {
    let mut document = json!(FaultDocument::new(&part.place, &part.fault));
    document["lease_ms"] = part.fault.lifetime.lease_ms().into();
    document["held"] = (part.fault.lifetime == Lifetime::Held).into();
    document["took_ms"] = (commit.took.as_secs_f64() * 1e3).into();
    document["connections_ended"] = commit.closed.of_programs().into();
    document["replaced"] = commit.replaced.iter().map(|(name, _)| name.to_string()).collect();
    document
}

/// The document of `--dry-run`.
pub(crate) fn plan_document(planned: &Planned) -> Value {
    let with_rules = |part: &PlannedPart| {
        let mut document = json!(FaultDocument::new(&part.place, &part.fault));
        document["rules"] = part.rules.as_str().into();
        document
    };
    let mut document = header(planned.partition.as_ref());
    document["dry_run"] = planned.parts.iter().map(with_rules).collect();
    document
}

fn header(partition: Option<&Partition>) -> Value {
    let Some(partition) = partition else { return json!({ "format": FORMAT }) };
    let cuts: Vec<_> = partition.cuts().into_iter().map(|(from, to)| json!({ "from": from, "to": to })).collect();
    json!({ "format": FORMAT, "nodes": partition.nodes(), "groups": partition.groups(), "cuts": cuts })
}

/// The rules of a fault for `nft -f`, under a heading.
pub(crate) fn rules(name: impl Display, place: &str, rules: impl Display) -> String {
    format!("{}{rules}", comment(&format!("{name} {}", in_place(place))))
}

/// Turns text into nft comments.
pub(crate) fn comment(text: &str) -> String {
    text.lines().flat_map(|line| ["# ", line, "\n"]).collect()
}
