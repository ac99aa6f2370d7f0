//! Renders the report of `heal`.

use super::{Rendered, document};
use crate::error::Exit;
use crate::fault::in_place;
use crate::ops::{FaultLocation, HealReport};

pub(crate) fn render(report: &HealReport, is_of_all_faults: bool) -> Rendered {
    let line = |healed: &FaultLocation| format!("healed {} {}\n", healed.name, in_place(&healed.shown_place()));
    let has_nothing = report.healed.is_empty() && is_of_all_faults;
    let mut text = if has_nothing { "nothing to heal\n".to_owned() } else { report.healed.iter().map(line).collect() };
    text.extend(report.problems.iter().map(|problem| format!("FAILED {problem}\n")));
    Rendered {
        text,
        document: document(report),
        notes: report.notes.clone(),
        code: if report.is_incomplete || !report.problems.is_empty() { Exit::Unmet } else { Exit::Success },
    }
}
