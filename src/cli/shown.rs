//! Renders planned and injected faults as text and as JSON. The fields are documented in docs/json.md.

use std::fmt::Display;
use std::time::Duration;

use serde_json::{Value, json};

use super::out::FORMAT;
use crate::fault::{Fault, Kind, Lifetime, Partition, in_place, list_peers, time};
use crate::inject::FaultDocument;
use crate::ops::{CommittedPart, FaultHandle, PlannedPart, Prepared, RemoteFault};

/// The event that ends a held fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum HeldUntil {
    CommandExits,
    ProcessExits,
}

pub(super) fn lifetime(lifetime: Lifetime, end: HeldUntil) -> String {
    match lifetime {
        Lifetime::Open => "until healed".into(),
        Lifetime::Lease(lease) => format!("for {}", time::text(lease)),
        Lifetime::Held if end == HeldUntil::CommandExits => "until the command exits".into(),
        Lifetime::Held => format!("until process {} exits", std::process::id()),
    }
}

pub(super) fn fault_line(place: &str, fault: &Fault, lifetime: &str) -> String {
    let (kind, peers) = (fault.kind.verb(), list_peers(&fault.peers));
    let options = link_options(fault.kind).map(|options| format!(" ({options})")).unwrap_or_default();
    format!("{kind} {peers}{options}: active {} {lifetime} (name: {})", in_place(place), fault.name)
}

/// The options of a slow fault, such as `delay 100ms, rate 1mbit`.
pub(super) fn link_options(kind: Kind) -> Option<String> {
    let Kind::Slow(shape) = kind else { return None };
    Some(shape.options().iter().map(|(name, value)| format!("{name} {value}")).collect::<Vec<_>>().join(", "))
}

pub(super) fn injected_text(
    handle: &FaultHandle,
    partition: Option<&Partition>,
    end: HeldUntil,
    held_for: Option<Duration>,
) -> String {
    let faults = handle.faults();
    let limit = held_for.map(|duration| format!("for {} or ", time::text(duration))).unwrap_or_default();
    let lifetime = limit + &faults.first().map(|fault| lifetime(fault.lifetime, end)).unwrap_or_default();
    let extent = match (handle.remote(), faults.len()) {
        (Some(_), 1) => "on 1 node".to_owned(),
        (Some(_), count) => format!("on {count} nodes"),
        (None, 1) => "in 1 namespace".to_owned(),
        (None, count) => format!("in {count} namespaces"),
    };
    let accuracy = handle.accuracy();
    if let Some(partition) = partition {
        return format!(
            "{partition}partition {}: active {extent} {lifetime} (name: {}) [{accuracy}]\n",
            partition.shown_groups(),
            handle.name()
        );
    }
    let line = |part: &CommittedPart| {
        format!(
            "{}{} [{:.1} ms]\n",
            fault_line(part.place, part.fault, &lifetime),
            part.closed,
            part.took.as_secs_f64() * 1e3
        )
    };
    let summary = (handle.remote().is_some() && faults.len() > 1).then(|| format!("active {extent} [{accuracy}]\n"));
    handle.parts().iter().map(line).chain(summary).collect()
}

pub(super) fn injected_document(
    handle: &FaultHandle,
    partition: Option<&Partition>,
    held_for: Option<Duration>,
) -> Value {
    let mut document = header(partition);
    if let Some(duration) = held_for {
        document["held_for_ms"] = json!(u64::try_from(duration.as_millis()).unwrap_or(u64::MAX));
    }
    document["name"] = json!(handle.faults().first().map(|fault| &fault.name));
    document["faults"] = handle.parts().iter().filter(|part| part.has_rules).map(part_document).collect();
    document["spread_ms"] = handle.spread_ms().into();
    if let Some(RemoteFault { parts, lease_ends }) = handle.remote() {
        let hosts = parts.iter().map(|part| {
            let (committed, uncertain) = (part.committed_ms, part.uncertain_ms());
            json!({ "node": part.node, "committed_ms": committed, "uncertain_ms": uncertain, "lease_ends": lease_ends })
        });
        document["hosts"] = hosts.collect();
    }
    document
}

fn part_document(part: &CommittedPart) -> Value {
    let mut document = json!(FaultDocument::new(part.place, part.fault));
    document["lease_ms"] = part.fault.lifetime.lease_ms().into();
    document["held"] = (part.fault.lifetime == Lifetime::Held).into();
    document["took_ms"] = (part.took.as_secs_f64() * 1e3).into();
    document["connections_ended"] = part.closed.ended.into();
    document["replaced"] = part.replaced.iter().map(|(name, _)| name.to_string()).collect();
    document
}

/// The document of `--dry-run`.
pub(super) fn plan_document(prepared: &Prepared) -> Value {
    let with_rules = |part: &PlannedPart| {
        let mut document = json!(FaultDocument::new(part.place, part.fault));
        document["rules"] = part.rules.to_string().into();
        document
    };
    let mut document = header(prepared.partition.as_ref());
    document["dry_run"] = prepared.parts().iter().map(with_rules).collect();
    document
}

fn header(partition: Option<&Partition>) -> Value {
    let Some(partition) = partition else { return json!({ "format": FORMAT }) };
    let cuts: Vec<_> = partition.cuts().into_iter().map(|(from, to)| json!({ "from": from, "to": to })).collect();
    json!({ "format": FORMAT, "nodes": partition.nodes(), "groups": partition.groups(), "cuts": cuts })
}

/// The rules of a fault for `nft -f`, under a heading.
pub(super) fn rules(name: impl Display, place: &str, rules: impl Display) -> String {
    format!("{}{rules}", comment(&format!("{name} {}", in_place(place))))
}

/// Turns text into nft comments.
pub(super) fn comment(text: &str) -> String {
    text.lines().flat_map(|line| ["# ", line, "\n"]).collect()
}
