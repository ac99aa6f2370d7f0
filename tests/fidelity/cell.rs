//! The cells of the matrix: their names, and what became of each.

use serde::{Deserialize, Serialize};

use crate::bystanders::Bystander;
use crate::compare::Difference;
use crate::failures::{self, Failure};
use crate::level::Level;
use crate::places::{Family, Location, Vantage};
use crate::probes::Probe;

/// What a cell compares.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Check {
    Probe(Probe),
    Bystander(Bystander),
}

impl Check {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Probe(probe) => probe.name(),
            Self::Bystander(bystander) => bystander.name(),
        }
    }
}

/// Which comparison.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Cell {
    pub(crate) failure: &'static str,
    pub(crate) location: Location,
    pub(crate) vantage: Vantage,
    pub(crate) family: Family,
    pub(crate) check: Check,
}

impl Cell {
    pub(crate) fn name(&self) -> String {
        let Self { failure, location, vantage, family, check } = self;
        [failure, location.name(), vantage.name(), family.name(), check.name()].join("/")
    }

    /// Every cell at this level.
    pub(crate) fn all(level: Level) -> impl Iterator<Item = Self> {
        failures::at(level)
            .flat_map(|failure| failure.locations.iter().flat_map(move |location| Self::of(failure, *location)))
    }

    /// Those of one row.
    pub(crate) fn of(failure: &'static Failure, location: Location) -> impl Iterator<Item = Self> {
        let cells = move |vantage: Vantage| {
            Family::ALL.into_iter().flat_map(move |family| {
                failure.checks().map(move |check| Self { failure: failure.name, location, vantage, family, check })
            })
        };
        failure.vantages_at(location).flat_map(cells)
    }
}

/// A line of the results.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Result {
    /// The name of the cell.
    pub(crate) cell: String,
    /// The name under which `docs/evidence/fidelity.md` lists its difference.
    pub(crate) named: Option<String>,
    /// How often it was measured again because only what is perhaps chance differed.
    pub(crate) repeats: u32,
    #[serde(flatten)]
    pub(crate) difference: Difference,
}

impl Result {
    /// Nothing differs.
    pub(crate) fn is_equal(&self) -> bool {
        self.difference.is_none()
    }

    /// What is wrong with it, if anything is.
    pub(crate) fn wrong(&self) -> Option<String> {
        match &self.named {
            None if !self.is_equal() => {
                Some(format!("{} differs:\n    {}", self.cell, self.difference.told.join("\n    ")))
            }
            Some(name) if self.is_equal() => {
                Some(format!("{} no longer differs: take it out of {name:?} in docs/evidence/fidelity.md", self.cell))
            }
            _ => None,
        }
    }
}
