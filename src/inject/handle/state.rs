//! The life of a fault in its holder, and which evidence counts in each state. Pure.
//!
//! ```text
//! Active --Removed--> Removed --Checked--> Healed
//!   |                                        ^
//!   +-----RanOut----> RanOut ----Removed-----+
//! ```
//!
//! What happens to the rules or the peers after the planned end does not count, so a fault that has run out skips the
//! final checks. An event that a state does not expect changes nothing.

use anyhow::{Error, Result};
use serde::{Deserialize, Serialize};

use crate::error::{ErrorReport, all_of};
use crate::fault::Note;
use crate::inject::evidence::escape::Findings;
use crate::inject::evidence::verdict::{Cause, EarlyEnd, FaultEvidence};
use crate::inject::flap::FlapReport;

/// The result of healing a fault.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct HealedFault {
    pub(crate) evidence: FaultEvidence,
    pub(crate) notes: Vec<Note>,
    pub(crate) flap: Option<FlapReport>,
    /// Why the fault may still be active.
    pub(crate) errors: Vec<ErrorReport>,
}

impl HealedFault {
    /// The notes to show beside the verdict. The known gaps come last, and include those of the injection.
    pub(crate) fn final_notes(&self, name: &str) -> Vec<String> {
        let others = self.notes.iter().filter(|note| !note.is_gap()).map(Note::to_string);
        others.chain(self.evidence.describe_gaps(name)).collect()
    }

    /// For a removal that has failed before it produced any evidence.
    pub(crate) fn failed(error: &Error) -> Self {
        Self { errors: vec![ErrorReport::from(error)], ..Self::default() }
    }

    /// Fails if the fault could not be healed.
    pub(crate) fn check(&self) -> Result<()> {
        all_of(self.errors.iter().cloned().map(Error::from).collect())
    }
}

/// `recorded` is what the backend does not know or may forget: early ends, and the counts of replaced parts.
pub(super) enum State {
    Active {
        recorded: FaultEvidence,
    },
    /// The lease or flap has reached its planned end. Any process may delete the tables now.
    RanOut {
        recorded: FaultEvidence,
        /// All evidence at that time. `None` if remote nodes keep their own.
        last_reading: Option<FaultEvidence>,
    },
    /// The rules are gone, and the slow checks are still to do.
    Removed(HealedFault),
    Healed(HealedFault),
}

#[expect(clippy::large_enum_variant, reason = "an event is applied at once and never stored")]
pub(super) enum Event {
    Recorded(FaultEvidence),
    RanOut {
        reading: Option<FaultEvidence>,
    },
    /// `reason` is set if the holder has not chosen the time.
    Removed {
        removal: HealedFault,
        reason: Option<EarlyEnd>,
    },
    Checked(Findings),
}

impl Default for State {
    fn default() -> Self {
        Self::Active { recorded: FaultEvidence::default() }
    }
}

impl State {
    pub(super) fn apply(&mut self, event: Event) {
        *self = std::mem::take(self).after(event);
    }

    fn after(self, event: Event) -> Self {
        match (self, event) {
            (Self::Active { mut recorded }, Event::Recorded(evidence)) => {
                recorded.add(evidence);
                Self::Active { recorded }
            }
            (Self::Active { recorded }, Event::RanOut { mut reading }) => {
                if let Some(reading) = &mut reading {
                    reading.add(recorded.clone());
                }
                Self::RanOut { recorded, last_reading: reading }
            }
            (Self::Active { recorded }, Event::Removed { mut removal, reason }) => {
                removal.evidence.add(recorded);
                removal.evidence.early_ends.extend(reason);
                Self::Removed(removal)
            }
            (Self::RanOut { mut recorded, last_reading }, Event::Recorded(mut evidence)) => {
                evidence.early_ends.clear();
                recorded.add(evidence);
                Self::RanOut { recorded, last_reading }
            }
            (Self::RanOut { recorded, last_reading }, Event::Removed { mut removal, reason }) => {
                removal.evidence.add(recorded);
                if let Some(last_reading) = last_reading {
                    prefer_last_reading(&mut removal.evidence, last_reading);
                }
                removal.evidence.early_ends.extend(reason);
                Self::Healed(removal)
            }
            (Self::Removed(mut healed), Event::Checked(findings)) => {
                healed.evidence.early_ends.extend(findings.early_ends);
                healed.notes.extend(findings.notes);
                Self::Healed(healed)
            }
            (state, _) => state,
        }
    }

    pub(super) fn is_active(&self) -> bool {
        matches!(self, Self::Active { .. })
    }

    /// `None` until the rules are removed.
    pub(super) fn removal(&self) -> Option<&HealedFault> {
        match self {
            Self::Active { .. } | Self::RanOut { .. } => None,
            Self::Removed(healed) | Self::Healed(healed) => Some(healed),
        }
    }
}

/// The kernel may have counted a few more packets since the planned end, and the tables may have been deleted.
fn prefer_last_reading(evidence: &mut FaultEvidence, last_reading: FaultEvidence) {
    let counts = [last_reading.packets, evidence.packets].into_iter().flatten();
    evidence.packets = counts.max_by_key(|packets| packets.total());
    evidence.contacted = last_reading.contacted;
    let FaultEvidence { hit_by, only_dropped_close, .. } = last_reading;
    evidence.add(FaultEvidence { hit_by, only_dropped_close, ..FaultEvidence::default() });

    // A reading that has failed could not report a lapse, so only the removal knows of it.
    let is_unverified = last_reading.early_ends.iter().any(|end| end.cause == Cause::Unverified);
    evidence.early_ends.retain(|end| is_unverified && end.cause == Cause::Lapsed);
    evidence.early_ends.extend(last_reading.early_ends);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::inject::evidence::verdict::Cause::{
        Damaged, Interrupted, Lapsed, Moved, Removed, Restarted, Unverified,
    };
    use crate::inject::read::counters::Packets;

    fn evidence(packets: Option<u64>, causes: &[Cause]) -> FaultEvidence {
        let early_ends = causes.iter().map(|cause| cause.with("")).collect();
        FaultEvidence { packets: packets.map(|to| Packets { to, from: 0 }), early_ends, ..FaultEvidence::default() }
    }

    fn recorded(packets: Option<u64>, causes: &[Cause]) -> Event {
        Event::Recorded(evidence(packets, causes))
    }

    fn ran_out(packets: u64, causes: &[Cause]) -> Event {
        Event::RanOut { reading: Some(evidence(Some(packets), causes)) }
    }

    fn removed(packets: Option<u64>, causes: &[Cause]) -> Event {
        let removal = HealedFault { evidence: evidence(packets, causes), ..HealedFault::default() };
        Event::Removed { removal, reason: None }
    }

    fn interrupted() -> Event {
        Event::Removed { removal: HealedFault::default(), reason: Some(EarlyEnd::interrupted()) }
    }

    fn checked(causes: &[Cause]) -> Event {
        Event::Checked(Findings { early_ends: causes.iter().map(|cause| cause.with("")).collect(), notes: Vec::new() })
    }

    fn state_after(events: Vec<Event>) -> State {
        events.into_iter().fold(State::default(), State::after)
    }

    fn name(state: &State) -> &'static str {
        match state {
            State::Active { .. } => "active",
            State::RanOut { .. } => "ran out",
            State::Removed(_) => "removed",
            State::Healed(_) => "healed",
        }
    }

    #[test]
    fn each_event_leads_from_each_state_to_the_documented_one() {
        type Row = (fn() -> Vec<Event>, [&'static str; 4]);
        // The columns are the events Recorded, RanOut, Removed and Checked.
        let rows: [Row; 4] = [
            (Vec::new, ["active", "ran out", "removed", "active"]),
            (|| vec![ran_out(0, &[])], ["ran out", "ran out", "healed", "ran out"]),
            (|| vec![removed(None, &[])], ["removed", "removed", "removed", "healed"]),
            (|| vec![removed(None, &[]), checked(&[])], ["healed"; 4]),
        ];
        for (history, expected) in rows {
            let events = [recorded(None, &[]), ran_out(0, &[]), removed(None, &[]), checked(&[])];
            assert_eq!(events.map(|event| name(&state_after(history()).after(event))), expected);
        }
    }

    #[test]
    fn the_result_has_what_happened_until_the_planned_end() {
        type Row = (&'static str, Vec<Event>, Option<u64>, &'static [Cause]);
        let on_remote_nodes = || Event::RanOut { reading: None };
        let rows: [Row; 13] = [
            ("lasted", vec![removed(Some(2), &[]), checked(&[])], Some(2), &[]),
            ("found at the end", vec![removed(Some(2), &[Damaged]), checked(&[Moved])], Some(2), &[Damaged, Moved]),
            ("found earlier", vec![recorded(None, &[Restarted]), removed(Some(2), &[])], Some(2), &[Restarted]),
            ("partly replaced", vec![recorded(Some(5), &[]), removed(Some(2), &[])], Some(7), &[]),
            ("swept after the end", vec![ran_out(3, &[]), removed(None, &[Removed]), checked(&[Moved])], Some(3), &[]),
            ("lapsed after the end", vec![ran_out(3, &[]), removed(None, &[Lapsed])], Some(3), &[]),
            (
                "lapsed, and unreadable at the end",
                vec![ran_out(0, &[Unverified]), removed(Some(3), &[Removed, Lapsed])],
                Some(3),
                &[Lapsed, Unverified],
            ),
            ("counted after the end", vec![ran_out(3, &[]), removed(Some(4), &[])], Some(4), &[]),
            (
                "replaced after the end",
                vec![ran_out(3, &[]), recorded(Some(3), &[Moved]), removed(None, &[])],
                Some(3),
                &[],
            ),
            (
                "found before the end",
                vec![recorded(Some(1), &[Restarted]), ran_out(3, &[Damaged]), removed(None, &[])],
                Some(4),
                &[Damaged, Restarted],
            ),
            (
                "judged by remote nodes",
                vec![on_remote_nodes(), recorded(Some(1), &[Moved]), removed(Some(2), &[Damaged])],
                Some(3),
                &[Damaged],
            ),
            ("interrupted after the end", vec![ran_out(3, &[]), interrupted()], Some(3), &[Interrupted]),
            ("interrupted after the removal", vec![removed(Some(2), &[]), interrupted()], Some(2), &[]),
        ];
        for (case, events, packets, causes) in rows {
            let state = state_after(events);
            let evidence = &state.removal().unwrap().evidence;
            assert_eq!(evidence.packets.map(Packets::total), packets, "{case}");
            assert_eq!(evidence.early_ends.iter().map(|end| end.cause).collect::<Vec<_>>(), causes, "{case}");
        }
    }
}
