//! The operations: inject, partition, heal, renew, status, probe, verify, health checks and doctor.
//!
//! Each takes a typed request and returns a typed report. It works in this process, through remote sessions or through
//! the root session. The command line, sessions and scenarios all call these functions. Nothing here prints.

mod doctor;
mod dropped;
mod executor;
mod fault_set;
mod heal;
mod heal_verdict;
mod health;
mod inside;
mod nodes;
mod observer;
mod prepared;
mod probe;
mod remote;
mod renew;
mod request;
mod resolve;
mod roles;
mod status;
mod subject;
mod sudo;
mod targets;
mod verify;

pub(crate) use doctor::{Finding, Severity, examine, example_fault};
pub(crate) use dropped::DropReport;
pub(crate) use executor::{Credentials, Executor};
pub(crate) use fault_set::FaultSet;
pub(crate) use heal::{FaultLocation, HealReport, heal, heal_with_evidence};
pub(crate) use health::{HealthWatch, QuorumReport};
pub(crate) use inside::{Inside, node_hosts};
pub(crate) use observer::ObserverHandle;
pub(crate) use prepared::{Planned, PlannedPart, Prepared, no_start_time, wait_until};
pub(crate) use probe::{prepare_single_probe, probe, probe_once};
pub(crate) use remote::{NodeFailures, SessionReport, plan_part};
pub(crate) use renew::{RenewReport, renew};
pub(crate) use request::{
    EtcdMembers, HealRequest, HealthRequest, Injection, ObserveRequest, PrepareOptions, ProbeCall, ProbeRequest,
    RenewRequest, Subject, Subjects,
};
pub(crate) use resolve::fault::prepare_fault;
pub(crate) use resolve::lab_route::lacks_lab_route;
pub(crate) use roles::{is_host_name, nodes_with_roles, peer_roles, roles};
pub(crate) use status::{FaultStatus, StatusReport, status};
pub(crate) use subject::{expand_aliases, expand_selectors, peer_selectors};
pub(crate) use sudo::{Call, FaultCall, ObserverCall};
pub(crate) use targets::{SearchSelector, SearchTargets, TargetSelector, Targets};
pub(crate) use verify::{FaultVerdict, VerifyReport, readable_reason, verify};
