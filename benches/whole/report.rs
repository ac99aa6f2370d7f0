//! Formats the results as text and as Markdown.

use std::fmt::Write;

use comfy_table::{CellAlignment, Table, presets};

use crate::contest::{Contest, Spread};

/// One comparison.
pub(crate) struct Row {
    /// What was done.
    pub(crate) what: String,
    /// playdead's figure.
    pub(crate) ours: Spread,
    /// By what others do the same, and theirs.
    pub(crate) beside: Option<(String, Spread, Spread)>,
    pub(crate) unit: &'static str,
    /// The ratio that is aimed at, or without another the figure.
    pub(crate) goal: Option<f64>,
}

impl Row {
    /// A contestant's figure beside that of another, called `beside`.
    pub(crate) fn of(contest: &Contest, what: &str, figure: usize, who: usize, beside: (&str, usize)) -> Self {
        let (name, other) = beside;
        let theirs = contest.spread(other, figure);
        let ratio = contest.ratio(who, other, figure);
        let ours = contest.spread(who, figure);
        Self { what: what.into(), ours, beside: Some((name.into(), theirs, ratio)), unit: "ms", goal: None }
    }

    /// A figure beside which there is nothing.
    pub(crate) fn alone(what: &str, ours: Spread, unit: &'static str) -> Self {
        Self { what: what.into(), ours, beside: None, unit, goal: None }
    }

    pub(crate) fn unit(self, unit: &'static str) -> Self {
        Self { unit, ..self }
    }

    pub(crate) fn goal(self, goal: f64) -> Self {
        Self { goal: Some(goal), ..self }
    }

    fn cells(&self) -> [String; 6] {
        let unit = self.unit;
        let (name, theirs, ratio) = match &self.beside {
            None => (String::new(), String::new(), String::new()),
            Some((name, theirs, ratio)) => (
                name.clone(),
                format!("{} {unit}", number(theirs.median)),
                format!("{:.2} ({:.2} to {:.2})", ratio.median, ratio.low, ratio.high),
            ),
        };
        let goal = match (self.goal, &self.beside) {
            (None, _) => String::new(),
            (Some(goal), Some(_)) => format!("{goal}"),
            (Some(goal), None) => format!("{goal} {unit}"),
        };
        let ours = format!("{} {unit}", number(self.ours.median));
        [self.what.clone(), ours, name, theirs, ratio, goal]
    }
}

const HEAD: [&str; 6] = ["TASK", "PLAYDEAD", "BASELINE", "BASELINE RESULT", "RATIO (QUARTILES)", "GOAL"];

/// Three digits.
pub(crate) fn number(value: f64) -> String {
    match value {
        value if value >= 100.0 => format!("{value:.0}"),
        value if value >= 10.0 => format!("{value:.1}"),
        value => format!("{value:.2}"),
    }
}

pub(crate) fn text(rows: &[Row]) -> String {
    let mut table = Table::new();
    table.load_style(presets::NOTHING).set_header(HEAD);
    table.add_rows(rows.iter().map(Row::cells));
    for right in [1, 3, 4, 5] {
        if let Some(column) = table.column_mut(right) {
            column.set_cell_alignment(CellAlignment::Right);
        }
    }
    format!("{table}\n")
}

pub(crate) fn markdown(rows: &[Row]) -> String {
    let mut text = "| task | playdead | baseline | baseline result | ratio (quartiles) | goal |\n".to_owned();
    text.push_str("| --- | ---: | --- | ---: | ---: | ---: |\n");
    for row in rows {
        let _ = writeln!(text, "| {} |", row.cells().join(" | "));
    }
    text
}
