//! Prints the dry run of a scenario, storm or drill. All three have the same JSON format.

use std::fmt::Write;
use std::time::Duration;

use anyhow::Result;
use serde_json::{Value, json};

use crate::cli::out;
use crate::error::Exit;
use crate::fault::time::seconds;
use crate::mask::mask;
use crate::ops::PlannedPart;
use crate::recorded_run::{DryRun, DryRunStep, Writes};
use crate::render;

/// Identifies the run.
pub(in crate::cli::commands) struct Heading<'a> {
    /// The first line of the text. The JSON document has the other fields instead.
    pub(in crate::cli::commands) title: &'a str,
    pub(in crate::cli::commands) name: &'a str,
    pub(in crate::cli::commands) seed: u64,
    pub(in crate::cli::commands) nodes: &'a [String],
}

pub(in crate::cli::commands) fn print(heading: &Heading, listing: &DryRun, json: bool) -> Result<Exit> {
    out::print(&if json { render::json(&document(heading, listing)) } else { text(heading, listing) })?;
    Ok(Exit::Success)
}

/// The steps with their times and rules.
fn text(heading: &Heading, listing: &DryRun) -> String {
    let mut page = render::fault::comment(heading.title);
    for step in listing.steps() {
        let since = if step.at.is_some() { "at" } else { "from" };
        let _ = writeln!(page, "{since:>4} {:>8}  {:<7} {}", seconds(step.earliest), step.id, mask(&step.text));
        match &step.writes {
            None => page.push_str("# the rules of this step are determined at run time\n"),
            Some(Writes { partition, parts }) => {
                page.extend(partition.iter().map(|partition| render::fault::comment(&partition.to_string())));
                page.extend(parts.iter().map(|part| render::fault::rules(&part.fault.name, &part.place, &part.rules)));
            }
        }
    }
    page
}

fn document(heading: &Heading, listing: &DryRun) -> Value {
    json!({
        "format": render::FORMAT,
        "scenario": heading.name,
        "seed": heading.seed,
        "nodes": heading.nodes,
        "plan": listing.steps().iter().map(step_document).collect::<Value>(),
    })
}

fn step_document(step: &DryRunStep) -> Value {
    json!({
        "step": step.id,
        "line": step.line,
        "at_ms": step.at.and_then(milliseconds),
        "earliest_ms": milliseconds(step.earliest),
        "text": mask(&step.text),
        "rules": step.writes.as_ref().map(|writes| writes.parts.iter().map(part_document).collect::<Value>()),
    })
}

fn part_document(part: &PlannedPart) -> Value {
    json!({ "place": part.place, "name": part.fault.name, "rules": part.rules })
}

fn milliseconds(time: Duration) -> Option<u64> {
    u64::try_from(time.as_millis()).ok()
}
