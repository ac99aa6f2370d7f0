//! Operations through sessions on other hosts.
//!
//! For a fault, every host first compiles and validates its part. Then all get the same commit time, each by its own
//! clock. Every part has a lease, because the fault may cut the connection that would heal it.
//!
//! With only `--for`, the lease is the fault's duration. A host that does not confirm its commit then causes only a
//! note, because a host that was cut off looks the same as one that has stalled. Other faults have a short lease that
//! the controller renews, so they must not cut the connection and every host must confirm. If a stalled host commits
//! after a rollback, its lease ends the fault.

mod call;
mod fault;
mod host;
mod host_plan;
mod naming;
mod node_fault;
mod validate;

pub(crate) use call::SessionReport;
pub(super) use call::{Operation, call, call_all};
pub(crate) use host::NodeFailures;
pub(crate) use host_plan::plan_part;
pub(super) use validate::{RemotePlan, prepare_fault, prepare_partition};
