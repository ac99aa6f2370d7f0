//! Prints each note of a fault once, at the time when it matters.

use std::cell::RefCell;

use crate::cli::{logging, out};
use crate::fault::{Note, NoteKind};

pub(super) struct NotePrinter {
    /// Whether a COMMAND runs, so that the fault ends with a verdict.
    has_verdict: bool,
    printed_gaps: RefCell<Vec<String>>,
    withheld_tips: RefCell<Vec<String>>,
}

impl NotePrinter {
    pub(super) fn new(has_verdict: bool) -> Self {
        Self { has_verdict, printed_gaps: RefCell::default(), withheld_tips: RefCell::default() }
    }

    /// Without a verdict, playdead cannot know whether the user will want to repeat the run.
    pub(super) fn seed(&self, seed: u32) {
        let text = format!("use --seed {seed} to repeat the same random choices");
        if self.has_verdict { self.tip(text) } else { out::note(&text) }
    }

    pub(super) fn at_injection(&self, notes: Vec<Note>) {
        for Note { kind, text } in notes {
            match kind {
                NoteKind::Tip => self.tip(text),
                // The final notes show it beside the verdict.
                NoteKind::Gap if self.has_verdict => {}
                NoteKind::Gap => {
                    out::note(&text);
                    self.printed_gaps.borrow_mut().push(text);
                }
                NoteKind::Bystander | NoteKind::Advice | NoteKind::Unknown => out::note(&text),
            }
        }
    }

    /// The final notes end with the text of each gap.
    pub(super) fn at_end(&self, mut final_notes: Vec<String>) {
        let printed_gaps = self.printed_gaps.borrow();
        final_notes.retain(|note| !printed_gaps.iter().any(|gap| note.ends_with(gap)));
        out::notes(&final_notes);
    }

    pub(super) fn after_failure(&self) {
        out::notes(&self.withheld_tips.take());
    }

    fn tip(&self, text: String) {
        if logging::is_verbose() {
            out::note(&text);
        } else {
            self.withheld_tips.borrow_mut().push(text);
        }
    }
}
