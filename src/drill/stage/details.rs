//! Lays out the details of the rounds below a drill's table.

use crate::record::{RoundReport, line, wrapped};

const COLUMNS: usize = 100;
const INDENT: &str = "  ";

/// One section for each round with details. Rounds with the same details share it.
pub(crate) fn sections(rounds: &[&RoundReport], details: impl Fn(&RoundReport) -> String) -> Vec<String> {
    let mut sections: Vec<(Vec<&str>, String)> = Vec::new();
    for (kind, text) in rounds.iter().map(|round| (round.kind, details(round))).filter(|(_, text)| !text.is_empty()) {
        match sections.iter_mut().find(|(_, other)| *other == text) {
            Some((kinds, _)) => kinds.push(kind),
            None => sections.push((vec![kind], text)),
        }
    }
    sections.into_iter().map(|(kinds, text)| format!("{}:\n{text}", kinds.join(", "))).collect()
}

pub(crate) fn indented(details: Vec<String>) -> String {
    let mut text = String::new();
    for detail in details {
        let lines = wrapped(&line(&detail), COLUMNS - 2 * INDENT.len());
        text.extend([INDENT, &lines.join(&format!("\n{INDENT}{INDENT}")), "\n"]);
    }
    text
}
