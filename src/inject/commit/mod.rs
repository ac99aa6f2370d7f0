//! Commits a fault to one or more namespaces at the same time. If any commit fails, the others are rolled back.
//!
//! A failed attempt can be repeated with changed plans: under another name, after a takeover, or with recompiled rules.
//! Transactions that were built from the earlier plans must not be reused.

mod committer;
pub(super) mod connections;
mod effect;
mod keepalive;
pub(super) mod local_fault;
pub(super) mod takeover;

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::{Error, Result};

use self::committer::{Committer, NetnsTransaction};
use self::effect::CommittedRules;
use self::local_fault::{LocalFault, LocalPart};
use self::takeover::{Takeover, needs_takeover};
use super::evidence::witness::BeforeCommit;
use super::fault_plan::{FaultPlan, FaultPlans};
use super::preflight::Approved;
use super::preflight::fallback;
use super::read::facts;
use super::transaction::naming;
use super::transaction::{RACE_TIMEOUT, retry_on_race};
use crate::error::{Missing, NameTaken, is_of};
use crate::fault::{Name, NetnsFacts, in_place};
use crate::linux::netlink::nft::{Refused, Unanswered};
use crate::linux::snapshot::Snapshot;

/// How long to retry after a commit time scheduled across hosts. The coordinator does not wait much longer.
const SCHEDULED_RETRY_TIMEOUT: Duration = Duration::from_secs(1);

/// Activates the fault in all namespaces at the same time and ends the affected connections, or changes nothing.
pub(crate) fn commit(approved: Approved) -> Result<LocalFault> {
    commit_rules(approved, |_| {})?.take_effect()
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
pub(super) fn commit_rules(approved: Approved, adjust: impl Fn(&mut FaultPlan)) -> Result<CommittedRules> {
    let replace = approved.replaces();
    let mut planned = approved.into_plans();
    let before_commit = BeforeCommit::prepare(&mut planned)?;
    let mut takeover = Takeover::default();
    loop {
        for (plan, _) in &mut planned {
            adjust(plan);
            plan.preload_open_sockets()?;
        }

        let obsolete = BTreeSet::new();
        let committer = Committer::immediate(&planned, replace, &obsolete);
        let error = match retry_on_race(RACE_TIMEOUT, || committer.commit(committer.prepare()?)) {
            Ok(transactions) => return into_committed_rules(planned, before_commit, transactions, &takeover),
            Err(error) => error,
        };

        let can_retry = naming::take_next(&mut planned, &error)?
            || takeover.run(&mut planned, &error)?
            || recompile_for_kernel(&mut planned, &error)?
            || recompile_for_removed_devices(&mut planned)?;
        if !can_retry {
            return Err(takeover.explain(error));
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
        let mut planned_devices = plan.facts.devices.iter().chain(&plan.facts.ports);
        let has_lost_device =
            planned_devices.any(|device| !now.devices.contains(device) && !now.ports.contains(device));
        if has_lost_device && !plan.rules.tables.is_empty() {
            plan.facts =
                NetnsFacts { devices: now.devices, unnamed: now.unnamed, ports: now.ports, ..plan.facts.clone() };
            plan.recompile();
            has_changed = true;
        }
    }
    Ok(has_changed)
}

/// Like [`commit`], but calls `ready` between validation and commit. Also removes the local shares of the `obsolete`
/// partitions, which are being replaced on another host.
///
/// Nothing is staged before `ready` returns, because it may block for a long time and a process killed meanwhile must leave
/// no rules. A scoped replacement is rebuilt afterwards, so it commits slightly late.
///
/// # Errors
/// Returns the first error from the kernel or from `ready`, after rolling back.
pub(crate) fn commit_when(
    approved: Approved,
    obsolete: &BTreeSet<Name>,
    ready: impl FnOnce(&FaultPlans) -> Result<()>,
) -> Result<LocalFault> {
    let replace = approved.replaces();
    let mut planned = approved.into_plans();
    let before_commit = BeforeCommit::prepare(&mut planned)?;
    let mut prepared = prepare_in_advance(&mut planned, replace, obsolete)?;

    if let Err(error) = ready(&planned) {
        let committer = Committer::unstaged(&planned, replace, obsolete);
        return Err(committer.undo(prepared.as_deref().unwrap_or_default(), error));
    }
    naming::settle(&mut planned);

    // A scope's program may have opened connections during the wait, which the older fault must hand over without a gap.
    let is_scoped = planned.iter().any(|(plan, _)| plan.program.is_some());
    let needs_new_sockets = is_scoped && may_replace(prepared.as_deref());
    if needs_new_sockets {
        prepared = None;
    }

    let mut takeover = Takeover::default();
    let transactions = loop {
        let committer = if needs_new_sockets {
            for (plan, _) in &mut planned {
                plan.preload_open_sockets()?;
            }
            Committer::immediate(&planned, replace, obsolete)
        } else {
            Committer::unstaged(&planned, replace, obsolete)
        };
        let attempt = || match prepared.take() {
            Some(transactions) => committer.commit(transactions),
            None => committer.commit(committer.prepare()?),
        };
        let error = match retry_on_race(SCHEDULED_RETRY_TIMEOUT, attempt) {
            Ok(transactions) => break transactions,
            Err(error) => error,
        };

        let can_retry = naming::take_next(&mut planned, &error)? || takeover.run(&mut planned, &error)?;
        if !can_retry {
            return Err(takeover.explain(error));
        }
    };
    into_committed_rules(planned, before_commit, transactions, &takeover)?.take_effect()
}

/// `prepared` is the result of [`prepare_in_advance`].
fn may_replace(prepared: Option<&[Option<NetnsTransaction>]>) -> bool {
    let Some(transactions) = prepared else { return true };
    transactions.iter().flatten().any(|transaction| !transaction.replaced.is_empty())
}

/// Builds and validates the transactions of a scheduled commit. Returns `None` if that needs a takeover, because the
/// other holder must keep its fault until the commit.
fn prepare_in_advance(
    planned: &mut FaultPlans,
    replace: bool,
    obsolete: &BTreeSet<Name>,
) -> Result<Option<Vec<Option<NetnsTransaction>>>> {
    loop {
        match retry_on_race(RACE_TIMEOUT, || Committer::unstaged(planned, replace, obsolete).prepare()) {
            Ok(transactions) => return Ok(Some(transactions)),
            Err(error) if naming::take_next(planned, &error)? => {}
            Err(error) if recompile_for_kernel(planned, &error)? => {}
            Err(error) if needs_takeover(planned, &error)? => return Ok(None),
            Err(error) => return Err(error),
        }
    }
}

/// Has the kernel validate every namespace's transaction without committing it.
///
/// # Errors
/// Returns the first rejection.
pub(crate) fn validate(approved: &Approved) -> Result<()> {
    let planned = approved.with_sockets();
    let mut copies = match dry_run(planned, approved.replaces()) {
        Err(error) if is_of::<NameTaken>(&error) => naming::trial_copies(planned)?,
        Err(error) if needs_takeover(planned, &error)? => return Ok(()),
        checked => return checked,
    };

    loop {
        match dry_run(&copies, approved.replaces()) {
            Err(error) if naming::take_next(&mut copies, &error)? => {}
            checked => return checked,
        }
    }
}

fn dry_run(planned: &FaultPlans, replace: bool) -> Result<()> {
    let obsolete = BTreeSet::new();
    let committer = Committer::unstaged(planned, replace, &obsolete);
    retry_on_race(RACE_TIMEOUT, || committer.prepare()).map(drop)
}

/// Builds the fault from the plans whose transactions were committed, and completes its rules.
fn into_committed_rules(
    plans: FaultPlans,
    readings: Vec<BeforeCommit>,
    transactions: Vec<Option<NetnsTransaction>>,
    takeover: &Takeover,
) -> Result<CommittedRules> {
    let mut parts = Vec::new();
    let mut before_commit = Vec::new();
    let mut times = Vec::new();
    let mut began = Instant::now();
    for (index, (((plan, nft), reading), transaction)) in plans.into_iter().zip(readings).zip(transactions).enumerate()
    {
        let Some(transaction) = transaction else { continue };
        let Some(committed) = transaction.committed else { continue };

        let mut replaced = transaction.replaced;
        takeover.list_released(index, &mut replaced);
        let took = transaction.took + (committed.at - committed.began);
        log::debug!("committed {} {} ({took:.1?})", plan.fault.name, in_place(&plan.place.label));

        parts.push(LocalPart::new(plan, nft, replaced, took));
        before_commit.push(reading);
        times.push(committed.at);
        began = began.min(committed.began);
    }

    let first_commit = times.iter().min().copied();
    let last_commit = times.iter().max().copied();
    let spread = first_commit.zip(last_commit).map_or(Duration::ZERO, |(first, last)| last - first);
    let fault = LocalFault { parts, spread, last_commit }.complete()?;
    Ok(CommittedRules { fault, before_commit, began })
}
