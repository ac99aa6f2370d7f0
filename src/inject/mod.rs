//! Faults in the network namespaces of this host: plan, preflight, commit, list, renew and heal.
//!
//! This layer knows namespaces and addresses but no clusters, and prints nothing.

mod commit;
mod companion;
mod evidence;
mod fault_plan;
mod flap;
mod handle;
mod heal;
mod netns;
mod observer;
mod plan;
mod preflight;
mod prepare;
mod read;
mod scope;
mod slow;
mod transaction;

pub(crate) use commit::local_fault::LocalFault;
pub(crate) use commit::{commit_when, validate};
pub(crate) use evidence::escape::{FaultView, Listing, LocatedNode, Nodes, PartitionNamespace, RemoteView, ShareCount};
pub(crate) use evidence::leak::{LeakProbe, describe_failed_leak_check};
pub(crate) use evidence::listed::ListedEvidence;
pub(crate) use evidence::scope::contacts;
pub(crate) use evidence::shared::SharedReadings;
pub(crate) use evidence::verdict::{Cause, EarlyEnd, FaultEvidence, Verdict, describe_contacts, describe_gap};
pub(crate) use evidence::witness::UnreadCloses;
pub(crate) use flap::{FlapEvent, FlapReport, Transition, apply as apply_flap, lease as flap_lease};
pub(crate) use handle::backend::Backend;
pub(crate) use handle::commit_report::{CommitResult, HostCommit, Injected, InjectedPart};
pub(crate) use handle::local::LocalBackend;
pub(crate) use handle::state::HealedFault;
pub(crate) use handle::{FaultContext, FaultHandle};
pub(crate) use heal::renew::renew;
pub(crate) use heal::{concerns, find_active, heal, is_about, may_be_peer};
pub(crate) use netns::containers::owners;
pub(crate) use netns::kernel::detect as detect_kernel;
pub(crate) use netns::localhost::{served_missing_localhost, without_idle_localhost};
pub(crate) use netns::processes::{connects_from_other_address, ports_served_at};
pub(crate) use netns::sockets::Sockets;
pub(crate) use netns::target::{NetnsSelector, NetnsTarget, deduplicate, everywhere, look_up, routable_addresses};
pub(crate) use observer::{CLIENT_MARKER, ClientObserver, Exchange, Flow, PeerConnection, Sample};
pub(crate) use plan::moving_addresses::taken_over;
pub(crate) use plan::process::unaffected_connections;
pub(crate) use preflight::fallback::cost as fallback_cost;
pub(crate) use preflight::{Approved, check_remote_lockout, is_host_network};
pub(crate) use prepare::fault::{PlanOptions, plan_fault};
pub(crate) use prepare::itself::server_addresses;
pub(crate) use prepare::partition::{block_inbound, node_facts, partition_faults, plan_partition, plan_share};
pub(crate) use prepare::published::unblocked_ports_note;
pub(crate) use read::active::{ActiveFault, heal_caveat, overlap_note};
pub(crate) use read::counters::{BothHits, Hits, Packets};
pub(crate) use read::document::{FaultDocument, Peer};
pub(crate) use read::facts::{DEFAULT_QUEUE, read as read_facts};
pub(crate) use read::survey::{Survey, Surveyed, faults_of, is_closed, read};
pub(crate) use scope::{Program, sweep as sweep_scopes};
pub(crate) use slow::Dropped;
pub(crate) use transaction::conflicts;

#[cfg(test)]
pub(crate) use handle::fake;
