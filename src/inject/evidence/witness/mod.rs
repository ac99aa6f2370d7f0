//! Finds the programs that have met a fault. Such a program is a *witness*, and a fault without one is untested.
//!
//! The rules record flows, and `judge` weighs them against the sockets around the fault. Each reading needs the result of
//! the one before it:
//!
//! | Time | Reading | Result |
//! | --- | --- | --- |
//! | before the commit | [`BeforeCommit::read`] | [`BeforeCommit`] |
//! | after the commit, before any connection is closed | [`BeforeCommit::start_search`] | [`WitnessSearch`] |
//! | periodically | [`WitnessSearch::watch`] | |
//! | while the rules exist | [`WitnessSearch::read_recording`] | [`Recording`] |
//! | at any later time | [`WitnessSearch::judge`] | [`Witnesses`] |
//! | after the heal | [`WitnessSearch::finish`] | |

mod before;
mod client_watch;
mod ended_clients;
mod judge;
mod leftovers;
mod listed;
mod listing;
mod name;
mod processes;
mod read;
mod server_watch;

use std::collections::BTreeSet;
use std::sync::Mutex;
use std::time::Instant;

use anyhow::Result;

pub(in crate::inject) use self::before::BeforeCommit;
pub(crate) use self::ended_clients::UnreadCloses;
use self::judge::Observations;
pub(in crate::inject) use self::judge::{Activity, Recording};
pub(in crate::inject) use self::listed::{RecordedSets, judge_listed};
pub(crate) use self::name::Witness;
use self::read::ActiveSearch;
use crate::inject::evidence::surroundings::Surroundings;
use crate::inject::fault_plan::FaultPlan;
use crate::linux::netlink::nft::Nft;
use crate::linux::thread::lock;

/// The result of a search.
#[derive(Default)]
pub(in crate::inject) struct Witnesses {
    pub(super) hit_by: BTreeSet<Witness>,
    /// See [`FaultEvidence::only_dropped_close`](super::verdict::FaultEvidence::only_dropped_close).
    pub(super) only_dropped_close: bool,
    pub(super) unread_closes: UnreadCloses,
    /// Set if the sockets could not be listed.
    pub(super) gap: Option<String>,
}

/// The search for witnesses of a fault in one namespace. The default finds none.
#[derive(Default)]
pub(in crate::inject) struct WitnessSearch {
    /// `None` if the fault gets no verdict, or the search has finished.
    started: Mutex<Option<Result<ActiveSearch, String>>>,
    /// The witnesses that earlier readings have found. Their processes may have exited since.
    found: Mutex<Found>,
}

/// The fields of [`Witnesses`] that outlast a reading.
#[derive(Default)]
struct Found {
    hit_by: BTreeSet<Witness>,
    only_dropped_close: bool,
}

impl BeforeCommit {
    /// Reads the sockets with which the committed fault begins.
    pub(in crate::inject) fn start_search(
        self,
        plan: &FaultPlan,
        surroundings: &Surroundings,
        activity: Activity,
        commit_began: Instant,
    ) -> WitnessSearch {
        if !plan.has_rules() || !plan.fault.hit_check.is_judged() {
            return WitnessSearch::default();
        }
        let started =
            read::start(plan, surroundings, self, activity, commit_began).map_err(|error| describe_failure(&error));
        WitnessSearch { started: Mutex::new(Some(started)), found: Mutex::default() }
    }
}

impl WitnessSearch {
    /// The witnesses so far, if searching again could only add names.
    pub(in crate::inject) fn known(&self) -> Option<Witnesses> {
        let found = lock(&self.found);
        if found.hit_by.is_empty() || found.only_dropped_close {
            return None;
        }
        Some(Witnesses { hit_by: found.hit_by.clone(), ..Witnesses::default() })
    }

    /// Whether clients had open connections at the start. Otherwise [`watch`](Self::watch) finds nothing.
    pub(in crate::inject) fn has_clients(&self) -> bool {
        matches!(&*lock(&self.started), Some(Ok(search)) if !search.start.clients.is_empty())
    }

    /// Takes the evidence that would be gone if a client exits before the heal.
    pub(in crate::inject) fn watch(&self) {
        let Some(Ok(ActiveSearch { start, clients, servers: None })) = &*lock(&self.started) else { return };
        match clients.sample(start) {
            Ok(open) => clients.sample_errors(start, &open),
            Err(error) => log::debug!("cannot list the clients' sockets: {error:#}"),
        }
    }

    /// Reads the evidence that a heal erases, from the plan's tables and those of its `companions`.
    pub(in crate::inject) fn read_recording<'a>(
        &self,
        plan: &FaultPlan,
        nft: &Nft,
        companions: impl Iterator<Item = &'a FaultPlan>,
    ) -> Result<Recording> {
        let mut recording = Recording::default();
        read::add_tables(&mut recording, plan, nft)?;
        for companion in companions {
            read::add_tables(&mut recording, companion, &Nft::open(&companion.place.ns)?)?;
        }

        if let Some(Ok(ActiveSearch { start, clients, .. })) = &*lock(&self.started)
            && !start.unfinished_receivers().is_empty()
        {
            clients.sample(start)?;
        }
        if let Some(Ok(ActiveSearch { servers: Some(servers), .. })) = &*lock(&self.started) {
            recording.listeners = servers.history()?;
            if !recording.closes.is_empty() {
                recording.before_heal = read::before_heal(plan, servers)?;
            }
        }
        Ok(recording)
    }

    /// Finds the witnesses. This may read the descriptors of all processes, so a heal removes the rules first.
    pub(in crate::inject) fn judge(&self, plan: &FaultPlan, recording: &Recording) -> Witnesses {
        let judged = match &*lock(&self.started) {
            None => return Witnesses::default(),
            Some(Ok(started)) => judge_with_sockets(plan, started, recording).map_err(|error| describe_failure(&error)),
            Some(Err(gap)) => Err(gap.clone()),
        };
        let mut witnesses = judged.unwrap_or_else(|gap| Witnesses {
            hit_by: judge::without_sockets(recording),
            gap: Some(gap),
            ..Witnesses::default()
        });

        let mut found = lock(&self.found);
        if !witnesses.hit_by.is_empty() {
            found.only_dropped_close = witnesses.only_dropped_close;
        }
        found.hit_by.append(&mut witnesses.hit_by);
        Witnesses { hit_by: found.hit_by.clone(), only_dropped_close: found.only_dropped_close, ..witnesses }
    }

    /// Stops collecting evidence, which keeps other namespaces alive.
    pub(in crate::inject) fn finish(&self) {
        *lock(&self.started) = None;
    }
}

fn judge_with_sockets(plan: &FaultPlan, started: &ActiveSearch, recording: &Recording) -> Result<Witnesses> {
    let start = &started.start;
    if recording.is_empty() && start.clients.is_empty() {
        return Ok(Witnesses::default());
    }
    let end = read::end(plan, started, recording)?;
    let judgement = Observations { fault: &plan.fault, start, recording, end: &end }.judge();

    let mut hit_by = judgement.witnesses;
    let unread_closes = UnreadCloses::examine(judgement.ended_clients, &mut hit_by);
    Ok(Witnesses { hit_by, only_dropped_close: judgement.only_dropped_close, unread_closes, gap: None })
}

fn describe_failure(error: &anyhow::Error) -> String {
    format!("only new connections and datagrams count as hits: {error:#}")
}
