//! One attempt at a commit, with one transaction per namespace.
//!
//! The kernel is atomic only within a namespace. So every transaction is built before any is committed, and an attempt
//! that fails must roll back whatever it has staged or committed before it returns.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Error, Result};

use super::local_fault::describe_rollback;
use crate::error::is_of;
use crate::fault::{Kind, Name, in_place};
use crate::inject::fault_plan::{FaultPlan, FaultPlans};
use crate::inject::read::active::ActiveFault;
use crate::inject::read::survey::complete;
use crate::inject::read::tables::outline;
use crate::inject::transaction::{self, RACE_TIMEOUT, conflicts, is_active, own, undo};
use crate::linux::netlink::nft::{Nft, Refused, Unanswered, is_race};
use crate::linux::thread::{at_most, threads_for};
use crate::nft::encode::{Builder, Finalized};

/// Namespaces are prepared in parallel because each dry-run transaction waits for an RCU grace period.
const MAX_PARALLEL_PREPARES: usize = 32;

/// The transaction for one namespace.
pub(super) struct NetnsTransaction {
    batch: Finalized,
    pub(super) replaced: Vec<ActiveFault>,
    /// The tables already exist with closed gates, and `batch` only opens them.
    staged: bool,
    /// Time spent building the transaction.
    pub(super) took: Duration,
    pub(super) committed: Option<Committed>,
}

#[derive(Clone, Copy)]
pub(super) struct Committed {
    pub(super) began: Instant,
    pub(super) at: Instant,
}

impl NetnsTransaction {
    fn commit(&self, planned: &FaultPlan, nft: &Nft) -> Result<Committed> {
        let start = Instant::now();
        let result = if self.staged { open(planned, nft, &self.batch) } else { nft.commit(&self.batch) };
        if let Err(error) = result {
            let only_reply_was_lost = error.is::<Unanswered>() && is_active(planned, nft).unwrap_or(false);
            if !only_reply_was_lost {
                return Err(with_target_context(planned, error));
            }
        }
        Ok(Committed { began: start, at: Instant::now() })
    }
}

/// The inputs shared by all attempts at a commit.
pub(super) struct Committer<'a> {
    planned: &'a [(FaultPlan, Arc<Nft>)],
    replace: bool,
    /// Partitions that are being replaced on another host.
    replaced_remotely: &'a BTreeSet<Name>,
    /// There is one namespace and no scheduled commit time, so the dry run can be skipped.
    is_single: bool,
    /// Whether tables may be added in advance with closed gates.
    may_stage: bool,
}

impl<'a> Committer<'a> {
    /// For a commit without a scheduled time. Skips the dry run for one namespace, and may stage the tables of several.
    pub(super) fn immediate(planned: &'a FaultPlans, replace: bool, replaced_remotely: &'a BTreeSet<Name>) -> Self {
        let is_single = planned.len() == 1;
        Self { planned, replace, replaced_remotely, is_single, may_stage: !is_single }
    }

    /// Validates each transaction with a dry run, and writes nothing before the commit.
    pub(super) fn unstaged(planned: &'a FaultPlans, replace: bool, replaced_remotely: &'a BTreeSet<Name>) -> Self {
        Self { planned, replace, replaced_remotely, is_single: false, may_stage: false }
    }

    /// Builds and validates each namespace's transaction. An entry is `None` if there is nothing to add or remove.
    pub(super) fn prepare(&self) -> Result<Vec<Option<NetnsTransaction>>> {
        let obsolete =
            self.partitions_to_replace().map_err(|error| describe_rollback(error, "", std::iter::empty()))?;

        let obsolete = &obsolete;
        let prepare = self.planned.iter().map(|(planned, nft)| move || self.prepare_one(planned, nft, obsolete));
        let results = PerNetns::split(at_most(MAX_PARALLEL_PREPARES, prepare.collect()));

        match results.first_error {
            None => Ok(results.values),
            Some(error) => Err(self.undo(&results.values, error)),
        }
    }

    /// Finds the partitions that lose a share to the new fault. Their other shares are removed too, because a partial
    /// partition is a topology that the user never requested.
    fn partitions_to_replace(&self) -> Result<BTreeSet<Name>> {
        let mut obsolete = self.replaced_remotely.clone();
        if !self.replace || self.is_single {
            return Ok(obsolete);
        }

        for (planned, nft) in self.planned {
            let shares = complete(nft, outline(nft)?.into_iter().filter(ActiveFault::is_share).collect())?;
            obsolete.extend(shares.into_iter().filter(|one| conflicts(one, &planned.fault)).map(|one| one.name));
        }
        Ok(obsolete)
    }

    fn prepare_one(
        &self,
        planned: &FaultPlan,
        nft: &Nft,
        obsolete: &BTreeSet<Name>,
    ) -> Result<Option<NetnsTransaction>> {
        let start = Instant::now();
        let (mut batch, replaced) = transaction::make(planned, nft, self.replace, obsolete)?;
        if planned.rules.tables.is_empty() && replaced.is_empty() {
            return Ok(None);
        }
        let took = start.elapsed();

        // Other kinds depend on more than the gate: the time at which their tables are added also matters.
        let staged =
            self.may_stage && replaced.is_empty() && planned.fault.kind == Kind::DeadHost && planned.rules.has_gates();
        let batch = if staged {
            stage(batch, planned, nft).inspect_err(|_| drop(undo(planned, nft, &[])))
        } else {
            batch.add(&planned.rules);
            if self.is_single { Ok(batch.finalize()) } else { checked(batch, nft) }
        };
        let batch = batch.map_err(|error| with_target_context(planned, error))?;
        Ok(Some(NetnsTransaction { batch, replaced, staged, took, committed: None }))
    }

    pub(super) fn commit(&self, mut prepared: Vec<Option<NetnsTransaction>>) -> Result<Vec<Option<NetnsTransaction>>> {
        let mut tasks = Vec::new();
        for ((planned, nft), transaction) in self.planned.iter().zip(&prepared) {
            tasks.push(move || match transaction {
                Some(transaction) => transaction.commit(planned, nft).map(Some),
                None => Ok(None),
            });
        }
        let results = PerNetns::split(at_most(threads_for(self.planned.len()), tasks));

        for (transaction, committed) in prepared.iter_mut().zip(results.values) {
            if let Some(transaction) = transaction {
                transaction.committed = committed;
            }
        }

        match results.first_error {
            None => Ok(prepared),
            Some(error) => Err(self.undo(&prepared, error)),
        }
    }

    /// Rolls back staged and committed transactions, and adds the outcome to `error`.
    pub(super) fn undo(&self, prepared: &[Option<NetnsTransaction>], error: Error) -> Error {
        // Without a reply from the kernel, the transaction may have been committed.
        let is_unanswered = is_of::<Unanswered>(&error);
        let mut rollback_errors = Vec::new();
        for ((planned, nft), transaction) in self.planned.iter().zip(prepared) {
            let Some(transaction) = transaction else { continue };
            let may_have_tables = transaction.staged || transaction.committed.is_some() || is_unanswered;
            if may_have_tables && let Err(rollback_error) = undo(planned, nft, &transaction.replaced) {
                rollback_errors.push(rollback_error);
            }
        }

        let was_active = prepared.iter().flatten().any(|transaction| transaction.committed.is_some());
        let details = if was_active { " (the fault was rolled back)" } else { "" };
        describe_rollback(error, details, rollback_errors.into_iter())
    }
}

/// Adds the tables with closed gates, which also validates them. Returns the batch that opens the gates.
fn stage(mut batch: Builder, planned: &FaultPlan, nft: &Nft) -> Result<Finalized> {
    batch.add_shut(&planned.rules);
    nft.commit(&batch.finalize())?;
    gate_opening_batch(planned, nft)
}

/// The batch is tied to the current ruleset generation. Gates are addressed only by name, so after a concurrent change
/// they could belong to another fault.
fn gate_opening_batch(planned: &FaultPlan, nft: &Nft) -> Result<Finalized> {
    let mut open = Builder::new(planned.facts.loopback);
    open.only_in(nft.generation()?);
    open.open(&planned.rules);
    match own(planned, nft)? {
        Some(_) => Ok(open.finalize()),
        None => Err(Refused::missing_table(&planned.fault.name.table()).into()),
    }
}

fn open(planned: &FaultPlan, nft: &Nft, first_batch: &Finalized) -> Result<()> {
    let deadline = Instant::now() + RACE_TIMEOUT;
    let mut done = nft.commit(first_batch);
    while done.as_ref().is_err_and(is_race) && Instant::now() < deadline {
        done = nft.commit(&gate_opening_batch(planned, nft)?);
    }
    done
}

fn checked(batch: Builder, nft: &Nft) -> Result<Finalized> {
    match nft.check(&batch.clone().finalize_dry())? {
        Some(refused) => Err(refused.into_error()),
        None => Ok(batch.finalize()),
    }
}

/// The results of one step in all namespaces.
struct PerNetns<T> {
    /// `None` where the step failed or had nothing to do.
    values: Vec<Option<T>>,
    first_error: Option<Error>,
}

impl<T> PerNetns<T> {
    fn split(results: Vec<Result<Option<T>>>) -> Self {
        let mut values = Vec::new();
        let mut first_error = None;
        for result in results {
            match result {
                Ok(value) => values.push(value),
                Err(error) => {
                    values.push(None);
                    first_error.get_or_insert(error);
                }
            }
        }
        Self { values, first_error }
    }
}

fn with_target_context(planned: &FaultPlan, error: Error) -> Error {
    let place = &planned.place.label;
    let name = &planned.fault.name;
    let reason = if is_race(&error) {
        format!(": cannot commit {name} because other processes keep changing the ruleset")
    } else {
        String::new()
    };
    error.context(format!("{}{reason}", in_place(place)))
}
