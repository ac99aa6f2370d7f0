//! Renders probes, and the verdicts on active faults.

mod text;

use std::collections::BTreeSet;

use serde_json::json;

use super::{FORMAT, Rendered};
use crate::error::Exit;
use crate::fault::{Name, in_place, joined};
use crate::ops::{self, FaultVerdict, ProbeRequest, VerifyReport};
use crate::probe::Report;

pub(crate) fn render(request: &ProbeRequest, report: &Report) -> Rendered {
    let text = if request.brief { text::brief(&report.observations) } else { text::render(report) };
    // If the command failed, there was no failure to judge.
    let code = match &report.command {
        Some(ran) if ran.exit_code != 0 => Exit::PassedOn(ran.exit_code),
        _ if report.is_mismatch() => Exit::Unmet,
        _ if report.inconclusive().is_some() => Exit::Failure,
        _ => Exit::Success,
    };
    Rendered { code, ..Rendered::new(text, json!(report)) }
}

pub(crate) fn render_verdicts(VerifyReport { faults, notes, .. }: &VerifyReport) -> Rendered {
    let mut notes = notes.clone();
    let unverified = unverified_names(faults);
    for name in &unverified {
        notes.push(format!(
            "cannot verify {name}; choose other faults with --fault, or judge it by its hits with `playdead heal \
             {name}`"
        ));
    }
    let code = if faults.iter().any(|verdict| verdict.as_expected() == Some(false)) {
        Exit::Unmet
    } else if faults.iter().any(|verdict| !verdict.not_judged.is_empty()) {
        Exit::Failure
    } else if unverified.is_empty() {
        Exit::Success
    } else {
        Exit::Unmet
    };
    let document = |verdict: &FaultVerdict| {
        let mut document = json!(verdict);
        document["as_expected"] = verdict.as_expected().into();
        for (index, look) in verdict.looks.iter().enumerate() {
            document["looks"][index]["text"] = text::render(&look.report).into();
        }
        document
    };
    let document = json!({ "format": FORMAT, "faults": faults.iter().map(document).collect::<Vec<_>>() });
    Rendered { notes, code, ..Rendered::new(joined(faults.iter().map(verdict_text), "\n"), document) }
}

/// A companion only supports another fault, which is verified in its place if it is among these.
fn unverified_names(faults: &[FaultVerdict]) -> BTreeSet<Name> {
    let has_verified_fault = faults.iter().any(|verdict| verdict.as_expected() == Some(true));
    let unverified = faults.iter().filter(|verdict| verdict.as_expected().is_none());
    let names = unverified.filter_map(|verdict| verdict.status.fault.name.parse::<Name>().ok());
    names.filter(|name| !(name.is_companion() && has_verified_fault)).collect()
}

fn verdict_text(verdict: &FaultVerdict) -> String {
    let FaultVerdict { status, looks, differs, not_judged, notes, .. } = verdict;
    let title = format!("{} ({}) {}", status.fault.name, status.fault.kind, in_place(&status.fault.place));
    let mut lines: Vec<_> = looks
        .iter()
        .map(|look| format!("{title}, probed by a client {}:\n{}", in_place(&look.from), text::render(&look.report)))
        .collect();
    lines.push(match verdict.hits_of_look {
        Some(hits) => format!("matched during the probe: {}\n", hits.packets()),
        None => format!("{title} was not probed; matched so far: {}\n", status.hits.packets()),
    });
    for (label, texts) in [("NOT as expected", differs), ("inconclusive", not_judged), ("note", notes)] {
        lines.extend(texts.iter().map(|text| format!("{label}: {}\n", ops::readable_reason(text))));
    }
    lines.concat()
}
