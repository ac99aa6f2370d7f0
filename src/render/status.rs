//! Renders the report of `status`.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::time::Duration;

use super::{Rendered, document};
use crate::fault::{in_place, joined, list_peer_names, list_peers, time, verb};
use crate::inject::{Hits, Peer, describe_contacts, heal_caveat};
use crate::ops::{FaultStatus, StatusReport};

const COLUMNS: usize = 80;
/// The column at which the values of a fault start.
const INDENT: usize = 10;

pub(crate) fn render(report: &StatusReport) -> Rendered {
    Rendered::new(text(&report.faults), document(report))
}

fn text(faults: &[FaultStatus]) -> String {
    if faults.is_empty() {
        return "nothing is active\n".into();
    }
    let (shares, others): (Vec<_>, Vec<_>) = faults.iter().partition(|fault| blocks_inbound(fault));
    let mut blocks: Vec<_> = others.into_iter().map(|fault| block(&[fault])).collect();
    // All shares of a partition have the same name.
    let mut partitions = BTreeMap::<_, Vec<_>>::new();
    for share in shares {
        partitions.entry(&share.fault.name).or_default().push(share);
    }
    blocks.extend(partitions.values().map(|shares| block(shares)));
    let stale_line = |status: &FaultStatus| {
        let name = &status.fault.name;
        let reason = status.stale.as_ref()?;
        let caveat = heal_caveat(status.held);
        Some(format!("{name} is stale: {reason}; heal it{caveat} and inject it again\n"))
    };
    let stale: BTreeSet<_> = faults.iter().filter_map(stale_line).collect();
    let warnings: String = stale.into_iter().chain(faults.iter().map(notes)).collect();
    if !warnings.is_empty() {
        blocks.push(warnings);
    }
    blocks.join("\n")
}

/// Inbound blocks with the same name form a partition, even if a tool such as Ansible injected them one by one.
fn blocks_inbound(FaultStatus { fault, .. }: &FaultStatus) -> bool {
    fault.kind == verb::DEAD_HOST && fault.direction == "from" && ["all", "ip"].contains(&fault.proto.as_str())
}

/// Renders a fault's warnings, which appear below all faults.
fn notes(status: &FaultStatus) -> String {
    let damage = status.damage.as_ref().map(|damage| format!("INCOMPLETE: {damage}; inject the fault again"));
    let name = &status.fault.name;
    let place = in_place(&status.shown_place());
    let unrecognized = status.unrecognized.as_ref().map(|comment| {
        let origin = status.version.as_ref().map_or_default(|version| format!(" from playdead {version}"));
        format!("unrecognized fault {comment:?}{origin}; `playdead heal {name}` removes it{}", heal_caveat(status.held))
    });
    let line = |note| format!("{name} {place}: {note}\n");
    let contacts = status.contacted.as_ref().filter(|_| status.hits.packets().total() == 0);
    let no_hits = contacts.map(|contacts| format!("no hits so far; {}", describe_contacts(contacts)));
    damage.into_iter().chain(unrecognized).chain(no_hits).chain(status.late_note()).map(line).collect()
}

/// Renders a single fault, or all shares of a partition. The name has its own line, so that it can be copied.
fn block(all: &[&FaultStatus]) -> String {
    let first = all[0];
    let fault = &all[0].fault;
    let mut kind = fault.kind.clone();
    if first.partition.is_some() || all.len() > 1 {
        kind = "partition".into();
    } else if first.unrecognized.is_some() {
        kind.push_str(" (UNRECOGNIZED)");
    } else {
        kind.extend(fault.detail.iter().map(|detail| format!(" {}", detail.replace(':', " "))));
        if fault.direction != "both" {
            let _ = write!(kind, ", only {} the peer", fault.direction);
        }
        if fault.proto != "all" {
            let _ = write!(kind, ", only {}", fault.proto);
        }
        if fault.connections != "all" {
            let _ = write!(kind, ", only {} connections", fault.connections);
        }
        kind.extend(fault.scope.iter().map(|scope| format!(", scope {scope}")));
    }
    if all.iter().any(|one| one.stale.is_some()) {
        kind.push_str(" (STALE)");
    }
    let peers: BTreeSet<_> = all.iter().flat_map(|one| &one.fault.peers).map(Peer::target).collect();
    let list = if first.partition.is_some() { list_peer_names } else { list_peers };
    let mut peers = list(&Vec::from_iter(peers));
    if !fault.with.is_empty() {
        let with = joined(&fault.with, ", ");
        let _ = write!(peers, " with {with}");
    }
    if !fault.except.is_empty() {
        let except: Vec<_> = fault.except.iter().map(Peer::target).collect();
        let _ = write!(peers, " except {}", list_peers(&except));
    }
    let sum = |hits: fn(&FaultStatus) -> Hits| {
        let sum = |field: fn(Hits) -> u64| all.iter().map(|one| field(hits(one))).sum::<u64>();
        format!("{} packets ({} bytes)", sum(|hits| hits.packets), sum(|hits| hits.bytes))
    };
    let fields = [
        ("kind", kind),
        ("peers", peers),
        ("target", joined(all.iter().map(|one| one.shown_place()), ", ")),
        ("since", fault.since.clone()),
        ("ends", ends(first)),
        ("matched", format!("{} to the peer, {} from it", sum(|one| one.hits.to), sum(|one| one.hits.from))),
    ];
    format!("{}\n{}", fault.name, fields.map(|(label, value)| field(label, &value)).concat())
}

/// Wraps the value between words. A word that is too long for a line stays whole.
fn field(label: &str, value: &str) -> String {
    let mut lines = vec![format!("  {label:width$}", width = INDENT - 3)];
    for word in value.split(' ') {
        let used = lines.last().map_or(0, |line| line.chars().count());
        match lines.last_mut() {
            Some(line) if used < INDENT || used + 1 + word.chars().count() <= COLUMNS => line.extend([" ", word]),
            _ => lines.push(" ".repeat(INDENT) + word),
        }
    }
    lines.iter().flat_map(|line| [line.trim_end(), "\n"]).collect()
}

fn ends(fault: &FaultStatus) -> String {
    // A fault that flaps keeps its tables while its peer is healthy.
    let inactive_suffix = if fault.active { "" } else { " (currently inactive)" };
    match (fault.held, fault.holder_pid, fault.left_ms) {
        (true, Some(pid), _) => format!("when process {pid} exits{inactive_suffix}"),
        (true, None, _) => format!("when its process exits (PID unknown){inactive_suffix}"),
        (false, _, Some(0)) => "expired".into(),
        (false, _, Some(left)) => format!("in {}", time::text(Duration::from_millis(left))),
        (false, _, None) if fault.unrecognized.is_some() => "unknown".into(),
        (false, _, None) => "when healed".into(),
    }
}
