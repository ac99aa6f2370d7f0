//! Finds the programs that have met a fault. Such a program is a *witness*, and a fault without one is untested.
//!
//! The rules record flows, and `judge` weighs them against the sockets at the start and at the end of the fault. Without
//! evidence, a flow has no witness.

mod closes;
mod finished;
mod judge;
mod listeners;
mod live_senders;
mod name;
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
pub(in crate::inject) use self::live_senders::record_live_senders;
pub(crate) use self::name::Witness;
pub(in crate::inject) use self::pending_acks::wait_for_pending_acks;
use self::processes::{SocketProcesses, find_processes};
pub(in crate::inject) use self::recording::Recording;
use self::sockets::SocketTable;
pub(in crate::inject) use self::start::Activity;
use self::start::Start;
use crate::fault::{HitCheck, Kind};
use crate::inject::evidence::surroundings::Surroundings;
use crate::inject::fault_plan::FaultPlan;
use crate::linux::thread::lock;

/// The result of a search.
#[derive(Default)]
pub(in crate::inject) struct Witnesses {
    pub(super) hit_by: BTreeSet<Witness>,
    pub(super) unread_closes: UnreadCloses,
    /// Set if the sockets could not be listed.
    pub(super) gap: Option<String>,
}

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
    pub(in crate::inject) fn known(&self) -> Option<Witnesses> {
        let hit_by = lock(&self.found).clone();
        (!hit_by.is_empty()).then(|| Witnesses { hit_by, ..Witnesses::default() })
    }

    /// Adds the evidence that a heal would erase from the sockets.
    pub(in crate::inject) fn complete(&self, plan: &FaultPlan, recording: &mut Recording) -> Result<()> {
        if plan.fault.kind == Kind::Hush
            && !recording.closes.is_empty()
            && let Some(Ok(start)) = self.start.get()
        {
            recording.finished = finished::finished_connections(plan, &start.listeners)?;
        }
        Ok(())
    }

    /// Finds the witnesses. This may read the descriptors of all processes, so a heal removes the rules first.
    pub(in crate::inject) fn judge(&self, plan: &FaultPlan, recording: &Recording) -> Witnesses {
        let judged = match self.start.get() {
            None => return Witnesses::default(),
            Some(Ok(start)) => judge_with_sockets(plan, start, recording).map_err(|error| describe_failure(&error)),
            Some(Err(gap)) => Err(gap.clone()),
        };
        let mut witnesses = judged.unwrap_or_else(|gap| Witnesses {
            hit_by: judge::without_sockets(recording),
            gap: Some(gap),
            ..Witnesses::default()
        });

        let mut found = lock(&self.found);
        found.append(&mut witnesses.hit_by);
        witnesses.hit_by.clone_from(&found);
        witnesses
    }
}

fn judge_with_sockets(plan: &FaultPlan, start: &Start, recording: &Recording) -> Result<Witnesses> {
    if recording.is_empty() && start.clients.is_empty() {
        return Ok(Witnesses::default());
    }
    let surroundings = Surroundings::of(plan);
    let end = SocketTable::read_with_clients(&plan.fault, &surroundings)?;

    let mut groups = BTreeSet::new();
    if recording.new_flows.iter().any(|flow| flow.destination.ip().is_multicast()) {
        groups = surroundings.target.multicast_groups()?;
    }

    let mut traffic =
        Traffic { fault: &plan.fault, start, end: &end, recording, groups, processes: SocketProcesses::new() };
    traffic.processes = find_processes(surroundings.target.processes(), traffic.inodes(), &plan.peer_pids);

    let mut hit_by = traffic.witnesses();
    let unread_closes = closes::judge(&traffic, &mut hit_by);
    Ok(Witnesses { hit_by, unread_closes, gap: None })
}

fn describe_failure(error: &anyhow::Error) -> String {
    format!("only new connections and datagrams count as hits: {error:#}")
}
