//! What the search for witnesses needs before a commit.
//!
//! A scheduled commit does all of this before it waits for its time, because a listing would make the commit late.

use std::collections::HashSet;
use std::time::Duration;

use super::judge::{Flow, SocketTable};
use super::read;
use crate::fault::{HitCheck, Kind};
use crate::inject::evidence::surroundings::Surroundings;
use crate::inject::fault_plan::{FaultPlan, FaultPlans};

/// The sockets of one namespace before its rules are committed.
pub(in crate::inject) struct BeforeCommit {
    /// See [`AtStart::live_senders`](super::judge::AtStart::live_senders).
    pub(super) live_senders: HashSet<Flow>,
}

impl BeforeCommit {
    /// Returns one reading for each plan. If hits are required, this first waits until the pending ACKs have been sent.
    pub(in crate::inject) fn read(plans: &FaultPlans) -> Vec<Self> {
        let mut readings = Vec::new();
        let mut wait = Duration::ZERO;
        for (plan, _) in plans {
            let waits_for_acks = plan.fault.hit_check == HitCheck::Required;
            let sockets = if waits_for_acks || can_reset(plan) { list(plan) } else { SocketTable::default() };
            if waits_for_acks {
                wait = wait.max(sockets.time_until_acknowledged(&plan.fault));
            }
            readings.push(Self::of(plan, &sockets));
        }
        if wait.is_zero() {
            return readings;
        }

        std::thread::sleep(wait);
        for (reading, (plan, _)) in readings.iter_mut().zip(plans) {
            if can_reset(plan) {
                *reading = Self::of(plan, &list(plan));
            }
        }
        readings
    }

    fn of(plan: &FaultPlan, sockets: &SocketTable) -> Self {
        Self { live_senders: if can_reset(plan) { sockets.live_senders() } else { HashSet::new() } }
    }
}

/// Whether the fault gets a verdict, and its rules can reset a connection.
fn can_reset(plan: &FaultPlan) -> bool {
    let resets = matches!(plan.fault.kind, Kind::DeadProcess(_) | Kind::Rebooted | Kind::Unreachable(_));
    resets && plan.fault.hit_check.is_judged()
}

/// The start of the search reports sockets that cannot be listed.
fn list(plan: &FaultPlan) -> SocketTable {
    if !plan.has_rules() {
        return SocketTable::default();
    }
    read::sockets(&Surroundings::of(plan)).unwrap_or_default()
}
