//! A fault or partition that is compiled and has passed the safety checks, but is not yet active.

use std::collections::BTreeSet;
use std::fmt::Display;

use anyhow::{Result, bail};
use jiff::Timestamp;

use super::handle::{Backend, FaultHandle};
use super::remote::RemotePlan;
use crate::error::Usage;
use crate::fault::{Fault, FlapSchedule, Partition};
use crate::inject::{self, Approved, FlapRunner, Flapping};

pub(crate) struct Prepared {
    pub(super) plans: Plans,
    pub(crate) flap: Option<FlapSchedule>,
    pub(crate) partition: Option<Partition>,
    /// Nodes that the partition would include if they were running.
    pub(super) left_out: Vec<String>,
    pub(super) notes: Vec<String>,
}

pub(super) enum Plans {
    Local(Approved),
    Remote(RemotePlan),
}

/// The rules for one namespace.
pub(crate) struct PlannedPart<'a> {
    pub(crate) place: &'a str,
    /// The global id of a local namespace.
    pub(crate) namespace: Option<String>,
    pub(crate) fault: &'a Fault,
    /// As text for `nft -f`.
    pub(crate) rules: &'a dyn Display,
    notes: &'a [String],
}

impl Prepared {
    /// The namespaces that get rules.
    pub(crate) fn parts(&self) -> Vec<PlannedPart<'_>> {
        let mut parts = Vec::new();
        match &self.plans {
            Plans::Local(approved) => {
                for plan in approved.plans().filter(|plan| plan.has_rules()) {
                    let (place, namespace) = (&plan.place.label, plan.place.ns.global_id().ok());
                    parts.push(PlannedPart {
                        place,
                        namespace,
                        fault: &plan.fault,
                        rules: &plan.rules,
                        notes: &plan.notes,
                    });
                }
            }
            Plans::Remote(remote) => {
                for (place, plan) in remote.plans() {
                    parts.push(PlannedPart {
                        place,
                        namespace: None,
                        fault: &plan.fault,
                        rules: &plan.rules,
                        notes: &plan.notes,
                    });
                }
            }
        }
        parts
    }

    /// Makes [`parts`](Self::parts) return the rules that a commit would use. Remote nodes have done so already.
    pub(crate) fn for_this_kernel(mut self) -> Result<Self> {
        if let Plans::Local(approved) = &mut self.plans {
            approved.detect_kernel()?;
        }
        Ok(self)
    }

    pub(crate) fn is_remote(&self) -> bool {
        matches!(self.plans, Plans::Remote(_))
    }

    /// The warnings that are known before the commit.
    pub(crate) fn notes(&self) -> Vec<String> {
        self.notes.iter().chain(self.parts().iter().flat_map(|part| part.notes)).cloned().collect()
    }

    /// Activates the fault everywhere, or nowhere. A remote commit takes a while, and is rolled back if `is_interrupted`.
    pub(crate) fn commit(self, is_interrupted: impl FnMut() -> bool) -> Result<FaultHandle> {
        let backend = match (self.plans, self.flap) {
            (Plans::Local(approved), None) => Backend::Local(inject::commit(approved)?),
            (Plans::Local(approved), Some(schedule)) => {
                Backend::Flap(FlapRunner::new(Flapping::commit(approved)?, schedule))
            }
            (Plans::Remote(remote), _) => Backend::Remote(remote.commit(is_interrupted)?),
        };
        Ok(FaultHandle::new(backend, self.left_out, self.notes))
    }

    /// Lets the kernel validate the rules, calls `wait` to sleep until `start`, and commits.
    pub(crate) fn commit_at(self, start: Timestamp, wait: impl FnOnce() -> Result<()>) -> Result<FaultHandle> {
        let mut approved = self.plans.into_local()?;
        approved.set_start(start);
        let fault = inject::commit_when(approved, &BTreeSet::new(), |_| wait())?;
        Ok(FaultHandle::new(Backend::Local(fault), self.left_out, self.notes))
    }

    /// Fails if [`commit_at`](Self::commit_at) would fail now.
    pub(crate) fn validate(&self) -> Result<()> {
        match &self.plans {
            Plans::Local(approved) => inject::validate(approved),
            Plans::Remote(_) => bail!(no_start_time()),
        }
    }

    /// For a session, whose namespaces are all on this host.
    pub(crate) fn into_local(self) -> Result<Approved> {
        self.plans.into_local()
    }
}

impl Plans {
    fn into_local(self) -> Result<Approved> {
        match self {
            Self::Local(approved) => Ok(approved),
            Self::Remote(_) => bail!(no_start_time()),
        }
    }
}

fn no_start_time() -> Usage {
    Usage("--at is not supported with remote nodes; their commits are already synchronized".into())
}
