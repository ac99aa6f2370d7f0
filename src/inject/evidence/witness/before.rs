//! What the search for witnesses needs before a commit.
//!
//! A scheduled commit does all of this before it waits for its time, because a listing would make the commit late.
//!
//! If a fault drops a delayed ACK, the sender repeats old data, which looks like a new request. So the commit waits for
//! pending ACKs if hits may be required. Without that wait, data on such a connection counts only if the sender has
//! visibly written more.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use anyhow::Result;

use super::client_watch::ClientWatch;
use super::judge::{Flow, SocketTable};
use super::leftovers::Leftovers;
use super::listing::{sockets, sockets_with_clients};
use crate::fault::{HitCheck, Kind};
use crate::inject::evidence::surroundings::Surroundings;
use crate::inject::fault_plan::{FaultPlan, FaultPlans};
use crate::linux::netlink::sockets::Socket;

/// The sockets of one namespace before its rules are committed. See [`AtStart`](super::judge::AtStart) for the fields.
#[derive(Default)]
pub(in crate::inject) struct BeforeCommit {
    pub(super) stale_senders: Option<HashSet<Flow>>,
    pub(super) written_before_wait: HashMap<Flow, u64>,
    pub(super) had_unread: HashSet<u64>,
    /// The clients that the fault may reset at any time, even before its first listing, because they retransmit.
    pub(super) stuck_clients: Vec<Socket>,
    /// Follows them, and those that are about to retransmit.
    pub(super) clients: ClientWatch,
}

impl BeforeCommit {
    /// Adds the leftovers of earlier faults to the plans, and returns one reading for each. If hits are required, this
    /// waits until the pending ACKs have been sent.
    pub(in crate::inject) fn prepare(plans: &mut FaultPlans) -> Result<Vec<Self>> {
        let mut all_leftovers = Vec::new();
        let mut orphans = None;
        let mut fresh_listing = None;
        for (plan, _) in plans.iter() {
            let surroundings = Surroundings::of(plan);
            let leftovers = Leftovers::find(plan, &surroundings, &mut orphans)?;
            // An older listing would miss the ACKs that have become pending since.
            if plans.len() == 1 && !leftovers.is_listing_stale {
                fresh_listing = Some(surroundings);
            }
            all_leftovers.push(leftovers.flows);
        }
        let readings = Self::read(plans, fresh_listing);

        for ((plan, _), leftovers) in plans.iter_mut().zip(all_leftovers) {
            if !leftovers.is_empty() {
                plan.facts.leftovers = leftovers;
                plan.recompile();
            }
        }
        Ok(readings)
    }

    fn read(plans: &FaultPlans, mut first_listing: Option<Surroundings>) -> Vec<Self> {
        let mut readings = Vec::new();
        let mut wait = Duration::ZERO;
        for (plan, _) in plans {
            let mut reading = Self::default();
            let waits_for_acks = plan.fault.needs_exact_hits();
            if waits_for_acks || can_reset(plan) {
                let sockets = match first_listing.take() {
                    Some(listing) => reading.update(plan, &listing),
                    None => reading.update(plan, &Surroundings::of(plan)),
                };
                if waits_for_acks {
                    reading.written_before_wait = sockets.unacknowledged();
                    reading.had_unread = with_unread_data(plan, &sockets);
                    wait = wait.max(sockets.time_until_acknowledged(&plan.fault));
                }
            }
            readings.push(reading);
        }
        if wait.is_zero() {
            return readings;
        }

        std::thread::sleep(wait);
        for (reading, (plan, _)) in readings.iter_mut().zip(plans) {
            if can_reset(plan) {
                reading.update(plan, &Surroundings::of(plan));
            }
        }
        readings
    }

    /// Reads the connections, and returns their sockets. The start of the search reports a listing that fails.
    fn update(&mut self, plan: &FaultPlan, surroundings: &Surroundings) -> SocketTable {
        if !plan.has_rules() {
            return SocketTable::default();
        }
        let Ok(mut sockets) = sockets(surroundings) else { return SocketTable::default() };
        if plan.facts.translates && plan.fault.hit_check == HitCheck::Required {
            sockets.nated.add(surroundings.target.tracked().unwrap_or_default());
        }
        if can_reset(plan) {
            self.stale_senders = Some(sockets.stale_senders());
            let waiting = sockets.unacknowledged_clients(&plan.fault);
            self.stuck_clients = waiting.iter().copied().filter(|socket| socket.is_retransmitting).collect();
            let inodes = waiting.iter().map(|socket| socket.inode);
            if let Err(error) = self.clients.add(inodes, &[&surroundings.target]) {
                log::debug!("cannot follow the stuck clients: {error:#}");
            }
        }
        sockets
    }
}

/// Searches other namespaces only during a transfer, because that takes milliseconds.
fn with_unread_data(plan: &FaultPlan, nearby: &SocketTable) -> HashSet<u64> {
    if nearby.has_bulk_sender(&plan.fault)
        && let Ok(all) = sockets_with_clients(plan, &Surroundings::of(plan))
    {
        return all.with_unread_data();
    }
    nearby.with_unread_data()
}

/// Whether the fault gets a verdict, and its rules can reset a connection.
fn can_reset(plan: &FaultPlan) -> bool {
    let resets = matches!(plan.fault.kind, Kind::DeadProcess(_) | Kind::Rebooted | Kind::Unreachable(_));
    resets && plan.fault.hit_check.is_judged()
}
