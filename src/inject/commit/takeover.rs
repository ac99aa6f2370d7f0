//! Replaces faults that another playdead process holds.
//!
//! Only the holder's socket can delete their tables, and the new fault may need the same name. So the new rules are
//! first committed under a temporary name, as a *successor*. A signal then wakes the holder, which finds the successor
//! and heals its own fault. The real commit finally replaces the successor, so the peer is never healthy in between.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Error, Result, bail, ensure};

use crate::error::is_of;
use crate::fault::{Fault, Lifetime, Name, in_place};
use crate::inject::fault_plan::{FaultPlan, FaultPlans};
use crate::inject::heal::holder::{wake, wakeable_holder};
use crate::inject::preflight::fallback;
use crate::inject::read::active::ActiveFault;
use crate::inject::read::survey::complete;
use crate::inject::read::tables::{Tables, outline, search};
use crate::inject::transaction::{HeldByOther, RACE_TIMEOUT, conflicts, delete_tables, retry_on_race};
use crate::linux::netlink::nft::Nft;
use crate::linux::process::child::poll_until;
use crate::nft::compile;
use crate::nft::encode::Builder;

/// How long a holder may take to heal its fault.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_DELAY: Duration = Duration::from_millis(5);

/// The successors that this process has committed. Dropping this removes those that the real commit has not replaced.
#[derive(Default)]
pub(super) struct Takeover {
    successors: Vec<Successor>,
    /// The faults that their holders have healed.
    released: Vec<HeldFault>,
    deadline: Option<Instant>,
}

struct Successor {
    nft: Arc<Nft>,
    name: Name,
}

/// A fault of another socket that a plan replaces.
struct HeldFault {
    plan_index: usize,
    fault: ActiveFault,
}

impl Takeover {
    /// If `error` says that the plans replace held faults, makes their holders heal them. Returns whether to try again.
    pub(in crate::inject) fn run(&mut self, planned: &mut FaultPlans, error: &Error) -> Result<bool> {
        if !is_of::<HeldByOther>(error) {
            return Ok(false);
        }

        let deadline = *self.deadline.get_or_insert_with(|| Instant::now() + RELEASE_TIMEOUT);
        let held = find_held(planned)?;
        if held.is_empty() {
            // The holder is still healing the rest of a partition, or another takeover is in progress.
            std::thread::sleep(RETRY_DELAY);
            return Ok(Instant::now() < deadline);
        }

        fallback::detect(planned)?;
        for (index, (plan, nft)) in planned.iter().enumerate() {
            if held.iter().any(|one| one.plan_index == index) {
                self.commit_successor(plan, nft).with_context(|| in_place(&plan.place.label))?;
            }
        }

        for HeldFault { plan_index, fault } in &held {
            let (plan, _) = &planned[*plan_index];
            if let Some(holder) = wakeable_holder(&plan.place, fault)? {
                wake(holder)?;
            }
        }

        for HeldFault { plan_index, fault } in &held {
            let (_, nft) = &planned[*plan_index];
            ensure!(
                poll_until(deadline, || is_released(nft, fault)),
                "cannot replace {}: the process that holds it is stopped or busy",
                fault.name
            );
        }
        self.released.extend(held);
        Ok(true)
    }

    fn commit_successor(&mut self, plan: &FaultPlan, nft: &Arc<Nft>) -> Result<()> {
        let name = plan.fault.name.successor();
        if self.successors.iter().any(|successor| Arc::ptr_eq(&successor.nft, nft) && successor.name == name) {
            return Ok(());
        }

        let fault = Fault { name: name.clone(), lifetime: Lifetime::Held, ..plan.fault.clone() };
        let rules = compile(&fault, &plan.facts);

        // Another process may be taking over the same name.
        retry_on_race(RACE_TIMEOUT, || {
            let mut batch = Builder::new(plan.facts.loopback);
            batch.add(&rules);
            nft.commit(&batch.finalize())
        })?;

        self.successors.push(Successor { nft: Arc::clone(nft), name });
        Ok(())
    }

    /// Adds to the error of a failed commit which faults have already ended for it.
    pub(super) fn explain(&self, error: Error) -> Error {
        if self.released.is_empty() {
            return error;
        }
        let released = describe_released(self.released.iter().map(|held| &held.fault));
        error.context(format!("the commit failed{released}"))
    }

    /// Corrects the list of what a plan has replaced, in which the kernel shows the successor instead.
    pub(super) fn list_released(&self, index: usize, replaced: &mut Vec<ActiveFault>) {
        replaced.retain(|fault| !fault.name.is_successor());
        replaced.extend(self.released.iter().filter(|held| held.plan_index == index).map(|held| held.fault.clone()));
    }
}

impl Drop for Takeover {
    fn drop(&mut self) {
        for Successor { nft, name } in &self.successors {
            let Ok(tables) = Tables::named(nft, name) else { continue };
            let Some(left) = tables.outline().pop() else { continue };

            let mut batch = Builder::new(0);
            delete_tables(&mut batch, &left);
            // If this fails, the tables end with their socket.
            let _ = nft.commit(&batch.finalize());
        }
    }
}

/// Whether the fault's tables are gone. A later fault of the same name has another start time.
fn is_released(nft: &Nft, fault: &ActiveFault) -> bool {
    let Ok(tables) = Tables::named(nft, &fault.name) else { return false };
    !tables.outline().iter().any(|found| found.since() == fault.since())
}

/// The end of a sentence about a rollback, which cannot restore what other holders have healed.
pub(super) fn describe_released<'a>(released: impl Iterator<Item = &'a ActiveFault>) -> String {
    let names: BTreeSet<_> = released.map(|fault| fault.name.to_string()).collect();
    if names.is_empty() { String::new() } else { format!(", but {} stays healed", Vec::from_iter(names).join(", ")) }
}

/// Whether `error` says that the plans replace held faults. Fails if [`Takeover::run`] could not free them.
pub(super) fn needs_takeover(planned: &FaultPlans, error: &Error) -> Result<bool> {
    if !is_of::<HeldByOther>(error) {
        return Ok(false);
    }
    find_held(planned)?;
    Ok(true)
}

/// The faults that the plans replace and other sockets hold. Fails if a holder cannot be asked to heal its fault.
fn find_held(planned: &FaultPlans) -> Result<Vec<HeldFault>> {
    let mut held = Vec::new();
    for (index, (plan, nft)) in planned.iter().enumerate() {
        let port = nft.port()?;
        let mut others = outline(nft)?;
        others.retain(|other| other.owner.is_some_and(|owner| owner != port));
        others.retain(|other| !other.name.is_companion() && !other.name.is_successor());

        for other in complete(nft, others)?.into_iter().filter(|other| conflicts(other, &plan.fault)) {
            if !plan.has_rules() {
                bail!("cannot replace {} {}: use another --name", other.name, in_place(&plan.place.label));
            }
            wakeable_holder(&plan.place, &other)?;
            held.push(HeldFault { plan_index: index, fault: other });
        }
    }
    Ok(held)
}

/// Whether another process has committed a successor of the plan's fault.
pub(in crate::inject) fn has_successor(plan: &FaultPlan) -> Result<bool> {
    // The thread of a flap uses the plan's own socket.
    let nft = Nft::open(&plan.place.ns)?;
    let successors = complete(&nft, search(&nft, |other| other.name.is_successor())?)?;
    Ok(successors.iter().any(|other| other.name == plan.fault.name.successor() || conflicts(other, &plan.fault)))
}
