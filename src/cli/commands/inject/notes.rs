//! Prints each note of a fault once, at the time when it matters.
//!
//! A sound run prints only what the user can act on. The other notes are withheld until the run has failed.

use std::cell::RefCell;

use crate::cli::{logging, out};
use crate::fault::{Note, NoteKind};
use crate::inject::{HealedFault, describe_gap};

pub(super) struct NotePrinter {
    /// Whether a COMMAND runs, so that the fault ends with a verdict.
    has_verdict: bool,
    /// The notes that were printed at the injection.
    printed: RefCell<Vec<String>>,
    /// The texts of the differences among the gaps.
    differences: RefCell<Vec<String>>,
    withheld: RefCell<Vec<String>>,
}

impl NotePrinter {
    pub(super) fn new(has_verdict: bool) -> Self {
        Self { has_verdict, printed: RefCell::default(), differences: RefCell::default(), withheld: RefCell::default() }
    }

    pub(super) fn seed(&self, seed: u32) {
        self.at_injection(vec![Note::caveat(format!("use --seed {seed} to repeat the same random choices"))]);
    }

    pub(super) fn at_injection(&self, notes: Vec<Note>) {
        for Note { kind, text } in notes {
            match kind {
                NoteKind::Tip => self.tip(text),
                NoteKind::Caveat if self.has_verdict => self.tip(text),
                // The final notes show the gaps beside the verdict.
                NoteKind::Gap if self.has_verdict => {}
                NoteKind::Difference if self.has_verdict => self.differences.borrow_mut().push(text),
                _ => {
                    out::note(&text);
                    self.printed.borrow_mut().push(text);
                }
            }
        }
    }

    pub(super) fn at_end(&self, healed: &HealedFault, name: &str) {
        let mut differences = self.differences.take();
        for note in &healed.notes {
            match note.kind {
                NoteKind::Difference if self.has_verdict => differences.push(note.text.clone()),
                _ if note.is_gap() => {}
                _ => out::note(&note.text),
            }
        }

        for gap in &healed.evidence.gaps {
            let is_printed = self.printed.borrow().contains(gap);
            let text = describe_gap(name, gap);
            if differences.contains(gap) {
                self.tip(text);
            } else if !is_printed {
                out::note(&text);
            }
        }
    }

    pub(super) fn after_failure(&self) {
        out::notes(&self.withheld.take());
    }

    fn tip(&self, text: String) {
        if logging::is_verbose() {
            out::note(&text);
        } else {
            self.withheld.borrow_mut().push(text);
        }
    }
}
