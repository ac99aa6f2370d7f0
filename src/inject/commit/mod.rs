//! Commits a fault to one or more namespaces at the same time. If any commit fails, the others are rolled back.

pub(super) mod connections;
mod keepalive;
pub(super) mod local_fault;
pub(super) mod takeover;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Error, Result};

use self::connections::Closed;
use self::local_fault::{LocalFault, LocalPart, describe_rollback};
use self::takeover::{Takeover, needs_takeover};
use super::fault_plan::{FaultPlan, FaultPlans};
use super::preflight::Approved;
use super::preflight::fallback;
use super::read::active::ActiveFault;
use super::read::facts;
use super::read::survey::complete;
use super::read::tables::outline;
use super::transaction::naming;
use super::transaction::{self, RACE_TIMEOUT, conflicts, is_active, own, retry_on_race, undo};
use crate::error::{Missing, NameTaken, is_of};
use crate::fault::{Device, Kind, Name, NetnsFacts, in_place};
use crate::linux::netlink::nft::{Nft, Refused, Unanswered, is_race};
use crate::linux::snapshot::Snapshot;
use crate::linux::thread::{at_most, threads_for};
use crate::nft::compile;
use crate::nft::encode::{Builder, Finalized};

/// Namespaces are prepared in parallel because each dry-run transaction waits for an RCU grace period.
const MAX_PARALLEL_PREPARES: usize = 32;
/// How long to retry after a commit time scheduled across hosts. The coordinator does not wait much longer.
const SCHEDULED_RETRY_TIMEOUT: Duration = Duration::from_secs(1);

/// Activates the fault in all namespaces at the same time and ends the affected connections, or changes nothing.
pub(crate) fn commit(approved: Approved) -> Result<LocalFault> {
    commit_rules(approved, |_| {})?.end_connections()
}

/// Has the kernel validate every namespace's transaction, then commits them in parallel with one thread per CPU. A plan
/// without rules only removes the faults that it replaces. A single namespace needs no separate validation.
///
/// A gated `dead-host` fault that replaces nothing is staged: its tables are added in advance with closed gates. The
/// commit then only opens the gates, which is a tenth of the work. If the process is killed in between, the staged
/// tables match no packets and can be listed and healed.
///
/// `adjust` edits each plan's rules before every attempt, because they may have been recompiled.
///
/// # Errors
/// Returns the first error, after rolling back.
pub(super) fn commit_rules(approved: Approved, adjust: impl Fn(&mut FaultPlan)) -> Result<LocalFault> {
    let (replace, mut planned) = (approved.replaces(), approved.into_plans());
    let (is_single, mut takeover) = (planned.len() == 1, Takeover::default());
    loop {
        for (plan, _) in &mut planned {
            adjust(plan);
        }
        let committer = Committer {
            planned: &planned,
            replace,
            replaced_remotely: &BTreeSet::new(),
            is_single,
            may_stage: !is_single,
        };
        let done = retry_on_race(RACE_TIMEOUT, || committer.commit(committer.prepare()?));
        match done {
            Ok(done) => return committed(planned, done, &takeover).complete(),
            Err(error) if naming::take_next(&mut planned, &error)? || takeover.run(&mut planned, &error)? => {}
            Err(error) => {
                if !recompile_for_kernel(&mut planned, &error)? && !recompile_for_removed_devices(&mut planned)? {
                    return Err(takeover.explain(error));
                }
            }
        }
    }
}

/// After a refusal, recompiles the rules without the features that the kernel lacks. Returns whether it lacks any that
/// the plans assumed.
fn recompile_for_kernel(planned: &mut FaultPlans, error: &Error) -> Result<bool> {
    let is_refusal = is_of::<Missing>(error) || is_of::<Refused>(error) || is_of::<Unanswered>(error);
    Ok(is_refusal && fallback::detect(planned)?)
}

/// Recompiles the rules of each namespace that has lost a device. Returns whether any were recompiled.
fn recompile_for_removed_devices(planned: &mut FaultPlans) -> Result<bool> {
    let mut has_changed = false;
    for (plan, nft) in planned {
        let now = facts::devices(&Snapshot::of(&plan.place.ns), Some(nft), plan.fault.kind.refuses())?;
        let is_gone = |device: &Device| ![&now.devices, &now.ports].iter().any(|existing| existing.contains(device));
        if plan.facts.devices.iter().chain(&plan.facts.ports).any(is_gone) && !plan.rules.tables.is_empty() {
            let (devices, unnamed, ports) = (now.devices, now.unnamed, now.ports);
            plan.facts = NetnsFacts { devices, unnamed, ports, ..plan.facts.clone() };
            plan.rules = compile(&plan.fault, &plan.facts);
            has_changed = true;
        }
    }
    Ok(has_changed)
}

/// Like [`commit`], but calls `ready` between validation and commit. Also removes the local shares of the `obsolete`
/// partitions, which are being replaced on another host.
///
/// Nothing is staged, because `ready` may block for a long time and a process killed meanwhile must leave no rules.
///
/// # Errors
/// Returns the first error from the kernel or from `ready`, after rolling back.
pub(crate) fn commit_when(
    approved: Approved,
    obsolete: &BTreeSet<Name>,
    ready: impl FnOnce(&FaultPlans) -> Result<()>,
) -> Result<LocalFault> {
    let (replace, mut planned) = (approved.replaces(), approved.into_plans());
    let prepared = loop {
        match retry_on_race(RACE_TIMEOUT, || Committer::unstaged(&planned, replace, obsolete).prepare()) {
            Err(error) if naming::take_next(&mut planned, &error)? => {}
            Err(error) if recompile_for_kernel(&mut planned, &error)? => {}
            // The other holder must keep its fault until the commit.
            Err(error) if needs_takeover(&planned, &error)? => break None,
            prepared => break Some(prepared?),
        }
    };
    if let Err(error) = ready(&planned) {
        return Err(
            Committer::unstaged(&planned, replace, obsolete).undo(prepared.as_deref().unwrap_or_default(), error)
        );
    }
    naming::settle(&mut planned);
    let (mut prepared, mut takeover) = (prepared, Takeover::default());
    let done = loop {
        let committer = Committer::unstaged(&planned, replace, obsolete);
        let attempt = || committer.commit(prepared.take().map_or_else(|| committer.prepare(), Ok)?);
        match retry_on_race(SCHEDULED_RETRY_TIMEOUT, attempt) {
            Err(error) if naming::take_next(&mut planned, &error)? || takeover.run(&mut planned, &error)? => {}
            done => break done.map_err(|error| takeover.explain(error))?,
        }
    };
    committed(planned, done, &takeover).complete()?.end_connections()
}

/// Has the kernel validate every namespace's transaction without committing it.
///
/// # Errors
/// Returns the first rejection.
pub(crate) fn validate(approved: &Approved) -> Result<()> {
    let obsolete = BTreeSet::new();
    let check = |planned: &FaultPlans| {
        retry_on_race(RACE_TIMEOUT, || Committer::unstaged(planned, approved.replaces(), &obsolete).prepare()).map(drop)
    };
    let mut copies = match check(approved.with_sockets()) {
        Err(error) if is_of::<NameTaken>(&error) => naming::trial_copies(approved.with_sockets())?,
        Err(error) if needs_takeover(approved.with_sockets(), &error)? => return Ok(()),
        checked => return checked,
    };
    loop {
        match check(&copies) {
            Err(error) if naming::take_next(&mut copies, &error)? => {}
            checked => return checked,
        }
    }
}

fn with_target_context(planned: &FaultPlan, error: Error) -> Error {
    let (place, name) = (&planned.place.label, &planned.fault.name);
    let is_race = is_race(&error);
    let reason = if is_race {
        format!(": cannot commit {name} because other processes keep changing the ruleset")
    } else {
        String::new()
    };
    error.context(format!("{}{reason}", in_place(place)))
}

/// The transaction for one namespace.
struct Prepared {
    batch: Finalized,
    replaced: Vec<ActiveFault>,
    /// The tables already exist with closed gates, and `batch` only opens them.
    staged: bool,
    /// Time spent building the transaction.
    took: Duration,
    committed: Option<Committed>,
}

#[derive(Clone, Copy)]
struct Committed {
    took: Duration,
    at: Instant,
}

impl Prepared {
    fn commit(&self, planned: &FaultPlan, nft: &Nft) -> Result<Committed> {
        let start = Instant::now();
        let done = if self.staged { open(planned, nft, &self.batch) } else { nft.commit(&self.batch) };
        let is_done = |error: &Error| error.is::<Unanswered>() && is_active(planned, nft).unwrap_or(false);
        let done = done.or_else(|error| if is_done(&error) { Ok(()) } else { Err(error) });
        done.map_err(|error| with_target_context(planned, error))?;
        Ok(Committed { took: start.elapsed(), at: Instant::now() })
    }
}

fn committed(plans: FaultPlans, transactions: Vec<Option<Prepared>>, takeover: &Takeover) -> LocalFault {
    let (mut parts, mut times) = (Vec::new(), Vec::new());
    for (index, ((plan, nft), transaction)) in plans.into_iter().zip(transactions).enumerate() {
        let Some(Prepared { mut replaced, took, committed: Some(committed), .. }) = transaction else { continue };
        takeover.list_released(index, &mut replaced);
        let took = took + committed.took;
        log::debug!("committed {} {} ({took:.1?})", plan.fault.name, in_place(&plan.place.label));
        parts.push(LocalPart {
            plan,
            nft,
            replaced,
            took,
            closed: Closed::default(),
            keepalive: None,
            companions: Vec::new(),
        });
        times.push(committed.at);
    }
    let last_commit = times.iter().max().copied();
    let spread = last_commit.zip(times.iter().min()).map_or(Duration::ZERO, |(last, first)| last - *first);
    LocalFault { parts, spread, last_commit }
}

/// The inputs shared by all attempts at a commit.
struct Committer<'a> {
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
    /// Validates each transaction with a dry run, and writes nothing before the commit.
    fn unstaged(planned: &'a FaultPlans, replace: bool, replaced_remotely: &'a BTreeSet<Name>) -> Self {
        Self { planned, replace, replaced_remotely, is_single: false, may_stage: false }
    }

    /// Builds and validates each namespace's transaction. An entry is `None` if there is nothing to add or remove.
    fn prepare(&self) -> Result<Vec<Option<Prepared>>> {
        let obsolete =
            self.partitions_to_replace().map_err(|error| describe_rollback(error, "", std::iter::empty()))?;
        let obsolete = &obsolete;
        let prepare = self.planned.iter().map(|(planned, nft)| move || self.prepare_one(planned, nft, obsolete));
        match split_first_error(at_most(MAX_PARALLEL_PREPARES, prepare.collect())) {
            (prepared, None) => Ok(prepared),
            (prepared, Some(error)) => Err(self.undo(&prepared, error)),
        }
    }

    /// Finds the partitions that lose a share to the new fault. Their other shares are removed too, because a partial
    /// partition is a topology that the user never requested.
    fn partitions_to_replace(&self) -> Result<BTreeSet<Name>> {
        let mut obsolete = self.replaced_remotely.clone();
        for (planned, nft) in self.planned.iter().filter(|_| self.replace && !self.is_single) {
            let shares = complete(nft, outline(nft)?.into_iter().filter(ActiveFault::is_share).collect())?;
            obsolete.extend(shares.into_iter().filter(|one| conflicts(one, &planned.fault)).map(|one| one.name));
        }
        Ok(obsolete)
    }

    fn prepare_one(&self, planned: &FaultPlan, nft: &Nft, obsolete: &BTreeSet<Name>) -> Result<Option<Prepared>> {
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
        Ok(Some(Prepared { batch, replaced, staged, took, committed: None }))
    }

    fn commit(&self, mut prepared: Vec<Option<Prepared>>) -> Result<Vec<Option<Prepared>>> {
        let commit = self
            .planned
            .iter()
            .zip(&prepared)
            .map(|((planned, nft), one)| move || one.as_ref().map(|one| one.commit(planned, nft)).transpose());
        let (committed, failed) = split_first_error(at_most(threads_for(self.planned.len()), commit.collect()));
        for (one, committed) in prepared.iter_mut().zip(committed) {
            if let Some(one) = one {
                one.committed = committed;
            }
        }
        match failed {
            None => Ok(prepared),
            Some(error) => Err(self.undo(&prepared, error)),
        }
    }

    /// Rolls back staged and committed transactions, and adds the outcome to `error`.
    fn undo(&self, prepared: &[Option<Prepared>], error: Error) -> Error {
        // Without a reply from the kernel, the transaction may have been committed.
        let is_unanswered = is_of::<Unanswered>(&error);
        let rollback_errors = self.planned.iter().zip(prepared).filter_map(|((planned, nft), one)| {
            let existing = one.as_ref().filter(|one| one.staged || one.committed.is_some() || is_unanswered)?;
            undo(planned, nft, &existing.replaced).err()
        });
        let was_active = prepared.iter().flatten().any(|one| one.committed.is_some());
        describe_rollback(error, if was_active { " (the fault was rolled back)" } else { "" }, rollback_errors)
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

/// Replaces failed results with `None` and returns the first error separately.
fn split_first_error<T>(results: Vec<Result<Option<T>>>) -> (Vec<Option<T>>, Option<Error>) {
    let mut first = None;
    let values = results.into_iter().map(|result| {
        result.unwrap_or_else(|error| {
            first.get_or_insert(error);
            None
        })
    });
    (values.collect(), first)
}
