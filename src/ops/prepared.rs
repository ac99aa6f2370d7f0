//! A fault or partition that is compiled and has passed the safety checks, but is not yet active.

use std::collections::BTreeSet;

use anyhow::{Result, bail};
use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::fault_set::Replacement;
use super::remote::RemotePlan;
use super::sudo::{Call, Sudo, SudoFault};
use crate::error::Usage;
use crate::fault::{Fault, FlapSchedule, Note, Partition};
use crate::inject::{self, Approved, Backend, FaultContext, FaultHandle, LocalBackend};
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
    /// The root session has the plans.
    Sudo(Sudo),
}

/// What a commit would do.
#[derive(Serialize, Deserialize)]
pub(crate) struct Planned {
    /// The namespaces that get rules.
    pub(crate) parts: Vec<PlannedPart>,
    pub(crate) partition: Option<Partition>,
    pub(crate) flap: Option<FlapSchedule>,
    /// The warnings that are known before the commit.
    pub(crate) notes: Vec<Note>,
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
        let mut parts = Vec::new();
        let mut notes = self.context.notes.clone();
        match &mut self.plans {
            Plans::Local(approved) => {
                approved.detect_kernel()?;
                for plan in approved.plans().filter(|plan| plan.has_rules()) {
                    parts.push(PlannedPart {
                        place: plan.place.label.clone(),
                        namespace: plan.place.ns.global_id().ok(),
                        fault: plan.fault.clone(),
                        rules: plan.rules.to_string(),
                    });
                    notes.extend_from_slice(&plan.notes);
                }
            }
            Plans::Remote(remote) => {
                for (place, plan) in remote.plans() {
                    parts.push(PlannedPart {
                        place: place.to_owned(),
                        namespace: None,
                        fault: plan.fault.clone(),
                        rules: plan.rules.clone(),
                    });
                    notes.extend_from_slice(&plan.notes);
                }
            }
            Plans::Sudo(sudo) => return sudo.call(&Call::Describe),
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
            Plans::Sudo(sudo) => sudo.call(&Call::Validate),
        }
    }

    /// Which older faults of this process the commit may replace.
    pub(crate) fn replacement(&self) -> Replacement {
        let names = match &self.plans {
            Plans::Local(approved) => approved.plans().map(|plan| plan.fault.name.clone()).collect(),
            Plans::Remote(remote) => remote.plans().map(|(_, plan)| plan.fault.name.clone()).collect(),
            // The root session inspects its faults itself.
            Plans::Sudo(_) => return Replacement::default(),
        };
        Replacement { names, of_overlapping: self.replaces, is_remote: self.is_remote() }
    }

    /// Activates the fault everywhere, or nowhere. A remote commit takes a while, and is rolled back if `is_interrupted`.
    pub(crate) fn commit(self, is_interrupted: impl FnMut() -> bool) -> Result<FaultHandle> {
        let backend: Box<dyn Backend> = match self.plans {
            Plans::Local(approved) => Box::new(LocalBackend::commit(approved, self.flap)?),
            Plans::Remote(remote) => Box::new(remote.commit(is_interrupted)?),
            Plans::Sudo(sudo) => Box::new(SudoFault::commit(sudo, None)?),
        };
        Ok(FaultHandle::new(backend, self.context))
    }

    /// Lets the kernel validate the rules, and commits them at `start`. Calls `after_wait` once that time has come.
    pub(crate) fn commit_at(self, start: Timestamp, after_wait: impl FnOnce() -> Result<()>) -> Result<FaultHandle> {
        let backend: Box<dyn Backend> = match self.plans {
            Plans::Local(mut approved) => {
                approved.set_start(start);
                let wait = |_: &_| wait_until(start).and_then(|()| after_wait());
                Box::new(LocalBackend::steady(inject::commit_when(approved, &BTreeSet::new(), wait)?))
            }
            Plans::Remote(_) => bail!(no_start_time()),
            Plans::Sudo(sudo) => {
                let fault = Box::new(SudoFault::commit(sudo, Some(start))?);
                if let Err(error) = after_wait() {
                    return Err(fault.roll_back(error));
                }
                fault
            }
        };
        Ok(FaultHandle::new(backend, self.context))
    }

    /// For a session, whose namespaces are all on this host.
    pub(crate) fn commit_locally(self) -> Result<FaultHandle<LocalBackend>> {
        let Plans::Local(approved) = self.plans else { bail!("internal error: a session prepared a remote fault") };
        Ok(FaultHandle::new(Box::new(LocalBackend::commit(approved, self.flap)?), self.context))
    }
}

/// Sleeps until this time of the wall clock.
pub(crate) fn wait_until(at: Timestamp) -> Result<()> {
    wait_for_wall_clock(at.duration_since(Timestamp::UNIX_EPOCH).try_into().unwrap_or_default())
}

pub(crate) fn no_start_time() -> Usage {
    Usage("--at is not supported with remote nodes; their commits are already synchronized".into())
}
