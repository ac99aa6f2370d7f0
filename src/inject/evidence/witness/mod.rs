//! Finds the programs that have met a fault. Such a program is a *witness*, and a fault without one is untested.
//!
//! The rules record flows, and `judge` weighs them against the sockets at the start and at the end of the fault. Without
//! evidence, a flow has no witness.

mod closes;
mod judge;
mod pending_acks;
mod processes;
mod recording;
mod sockets;
mod start;

use std::collections::BTreeSet;
use std::sync::{Mutex, OnceLock};

use anyhow::Result;

pub(crate) use self::closes::UnreadCloses;
use self::judge::Traffic;
pub(in crate::inject) use self::pending_acks::wait_for_pending_acks;
use self::processes::{SocketProcesses, find_processes};
pub(in crate::inject) use self::recording::Recording;
use self::sockets::SocketTable;
pub(in crate::inject) use self::start::Activity;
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
    /// The witnesses that earlier readings have found. Their processes may have exited since.
    found: Mutex<BTreeSet<Witness>>,
}

impl WitnessSearch {
    /// Call this right after the commit, before the fault closes any connection.
    pub(in crate::inject) fn start(&self, plan: &FaultPlan, surroundings: &Surroundings, activity: Activity) {
        if plan.fault.hit_check != HitCheck::Off {
            let start = Start::read(plan, surroundings, activity);
            self.start.get_or_init(|| start.map_err(|error| describe_failure(&error)));
        }
    }

    /// The witnesses so far, if there are any. Searching again could only add names.
    pub(in crate::inject) fn known(&self) -> Option<FaultEvidence> {
        let hit_by = lock(&self.found).clone();
        (!hit_by.is_empty()).then(|| FaultEvidence { hit_by, ..FaultEvidence::default() })
    }

    /// Finds the witnesses. This may read the descriptors of all processes, so a heal removes the rules first.
    pub(in crate::inject) fn judge(&self, plan: &FaultPlan, recording: &Recording) -> FaultEvidence {
        let judged = match self.start.get() {
            None => return FaultEvidence::default(),
            Some(Ok(start)) => judge_with_sockets(plan, start, recording).map_err(|error| describe_failure(&error)),
            Some(Err(gap)) => Err(gap.clone()),
        };
        let mut evidence = judged.unwrap_or_else(|gap| FaultEvidence {
            hit_by: judge::without_sockets(recording),
            gaps: [gap].into(),
            ..FaultEvidence::default()
        });

        let mut found = lock(&self.found);
        found.append(&mut evidence.hit_by);
        evidence.hit_by.clone_from(&found);
        evidence
    }
}

fn judge_with_sockets(plan: &FaultPlan, start: &Start, recording: &Recording) -> Result<FaultEvidence> {
    if recording.is_empty() && start.clients.is_empty() {
        return Ok(FaultEvidence::default());
    }
    let surroundings = plan.surroundings();
    let end = SocketTable::read_with_clients(&plan.fault, &surroundings)?;

    let mut traffic = Traffic { fault: &plan.fault, start, end: &end, recording, processes: SocketProcesses::new() };
    traffic.processes = find_processes(surroundings.target.processes(), traffic.inodes(), &plan.peer_pids);

    let mut evidence = closes::judge(&traffic);
    evidence.hit_by.extend(traffic.witnesses());
    Ok(evidence)
}

fn describe_failure(error: &anyhow::Error) -> String {
    format!("only new connections and datagrams count as hits: {error:#}")
}
