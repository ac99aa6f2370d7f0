//! Operations through sessions on other hosts.
//!
//! For a fault, every host first compiles and validates its part. Then all get the same commit time, each by its own
//! clock. Every part has a lease, because the fault may cut the connection that would heal it.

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
