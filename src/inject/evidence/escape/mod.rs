//! Detects traffic that escapes a fault whose own rules are intact, e.g. because a peer has restarted.
//!
//! Each row of [`DETECTORS`] states whether it serves `status`, the verdict or both. They pass different [`FaultView`]s:
//! the holder has the plan, and `status` has what the kernel lists. A detector finds nothing if the view lacks what it
//! needs, so one that serves the verdict must not depend on the listing.

mod leaked;
mod missing;
mod moved;
mod remote;
mod restart;
mod view;

use anyhow::Error;

pub(in crate::inject) use self::restart::restarted_containers;
pub(in crate::inject) use self::view::LeakChecks;
pub(crate) use self::view::{FaultView, Listing, LocatedNode, Nodes, PartitionNamespace, RemoteView, ShareCount};
use super::verdict::{Cause, EarlyEnd};
use crate::fault::Note;

/// `status` reports the first detector that finds something.
const DETECTORS: &[Detector] = &[
    Detector { serves: Serves::StatusOnly, run: missing::shares },
    Detector { serves: Serves::StatusOnly, run: missing::companions },
    Detector { serves: Serves::VerdictOnly(Stage::Targets), run: restart::replaced_namespaces },
    Detector { serves: Serves::VerdictOnly(Stage::Watch), run: restart::running_replacements },
    Detector { serves: Serves::VerdictOnly(Stage::Targets), run: restart::lost_addresses },
    Detector { serves: Serves::Both(Stage::Targets), run: restart::restarted_processes },
    Detector { serves: Serves::Both(Stage::Rules), run: restart::left_scope },
    Detector { serves: Serves::VerdictOnly(Stage::Rules), run: restart::restarted_scope },
    Detector { serves: Serves::VerdictOnly(Stage::Watch), run: restart::restarted_scope },
    Detector { serves: Serves::StatusOnly, run: restart::exited_scope },
    Detector { serves: Serves::VerdictOnly(Stage::Rules), run: leaked::traffic },
    Detector { serves: Serves::VerdictOnly(Stage::Watch), run: leaked::traffic_if_due },
    Detector { serves: Serves::Both(Stage::Nodes), run: moved::nodes },
    Detector { serves: Serves::VerdictOnly(Stage::Nodes), run: restart::started_nodes },
    Detector { serves: Serves::VerdictOnly(Stage::Lookups), run: moved::host_names },
    Detector { serves: Serves::VerdictOnly(Stage::Lookups), run: moved::members },
    Detector { serves: Serves::VerdictOnly(Stage::Lookups), run: remote::changed_nodes },
];

struct Detector {
    serves: Serves,
    run: fn(&FaultView) -> Vec<Finding>,
}

/// Where the findings of a detector appear.
enum Serves {
    /// No holder runs the detector, so only `heal` fails on its findings.
    StatusOnly,
    VerdictOnly(Stage),
    Both(Stage),
}

impl Detector {
    fn runs_in(&self, stages: &[Stage]) -> bool {
        match &self.serves {
            Serves::StatusOnly => false,
            Serves::VerdictOnly(stage) | Serves::Both(stage) => stages.contains(stage),
        }
    }

    fn serves_status(&self) -> bool {
        matches!(self.serves, Serves::StatusOnly | Serves::Both(_))
    }
}

/// When a holder runs a detector. Each stage but `Watch` runs for every verdict.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::inject) enum Stage {
    /// Whenever the rules are read back, and last just before their removal. It delays the heal, so it must be fast.
    /// It runs on the host that has the rules, and its view has no nodes.
    Rules,
    /// Whenever the evidence is read, and last after the removal of the rules.
    Targets,
    /// Periodically while the fault is active, for evidence that may be gone at its end. A finding is final, so it must
    /// be certain.
    Watch,
    /// After each step of a scenario, and after the removal of the rules. It may query container engines.
    Nodes,
    /// Only once the counters are final, because it sends traffic that may match the rules or time out.
    Lookups,
}

#[derive(Debug, PartialEq, Eq)]
enum Finding {
    Escape(EarlyEnd),
    /// A change through which no traffic escapes. It does not affect the verdict.
    Harmless(String),
}

impl Finding {
    fn escape(cause: Cause, text: impl Into<String>) -> Self {
        Self::Escape(cause.with(text))
    }

    /// A lookup that was inconclusive does not show that nothing has escaped.
    fn unverified(question: &str, error: &Error) -> Self {
        Self::escape(Cause::Unverified, format!("cannot check whether {question}: {}", error.root_cause()))
    }
}

/// What the detectors have found for a verdict.
#[derive(Debug, Default)]
pub(in crate::inject) struct Findings {
    pub(in crate::inject) early_ends: Vec<EarlyEnd>,
    pub(in crate::inject) notes: Vec<Note>,
}

impl FaultView<'_> {
    /// Runs the detectors of these stages.
    pub(in crate::inject) fn detect(&self, stages: &[Stage]) -> Findings {
        let mut findings = Findings::default();
        for detector in DETECTORS.iter().filter(|detector| detector.runs_in(stages)) {
            for finding in (detector.run)(self) {
                match finding {
                    Finding::Escape(end) => findings.early_ends.push(end),
                    Finding::Harmless(note) => findings.notes.push(Note::advice(note)),
                }
            }
        }
        findings
    }

    /// The escapes among what `status` would report.
    pub(crate) fn listed_escapes(&self) -> Vec<EarlyEnd> {
        let mut escapes = Vec::new();
        for detector in DETECTORS.iter().filter(|detector| detector.serves_status()) {
            for finding in (detector.run)(self) {
                if let Finding::Escape(end) = finding {
                    escapes.push(end);
                }
            }
        }
        escapes
    }

    /// Why the fault must be injected again, for `status`.
    pub(crate) fn stale_reason(&self) -> Option<String> {
        let mut detectors = DETECTORS.iter().filter(|detector| detector.serves_status());
        match detectors.find_map(|detector| (detector.run)(self).pop())? {
            Finding::Escape(end) => Some(end.text),
            Finding::Harmless(note) => Some(note),
        }
    }
}

#[cfg(test)]
mod tests;
