//! Finds the leftovers of earlier faults, which a fault that may outlive this process stores in its tables. Their
//! sockets may be gone by the heal, which would then take their retransmissions for requests.

use std::net::SocketAddr;

use anyhow::Result;

use super::listing::{add_clients, sockets};
use crate::fault::Lifetime;
use crate::inject::evidence::surroundings::Surroundings;
use crate::inject::fault_plan::FaultPlan;
use crate::linux::netlink::sockets::Socket;
use crate::linux::netns::NetNs;

#[derive(Default)]
pub(super) struct Leftovers {
    pub(super) flows: Vec<[SocketAddr; 2]>,
    /// Whether slow searches have followed the listing of the target's sockets.
    pub(super) is_listing_stale: bool,
}

impl Leftovers {
    /// `orphans` caches the machine's orphaned sockets for the next plan.
    pub(super) fn find(
        plan: &FaultPlan,
        surroundings: &Surroundings,
        orphans: &mut Option<Vec<Socket>>,
    ) -> Result<Self> {
        if plan.fault.allows_no_hits || !plan.has_rules() || plan.fault.lifetime == Lifetime::Held {
            return Ok(Self::default());
        }
        let mut sockets = sockets(surroundings)?;
        let own = NetNs::current()?;
        let searched = add_clients(&mut sockets, plan, &surroundings.target, &own)?;
        let mut is_listing_stale = !searched.is_empty() || plan.facts.translates;
        let may_have_outside_clients = !plan.facts.here.is_empty() || plan.facts.bridges_or_forwards();
        if may_have_outside_clients && orphans.is_none() {
            // After an earlier `dead-process`, the server has no socket that would lead to such a client.
            *orphans = Some(surroundings.target.orphans_on_machine()?);
            is_listing_stale = true;
        }
        sockets.add_linked(orphans.iter().flatten().filter(|socket| plan.fault.is_about(socket.local, socket.remote)));

        let flows = sockets.leftovers(&plan.fault).iter().map(|flow| [flow.source, flow.destination]).collect();
        Ok(Self { flows, is_listing_stale })
    }
}
