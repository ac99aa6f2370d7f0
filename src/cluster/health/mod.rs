//! Checks all members concurrently. Three questions are kept apart:
//!
//! - *live*: does the member's process respond?
//! - *able*: does it reach enough voters to form a quorum?
//! - *quorum*: does the cluster answer through it?

mod command;
mod cross_check;
mod deadlock;
mod etcd_member;
mod identity;
mod member;
mod membership;
mod monitor;
mod problems;
mod replication;
mod role;
mod snapshot;
mod udp;
mod vitals;

pub(crate) use deadlock::stateful_set_deadlock;
pub(crate) use etcd_member::EtcdMember;
pub(crate) use member::{HealthQuery, answer_query};
pub(crate) use monitor::{HEALTH_TIMEOUT, Observer, check_health, check_vitals, poll_health, validate_members};
pub(crate) use role::Role;
pub(crate) use snapshot::Snapshot;
pub(crate) use vitals::Vitals;
