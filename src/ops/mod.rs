//! The operations: inject, partition, heal, renew, status, probe and verify.
//!
//! Each takes a typed request, works on this host or through remote sessions, and returns a typed report. The command
//! line, sessions and scenarios all call these functions. Nothing here prints.

mod dropped;
mod fault;
mod handle;
mod heal;
mod partition;
mod prepared;
mod probe;
mod remote;
mod renew;
mod request;
mod stale;
mod status;
mod subject;
mod targets;
mod verify;

pub(crate) use dropped::DropReport;
pub(crate) use fault::prepare_fault;
pub(crate) use handle::{CommittedPart, FaultHandle, HealedFault};
pub(crate) use heal::{FaultLocation, HealReport, heal};
pub(crate) use partition::prepare_partition;
pub(crate) use prepared::{PlannedPart, Prepared};
pub(crate) use probe::{probe, probe_once};
pub(crate) use remote::{NodeFailures, RemoteFault, SessionReport, plan_part};
pub(crate) use renew::{RenewReport, renew};
pub(crate) use request::{HealRequest, ProbeRequest, RenewRequest};
pub(crate) use status::{FaultStatus, StatusReport, status};
pub(crate) use subject::{resolve_roles, resolve_subjects, roles};
pub(crate) use targets::{Place, Scope, Targets};
pub(crate) use verify::{FaultVerdict, VerifyReport, readable_reason, verify};

pub(crate) use crate::inject::FlapEvent;
