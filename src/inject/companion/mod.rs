//! Companion faults, which cut the traffic that NAT outside the target hides from the target's own rules.
//!
//! A pod that connects to a Service never sees the backend's address, because its node does the DNAT. A fault in the
//! pod therefore gets a companion on the node: the same fault, limited to the pod's addresses and to NATed connections.
//!
//! A companion is committed after its fault and healed before it, so killing playdead cannot orphan it.
//!
//! It follows the NAT rules that existed at the injection, and its hits count for the main fault. `heal` can remove it
//! only if it can see the host's namespace.

mod attach;
mod find;
mod links;
mod transaction;

pub(super) use attach::Companions;
pub(super) use find::{find, is_missing};
pub(super) use links::upstream_addresses;
pub(super) use transaction::{commit, undo};
