//! Faults in the network namespaces of this host: plan, preflight, commit, list, renew and heal.
//!
//! This layer knows namespaces and addresses but no clusters, and prints nothing.

mod active;
mod commit;
mod companion;
mod connections;
mod counters;
mod document;
mod except;
mod facts;
mod fallback;
mod flap;
mod heal;
mod injected;
mod itself;
mod keepalive;
mod kernel;
mod machine;
mod naming;
mod owned;
mod owner;
mod partition;
mod plan;
mod preflight;
mod processes;
mod removal;
mod renew;
mod request;
mod restart;
mod resume;
mod routing;
mod slow;
mod sockets;
mod survey;
mod tables;
mod target;
mod transaction;
mod transit;

pub(crate) use active::ActiveFault;
pub(crate) use commit::{commit, commit_when, validate};
pub(crate) use companion::is_missing as is_companion_missing;
pub(crate) use connections::Closed;
pub(crate) use counters::{BothHits, Hits, Packets};
pub(crate) use document::{FaultDocument, Peer};
pub(crate) use facts::{DEFAULT_QUEUE, read as read_facts};
pub(crate) use fallback::cost as fallback_cost;
pub(crate) use flap::{
    FlapEvent, FlapReport, FlapRunner, Flapping, Transition, apply as apply_flap, lease as flap_lease,
};
pub(crate) use heal::{concerns, find_active, heal, is_about, outlines};
pub(crate) use injected::{LocalFault, LocalPart, overlap_note};
pub(crate) use kernel::detect as detect_kernel;
pub(crate) use naming::NameTaken;
pub(crate) use owned::OwnedFault;
pub(crate) use owner::owners;
pub(crate) use partition::{block_inbound, node_facts, partition_faults, plan_partition, plan_share};
pub(crate) use preflight::{Approved, check_remote_lockout, is_host_network};
pub(crate) use processes::{not_affected, ports_served_at};
pub(crate) use renew::renew;
pub(crate) use request::{PlanOptions, plan_fault};
pub(crate) use restart::Departure;
pub(crate) use slow::Dropped;
pub(crate) use sockets::Sockets;
pub(crate) use survey::{Survey, Surveyed, faults_of, is_closed, read};
pub(crate) use target::{NetnsTarget, Selector, deduplicate, everywhere, look_up};
pub(crate) use transaction::is_met;
