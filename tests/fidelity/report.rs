//! What the last run found: as a table, as a document, and drawn.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::ExitCode;

use comfy_table::{CellAlignment, Table};
use serde_json::json;

use crate::bystanders::Bystander;
use crate::cell::{Cell, Check, Result};
use crate::failures::Failure;
use crate::level::Level;
use crate::places::{Family, Location, Vantage};
use crate::{draw, failures, row};

/// Where the picture goes, if anywhere.
const PICTURE: &str = "PLAYDEAD_FIDELITY_SVG";

/// The largest acceptable share of known differences, in per cent of the cells.
fn limit(level: Level) -> f64 {
    match level {
        Level::Full => 1.0,
        Level::Fallback => 2.0,
    }
}

/// What the probes of one vantage and family showed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Tally {
    pub(crate) equal: usize,
    /// Different, and named.
    pub(crate) named: usize,
    /// Different.
    pub(crate) wrong: usize,
    /// Never measured.
    pub(crate) missing: usize,
}

impl Tally {
    pub(crate) fn cells(self) -> usize {
        self.equal + self.named + self.wrong + self.missing
    }

    fn named_percent(self) -> f64 {
        let number = |count: usize| f64::from(u32::try_from(count).unwrap());
        number(self.named) * 100.0 / number(self.cells())
    }

    fn add(&mut self, result: Option<&Result>) {
        let count = match result {
            None => &mut self.missing,
            Some(result) if result.is_equal() => &mut self.equal,
            Some(result) if result.named.is_some() => &mut self.named,
            Some(_) => &mut self.wrong,
        };
        *count += 1;
    }

    /// How many are equal, of how many; what was never run has no number.
    pub(crate) fn text(self) -> String {
        match self {
            Self { equal: 0, named: 0, wrong: 0, missing: 0 } => String::new(),
            _ if self.missing == self.cells() => "?".to_owned(),
            _ => format!("{}/{}", self.equal, self.cells()),
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Column {
    /// All probes of the peer.
    Probes(Location, Vantage, Family),
    /// One bystander, at every location and vantage and in both families.
    Bystander(Bystander),
}

impl Column {
    fn of(cell: &Cell) -> Self {
        match cell.check {
            Check::Probe(_) => Self::Probes(cell.location, cell.vantage, cell.family),
            Check::Bystander(bystander) => Self::Bystander(bystander),
        }
    }

    fn heading(self) -> String {
        match self {
            Self::Probes(location, vantage, family) => [location.name(), vantage.name(), family.name()].join("\n"),
            Self::Bystander(bystander) => bystander.name().replace('-', "\n"),
        }
    }
}

pub(crate) fn columns(level: Level) -> Vec<Column> {
    let of = |location: Location| location.vantages().iter().map(move |vantage| (location, *vantage));
    let places = Location::ALL.into_iter().flat_map(of);
    let probes =
        places.flat_map(|(location, vantage)| Family::ALL.map(|family| Column::Probes(location, vantage, family)));
    let has_cells = |column: &Column| Cell::all(level).any(|cell| Column::of(&cell) == *column);
    probes.chain(Bystander::ALL.map(Column::Bystander)).filter(has_cells).collect()
}

/// One row per failure.
pub(crate) fn rows(level: Level) -> Vec<&'static Failure> {
    let mut rows: Vec<_> = failures::at(level).collect();
    // A failure that is also probed with etcd's client has two consecutive entries.
    rows.dedup_by_key(|failure| failure.name);
    rows
}

/// Everything that is known of the last run.
pub(crate) struct Found {
    results: BTreeMap<String, Result>,
    pub(crate) level: Level,
}

impl Found {
    fn read(directory: &Path, level: Level) -> Self {
        let mut results = BTreeMap::new();
        for file in std::fs::read_dir(directory).into_iter().flatten() {
            for line in std::fs::read_to_string(file.unwrap().path()).unwrap().lines() {
                let result: Result = serde_json::from_str(line).unwrap();
                results.insert(result.cell.clone(), result);
            }
        }
        Self { results, level }
    }

    /// Of one row and column.
    pub(crate) fn tally(&self, failure: &str, column: Column) -> Tally {
        self.count(|cell| cell.failure == failure && Column::of(cell) == column)
    }

    fn count(&self, wanted: impl Fn(&Cell) -> bool) -> Tally {
        let mut tally = Tally::default();
        for cell in Cell::all(self.level).filter(wanted) {
            tally.add(self.results.get(&cell.name()));
        }
        tally
    }

    fn repeats(&self) -> u32 {
        self.results.values().map(|result| result.repeats).sum()
    }

    /// One line that says whether the promise is kept.
    pub(crate) fn summary(&self) -> String {
        let tally = self.all();
        let (Tally { equal, named, wrong, missing }, cells, percent) = (tally, tally.cells(), tally.named_percent());
        format!(
            "{cells} comparisons: {equal} identical, {named} known differences ({percent:.1}%), \
             {wrong} unexpected differences, {missing} not run. Repeated measurements: {}.",
            self.repeats()
        )
    }

    fn all(&self) -> Tally {
        self.count(|_| true)
    }

    fn is_kept(&self) -> bool {
        let tally = self.all();
        tally.wrong == 0 && tally.missing == 0 && tally.named_percent() <= limit(self.level)
    }

    fn table(&self) -> String {
        let (mut table, columns) = (Table::new(), columns(self.level));
        table.load_style(comfy_table::presets::UTF8_FULL_CONDENSED);
        table.set_header(std::iter::once("failure".to_owned()).chain(columns.iter().copied().map(Column::heading)));
        for &Failure { name, .. } in rows(self.level) {
            let cells = columns.iter().map(|column| self.tally(name, *column).text());
            table.add_row(std::iter::once(name.to_owned()).chain(cells));
        }
        for column in table.column_iter_mut().skip(1) {
            column.set_cell_alignment(CellAlignment::Right);
        }
        let mut lines = vec![table.to_string(), "identical probes / all probes; ?: not run".to_owned()];
        lines.extend(self.results.values().filter_map(Result::wrong));
        lines.push(self.summary());
        lines.join("\n")
    }

    fn document(&self) -> String {
        let Tally { equal, named, wrong, missing } = self.all();
        let never_run: Vec<_> =
            Cell::all(self.level).map(|cell| cell.name()).filter(|name| !self.results.contains_key(name)).collect();
        let cells: Vec<_> = self.results.values().collect();
        let document = json!({
            "version": 1, "kept": self.is_kept(), "equal": equal, "named": named, "different": wrong,
            "missing": missing, "repeats": self.repeats(), "never_run": never_run, "cells": cells,
        });
        serde_json::to_string_pretty(&document).unwrap()
    }
}

/// Prints what the last run found, if that is what is wanted, and draws it.
pub(crate) fn print(scope: &str, level: Level) -> Option<ExitCode> {
    if !matches!(scope, "table" | "json") {
        return None;
    }
    let directory = std::env::var_os(row::DIRECTORY).expect("the directory of the results is named");
    let found = Found::read(Path::new(&directory), level);
    println!("{}", if scope == "json" { found.document() } else { found.table() });
    if let Some(picture) = std::env::var_os(PICTURE) {
        svg::save(picture, &draw::picture(&found)).unwrap();
    }
    Some(if found.is_kept() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
