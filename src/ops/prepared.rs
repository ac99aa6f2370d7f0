//! A fault or partition that is compiled and has passed the safety checks, but is not yet active.

use std::collections::BTreeSet;

use anyhow::{Result, bail};
use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::handle::backend::Backend;
use super::handle::{FaultContext, FaultHandle};
use super::remote::RemotePlan;
use super::sudo::{Call, Sudo, SudoFault};
use crate::error::Usage;
use crate::fault::{Fault, FlapSchedule, Lifetime, Partition};
use crate::inject::{self, Approved, Handle};
use crate::linux::timer::wait_for_wall_clock;

pub(crate) struct Prepared {
    pub(super) plans: Plans,
    pub(crate) flap: Option<FlapSchedule>,
    /// Whether the commit replaces overlapping faults, besides the one of the same name.
    pub(super) replaces: bool,
    pub(super) context: FaultContext,
}

pub(super) enum Plans {
    Local(Approved),
    Remote(RemotePlan),
    /// The root session has the plans for a request with this lifetime.
    Sudo(Sudo, Lifetime),
}

/// What a commit would do.
#[derive(Serialize, Deserialize)]
pub(crate) struct Planned {
    /// The namespaces that get rules.
    pub(crate) parts: Vec<PlannedPart>,
    pub(crate) partition: Option<Partition>,
    pub(crate) flap: Option<FlapSchedule>,
    /// The warnings that are known before the commit.
    pub(crate) notes: Vec<String>,
}

/// The rules for one namespace.
#[derive(Serialize, Deserialize)]
pub(crate) struct PlannedPart {
    pub(crate) place: String,
    /// The global id of a local namespace.
    pub(crate) namespace: Option<String>,
    pub(crate) fault: Fault,
    /// As text for `nft -f`.
    pub(crate) rules: String,
}

impl Prepared {
    /// Returns the rules that a commit would use on this kernel.
    pub(crate) fn describe(&mut self) -> Result<Planned> {
        let (mut parts, mut notes) = (Vec::new(), self.context.notes.clone());
        match &mut self.plans {
            Plans::Local(approved) => {
                approved.detect_kernel()?;
                for plan in approved.plans().filter(|plan| plan.has_rules()) {
                    let (place, namespace) = (plan.place.label.clone(), plan.place.ns.global_id().ok());
                    parts.push(PlannedPart {
                        place,
                        namespace,
                        fault: plan.fault.clone(),
                        rules: plan.rules.to_string(),
                    });
                    notes.extend_from_slice(&plan.notes);
                }
            }
            Plans::Remote(remote) => {
                for (place, plan) in remote.plans() {
                    let (fault, rules) = (plan.fault.clone(), plan.rules.clone());
                    parts.push(PlannedPart { place: place.to_owned(), namespace: None, fault, rules });
                    notes.extend_from_slice(&plan.notes);
                }
            }
            Plans::Sudo(sudo, _) => return sudo.call(&Call::Describe),
        }
        Ok(Planned { parts, partition: self.context.partition.clone(), flap: self.flap, notes })
    }

    pub(crate) fn is_remote(&self) -> bool {
        matches!(self.plans, Plans::Remote(_))
    }

    /// Fails if the kernel would reject the commit now. Remote nodes have checked that while they prepared their parts.
    pub(crate) fn validate(&mut self) -> Result<()> {
        match &mut self.plans {
            Plans::Local(approved) => approved.detect_kernel().and_then(|()| inject::validate(approved)),
            Plans::Remote(_) => Ok(()),
            Plans::Sudo(sudo, _) => sudo.call(&Call::Validate),
        }
    }

    /// Takes the evidence about an older fault of the same holder, if the commit may delete its tables.
    pub(crate) fn inspect<B: Backend + ?Sized>(&self, name: &str, older: &mut FaultHandle<B>) {
        let is_same = |fault: &Fault| fault.name.as_str() == name;
        let may_replace = match &self.plans {
            Plans::Local(approved) => self.replaces || approved.plans().any(|plan| is_same(&plan.fault)),
            Plans::Remote(remote) => self.replaces || remote.plans().any(|(_, plan)| is_same(&plan.fault)),
            Plans::Sudo(..) => false,
        };
        if may_replace { older.record_early_ends() } else { older.check_planned_end() }
    }

    /// Activates the fault everywhere, or nowhere. A remote commit takes a while, and is rolled back if `is_interrupted`.
    pub(crate) fn commit(self, is_interrupted: impl FnMut() -> bool) -> Result<FaultHandle> {
        let backend: Box<dyn Backend> = match self.plans {
            Plans::Local(approved) => local(Handle::commit(approved, self.flap)?, &self.context),
            Plans::Remote(remote) => Box::new(remote.commit(is_interrupted)?),
            Plans::Sudo(sudo, lifetime) => Box::new(SudoFault::commit(sudo, None, lifetime)?),
        };
        Ok(FaultHandle::new(backend, self.context))
    }

    /// Lets the kernel validate the rules, and commits them at `start`. Calls `after_wait` once that time has come.
    pub(crate) fn commit_at(self, start: Timestamp, after_wait: impl FnOnce() -> Result<()>) -> Result<FaultHandle> {
        let backend: Box<dyn Backend> = match self.plans {
            Plans::Local(mut approved) => {
                approved.set_start(start);
                let wait = |_: &_| wait_until(start).and_then(|()| after_wait());
                local(Handle::steady(inject::commit_when(approved, &BTreeSet::new(), wait)?), &self.context)
            }
            Plans::Remote(_) => bail!(no_start_time()),
            Plans::Sudo(sudo, lifetime) => {
                let fault = Box::new(SudoFault::commit(sudo, Some(start), lifetime)?);
                if let Err(error) = after_wait() {
                    return Err(fault.roll_back(error));
                }
                fault
            }
        };
        Ok(FaultHandle::new(backend, self.context))
    }

    /// For a session, whose namespaces are all on this host.
    pub(crate) fn commit_locally(self) -> Result<FaultHandle<Handle>> {
        let Plans::Local(approved) = self.plans else { bail!("internal error: a session prepared a remote fault") };
        Ok(FaultHandle::new(local(Handle::commit(approved, self.flap)?, &self.context), self.context))
    }
}

fn local(mut handle: Handle, context: &FaultContext) -> Box<Handle> {
    // Kubernetes may replace a pod on another host.
    handle.targets_can_move = context.cluster.has_kube_pods();
    Box::new(handle)
}

/// Sleeps until this time of the wall clock.
pub(crate) fn wait_until(at: Timestamp) -> Result<()> {
    wait_for_wall_clock(at.duration_since(Timestamp::UNIX_EPOCH).try_into().unwrap_or_default())
}

pub(crate) fn no_start_time() -> Usage {
    Usage("--at is not supported with remote nodes; their commits are already synchronized".into())
}
