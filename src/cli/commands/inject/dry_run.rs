//! `--dry-run`. Its text must stay valid input for `nft -f`, so everything but the rules is a comment or a note.

use anyhow::{Result, ensure};
use serde_json::Value;

use crate::cli::args::CommitArgs;
use crate::cli::out;
use crate::error::Exit;
use crate::fault::{Kind, Lifetime, ProgramScope};
use crate::ops::{self, Injection, Planned, Prepared};
use crate::render::{fault, flap};

pub(super) fn run(mut prepared: Prepared, injection: &Injection, args: &CommitArgs, json: bool) -> Result<Exit> {
    if args.at.is_some() {
        ensure!(!prepared.is_remote(), ops::no_start_time());
        prepared.validate()?;
    }

    let planned = prepared.describe()?;
    out::notes(&planned.notes);
    if let Some(note) = loading_note(&planned, injection, args) {
        out::note(note);
    }

    if json {
        out::print_json(&document(&planned))?;
    } else {
        out::print(&text(&planned))?;
    }
    Ok(Exit::Success)
}

/// Why `nft -f` would not reproduce the fault.
fn loading_note(planned: &Planned, injection: &Injection, args: &CommitArgs) -> Option<&'static str> {
    if matches!(injection.scope(), Some(ProgramScope::Command(_) | ProgramScope::Pid(_))) {
        Some("these rules need a cgroup that playdead creates at injection, so do not load them with `nft -f`")
    } else if kind(planned).is_some_and(Kind::needs_holder) {
        Some("these rules need a running playdead to forward the packets, so do not load them with `nft -f`")
    } else if args.lifetime() == Lifetime::Held {
        Some("tables with `flags owner` are removed when nft exits; omit --hold and COMMAND to use `nft -f`")
    } else {
        None
    }
}

fn kind(planned: &Planned) -> Option<Kind> {
    planned.parts.first().map(|part| part.fault.kind)
}

fn document(planned: &Planned) -> Value {
    let mut document = fault::plan_document(planned);
    if let Some(schedule) = &planned.flap {
        document["edges"] = flap::edges(schedule);
    }
    document
}

fn text(planned: &Planned) -> String {
    let mut heading = planned.partition.as_ref().map_or_default(fault::partition_text);
    if let Some(options) = kind(planned).and_then(fault::link_options) {
        heading += &options;
        heading.push('\n');
    }
    let faults: Vec<_> = planned.parts.iter().map(|part| &part.fault).collect();
    heading += &fault::round_trip(&faults);
    if let Some(schedule) = &planned.flap {
        heading += &flap::edges_text(schedule);
    }

    let mut text = fault::comment(&heading);
    for part in &planned.parts {
        text += &fault::rules(&part.fault.name, &part.place, &part.rules);
    }
    text
}
