//! Operations through sessions on other hosts.
//!
//! For a fault, every host first compiles and validates its part. Then all get the same commit time, each by its own
//! clock. Every part has a lease, because the fault may cut the connection that would heal it.
//!
//! With only `--for`, the lease is the fault's duration. Other faults have a short lease that the controller renews, so
//! they must not cut the connection. Every host must confirm its commit, unless the fault cuts its login (see `login`).
//! A host that has stalled until the rollback no longer commits.

mod call;
mod fault;
mod host;
mod host_plan;
mod login;
mod naming;
mod node_fault;
mod validate;

pub(crate) use call::SessionReport;
pub(super) use call::{Operation, call, call_all};
pub(crate) use host::NodeFailures;
pub(crate) use host_plan::plan_part;
pub(super) use validate::{RemotePlan, prepare_fault, prepare_partition};
