//! A fault that is committed and announced, until this process heals it.

use std::time::Instant;

use serde_json::json;
use signal_hook::low_level::siginfo::Origin;

use crate::cli::{logging, out};
use crate::fault::FlapSchedule;
use crate::inject::{FaultEvidence, FaultHandle, HealedFault, Packets};
use crate::linux::process::signals::{Signals, is_terminating, is_wake};
use crate::ops::DropReport;
use crate::render::{self, FORMAT, flap};

pub(super) struct HeldFault {
    pub(super) handle: FaultHandle,
    pub(super) name: String,
    /// When this process must heal the fault.
    pub(super) planned_end: Option<Instant>,
    /// Describes the fault in the report of a flap.
    subject: String,
    has_queue: bool,
}

impl HeldFault {
    pub(super) fn new(handle: FaultHandle, planned_end: Option<Instant>) -> Self {
        let injected = handle.injected();
        let has_queue = injected.faults().iter().any(|fault| fault.kind.needs_holder());
        let name = injected.name();
        let subject = flap::subject(&injected);
        Self { handle, name, planned_end, subject, has_queue }
    }

    /// Waits for a terminating signal, the planned end, the end of flapping or a replacement.
    pub(super) fn wait(&mut self, signals: &mut Signals) {
        loop {
            let pending = signals.drain();
            if let Some(origin) = pending.iter().find(|origin| is_terminating(origin)) {
                return note_sender(origin);
            }
            if pending.iter().any(is_wake) && self.poll() {
                return;
            }
            if self.is_due_to_end() {
                return;
            }
            self.handle.check_if_due();
            signals.sleep(self.next_wake());
        }
    }

    /// When the fault next needs attention, unless a signal arrives first.
    pub(super) fn next_wake(&self) -> Option<Instant> {
        [self.planned_end, self.handle.next_check()].into_iter().flatten().min()
    }

    pub(super) fn is_due_to_end(&self) -> bool {
        self.planned_end.is_some_and(|end| end <= Instant::now())
    }

    /// Handles a wake signal. Returns whether the fault has ended.
    pub(super) fn poll(&mut self) -> bool {
        self.handle.poll();
        self.handle.has_ended()
    }

    /// The report of a flap, or the final JSON document of a slow or scoped fault. Empty for other faults.
    pub(super) fn final_report(&self, healed: &HealedFault, schedule: Option<FlapSchedule>, json: bool) -> String {
        let flapping = healed.flap.as_ref().zip(schedule);
        if !json {
            return flapping.map_or_default(|(report, _)| flap::text(&self.subject, report, logging::is_verbose()));
        }
        let mut document = flapping.map(|(report, schedule)| flap::document(&self.name, report, &schedule));
        let FaultEvidence { dropped, contacted, .. } = &healed.evidence;
        let packets = healed.evidence.hits();
        if self.has_queue || contacted.is_some() {
            let document = document.get_or_insert_with(|| json!({ "format": FORMAT, "name": self.name }));
            document["matched"] = json!(packets.map(|Packets { to, from }| json!({ "to": to, "from": from })));
            if self.has_queue {
                document["dropped"] = json!(dropped.map(DropReport::from));
            }
            if let Some(contacted) = contacted {
                document["contacted"] = json!(contacted);
            }
        }
        if let Some(document) = &mut document {
            document["verdict"] = json!(healed.evidence.verdict());
            document["hit_by"] = json!(healed.evidence.hit_by);
            document["gaps"] = json!(healed.evidence.gaps);
        }
        document.as_ref().map_or_default(render::json)
    }
}

/// Tells the user why the fault ends. The root session's signals arrive from this process.
fn note_sender(origin: &Origin) {
    match origin.process.map(|process| process.pid) {
        Some(pid) if pid.cast_unsigned() == std::process::id() => {
            out::note("healing after a signal (e.g. `playdead heal`)");
        }
        Some(pid) => out::note(&format!("healing after a signal from process {pid} (e.g. `playdead heal`)")),
        None => {}
    }
}
