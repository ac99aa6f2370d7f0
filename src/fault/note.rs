//! What playdead reports about a fault besides its verdict. The kind is chosen where the note is made, and reaches
//! the fault's handle together with the text. No kind changes the verdict, but gaps are repeated beside it.

use std::collections::BTreeSet;

use derive_more::Display;
use serde::{Deserialize, Serialize};

/// One line for the user. JSON reports contain only its text: see [`Note::texts`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Display)]
#[display("{text}")]
pub(crate) struct Note {
    pub(crate) kind: NoteKind,
    pub(crate) text: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum NoteKind {
    /// The fault misses traffic, or a client can tell it from the real failure. A test may pass for that reason.
    Gap,
    /// A gap that the user can do nothing about, or that is the same on every run. Beside a verdict, the command line shows
    /// it like a tip.
    Difference,
    /// The fault affects traffic that the user did not name. A test may fail for that reason.
    Bystander,
    /// Explains a possible failure of the test. Beside a verdict, the command line shows it like a tip.
    Caveat,
    /// The fault does what was asked, and there is something useful to know.
    Advice,
    /// Like advice, but the same on every run. The command line shows it only after a failure, or with `-v`.
    Tip,
}

impl Note {
    pub(crate) fn gap(text: impl Into<String>) -> Self {
        Self { kind: NoteKind::Gap, text: text.into() }
    }

    pub(crate) fn difference(text: impl Into<String>) -> Self {
        Self { kind: NoteKind::Difference, text: text.into() }
    }

    pub(crate) fn bystander(text: impl Into<String>) -> Self {
        Self { kind: NoteKind::Bystander, text: text.into() }
    }

    pub(crate) fn caveat(text: impl Into<String>) -> Self {
        Self { kind: NoteKind::Caveat, text: text.into() }
    }

    pub(crate) fn advice(text: impl Into<String>) -> Self {
        Self { kind: NoteKind::Advice, text: text.into() }
    }

    pub(crate) fn tip(text: impl Into<String>) -> Self {
        Self { kind: NoteKind::Tip, text: text.into() }
    }

    pub(crate) fn is_gap(&self) -> bool {
        matches!(self.kind, NoteKind::Gap | NoteKind::Difference)
    }

    /// The texts of the gaps among the notes.
    pub(crate) fn gaps(notes: &[Self]) -> BTreeSet<String> {
        notes.iter().filter(|note| note.is_gap()).map(|note| note.text.clone()).collect()
    }

    /// The form in which notes leave playdead.
    pub(crate) fn texts(notes: &[Self]) -> Vec<String> {
        notes.iter().map(|note| note.text.clone()).collect()
    }
}
