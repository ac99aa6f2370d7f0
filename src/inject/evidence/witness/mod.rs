//! Finds the programs that have met a fault. Such a program is a *witness*, and a fault without one is untested.
//!
//! The rules record flows, and `judge` weighs them against the sockets at the start and at the end of the fault. Without
//! evidence, a flow has no witness.

mod closes;
mod holders;
mod judge;
mod pending_acks;
mod recording;
mod sockets;
mod start;

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, OnceLock};

use anyhow::Result;

pub(crate) use self::closes::UnreadCloses;
use self::holders::find_holders;
use self::judge::Case;
pub(in crate::inject) use self::pending_acks::wait_for_pending_acks;
pub(in crate::inject) use self::recording::Recording;
use self::sockets::SocketTable;
use self::start::Start;
use super::verdict::{FaultEvidence, Witness};
use crate::fault::HitCheck;
use crate::inject::fault_plan::FaultPlan;
use crate::inject::plan::linked::Surroundings;
use crate::linux::thread::lock;

/// The search for witnesses of a fault in one namespace.
#[derive(Default)]
pub(in crate::inject) struct WitnessSearch {
    /// Unset if the fault gets no verdict.
    start: OnceLock<Result<Start, String>>,
    /// The connections of programs to which playdead has sent a FIN or RST.
    closed: AtomicU64,
    /// The witnesses that earlier readings have found. Their processes may have exited since.
    found: Mutex<BTreeSet<Witness>>,
}

impl WitnessSearch {
    /// Call this right after the commit, before the fault closes any connection.
    pub(in crate::inject) fn start(&self, plan: &FaultPlan, surroundings: &Surroundings, is_steady: bool) {
        if plan.fault.hit_check != HitCheck::Off {
            let start = Start::read(plan, surroundings, is_steady);
            self.start.get_or_init(|| start.map_err(|error| describe_failure(&error)));
        }
    }

    pub(in crate::inject) fn add_closed(&self, count: u64) {
        self.closed.fetch_add(count, Ordering::Relaxed);
    }

    /// The number of FINs and RSTs that playdead has sent to programs. They pass the rules uncounted.
    pub(in crate::inject) fn closed(&self) -> u64 {
        self.closed.load(Ordering::Relaxed)
    }

    /// The witnesses so far, if there are any. Searching again could only add names.
    pub(in crate::inject) fn known(&self) -> Option<FaultEvidence> {
        let met_by = lock(&self.found).clone();
        (!met_by.is_empty()).then(|| FaultEvidence { met_by, ..FaultEvidence::default() })
    }

    /// Finds the witnesses. This may read the descriptors of all processes, so a heal removes the rules first.
    pub(in crate::inject) fn judge(&self, plan: &FaultPlan, recording: &Recording) -> FaultEvidence {
        let judged = match self.start.get() {
            None => return FaultEvidence::default(),
            Some(Ok(start)) => judge_with_sockets(plan, start, recording).map_err(|error| describe_failure(&error)),
            Some(Err(gap)) => Err(gap.clone()),
        };
        let mut evidence = judged.unwrap_or_else(|gap| FaultEvidence {
            met_by: judge::without_sockets(recording),
            gaps: [gap].into(),
            ..FaultEvidence::default()
        });

        let mut found = lock(&self.found);
        found.append(&mut evidence.met_by);
        evidence.met_by.clone_from(&found);
        evidence
    }
}

fn judge_with_sockets(plan: &FaultPlan, start: &Start, recording: &Recording) -> Result<FaultEvidence> {
    if recording.is_empty() && start.clients.is_empty() {
        return Ok(FaultEvidence::default());
    }
    let surroundings = plan.surroundings();
    let end = SocketTable::read_with_clients(&plan.fault, &surroundings)?;

    let mut case = Case { fault: &plan.fault, start, end: &end, recording, holders: holders::Holders::default() };
    case.holders = find_holders(surroundings.target.processes(), case.inodes(), &plan.peer_pids);

    let mut evidence = closes::judge(&case);
    evidence.met_by.extend(case.witnesses());
    Ok(evidence)
}

fn describe_failure(error: &anyhow::Error) -> String {
    format!("only new connections and datagrams count as hits: {error:#}")
}
