//! Detects traffic that escapes intact rules, because a target has restarted or a peer has a new address.

use std::net::IpAddr;
use std::sync::mpsc::channel;
use std::time::{Duration, Instant};

use anyhow::Result;

use crate::error::NotRunning;
use crate::fault::partition::shares::NodeFacts;
use crate::fault::{self, IMPLIED, MatchedCgroups, ResolvedPeer};
use crate::inject::evidence::verdict::{Cause, EarlyEnd};
use crate::inject::netns::processes;
use crate::inject::netns::target::{NetnsSelector, NetnsTarget, routable_addresses};
use crate::inject::plan::FaultPlan;
use crate::inject::prepare::partition::node_facts;
use crate::linux::net::resolve;
use crate::linux::netns::NetNs;
use crate::linux::process::Stat;
use crate::linux::process::cgroup::{self, Cgroup};
use crate::linux::thread::start;

/// Another fault may block the name server. A client cannot learn a new address then either.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);

/// What has happened to a target since it was opened.
pub(in crate::inject) enum Departure {
    /// No traffic escapes the fault through a container that has only stopped.
    Stopped(String),
    Restarted(EarlyEnd),
}

impl Departure {
    pub(in crate::inject) fn of(target: &NetnsTarget) -> Option<Self> {
        let origin = &target.origin;
        let restarted = |text: String| Self::Restarted(Cause::Restarted.with(text));
        // The current namespace depends on the calling thread.
        if *origin == NetnsSelector::Here {
            return None;
        }
        Some(match target.is_replaced() {
            Ok(true) => restarted(format!("{origin} restarted with a new network namespace")),
            Ok(false) => return None,
            Err(_) if !origin.is_container() => return None,
            Err(error) if error.is::<NotRunning>() => Self::Stopped(format!("{origin} has stopped")),
            Err(error) => restarted(format!("{origin} has stopped and may have restarted ({error:#})")),
        })
    }
}

/// A sidecar keeps the namespace of a container alive, but the engine disconnects it when the container stops. After a
/// restart, the container has a new namespace, which the sidecar cannot see.
pub(in crate::inject) fn lost_addresses(FaultPlan { place, needs_addresses, .. }: &FaultPlan) -> Option<EarlyEnd> {
    (*needs_addresses && routable_addresses(&place.ns).ok()?.is_empty()).then(|| {
        Cause::Restarted.with("this network namespace lost its addresses, as when its container stops or restarts")
    })
}

/// A namespace of a partition that has no cluster to look its nodes up again.
pub(crate) struct Member {
    pub(crate) target: NetnsTarget,
    /// From the time when the partition was planned.
    pub(crate) facts: NodeFacts,
}

impl Member {
    pub(in crate::inject) fn find_move(&self) -> Option<EarlyEnd> {
        let now = node_facts(&self.facts.name, &self.target.ns).ok()?;
        self.facts.find_move(&now).map(|text| Cause::Moved.with(text))
    }
}

/// The peers and partitioned nodes whose processes have restarted in a cgroup that the rules do not match.
pub(in crate::inject) fn restarted_processes(plan: &FaultPlan) -> Vec<EarlyEnd> {
    let (ns, cgroups) = (&plan.place.ns, MatchedCgroups::of(&plan.fault, &plan.facts));
    let restart_of_node = |member: &fault::Member| {
        let peers: Vec<_> = member.serves.iter().map(|at| processes::target(at.ip(), at.port(), IMPLIED)).collect();
        find_restart(ns, &peers, &cgroups).map(|_| format!("node {} restarted in a new cgroup", member.name))
    };
    let restarts = match &plan.fault.members[..] {
        [] => find_restart(ns, &plan.fault.peers, &cgroups).into_iter().collect(),
        members => members.iter().filter_map(restart_of_node).collect::<Vec<_>>(),
    };
    restarts.into_iter().map(|text| Cause::Restarted.with(text)).collect()
}

/// Describes a process of the peers that runs outside the `cgroups` that the rules match, if they match any. Nothing
/// escapes from a process that has only stopped.
pub(crate) fn find_restart(ns: &NetNs, peers: &[ResolvedPeer], cgroups: &MatchedCgroups) -> Option<String> {
    let root = Some(&cgroups.0).filter(|ids| !ids.is_empty()).and_then(|_| Cgroup::root())?;
    let is_matched = |cgroup: Cgroup| cgroup.id().is_some_and(|id| cgroups.0.contains(&id));
    let describe = |pid: u32| {
        let cgroup = root.descendant(&cgroup::path_of(pid)?)?;
        // The cgroup of a process that is exiting may be gone.
        cgroup.id().filter(|_| !cgroup.ancestors().any(is_matched))?;
        Some(format!(
            "{} restarted in a new cgroup, so its outgoing connections are no longer blocked",
            Stat::of(pid)?.name
        ))
    };
    processes::of_peers(ns, peers).ok()?.into_iter().find_map(describe)
}

/// The host names among the peers that now resolve to an address which the rules do not match. A lookup can itself
/// match the rules, so call this only after the counters are final.
pub(in crate::inject) fn moved_hosts(plan: &FaultPlan) -> Vec<EarlyEnd> {
    let deadline = Instant::now() + LOOKUP_TIMEOUT;
    let moved = |old: &Vec<ResolvedPeer>| {
        let first = old.first()?;
        let name = first.label.as_ref()?;
        let is_matched = |address: &IpAddr| {
            let now = ResolvedPeer { net: address.to_canonical().into(), ports: first.ports, label: None };
            old.iter().chain(&plan.fault.peers).any(|peer| peer.covers(&now))
        };
        let new = look_up_until(&plan.place.ns, name, deadline).ok()?.into_iter().find(|one| !is_matched(one))?;
        Some(Cause::Moved.with(format!("{name} moved from {} to {new}", first.net.addr())))
    };
    plan.host_names.iter().filter_map(moved).collect()
}

fn look_up_until(ns: &NetNs, name: &str, deadline: Instant) -> Result<Vec<IpAddr>> {
    anyhow::ensure!(Instant::now() < deadline, "timed out");
    let (ns, name, (send, found)) = (ns.try_clone()?, name.to_owned(), channel());
    start(move || drop(send.send(resolve::addresses(&ns, &name))))?;
    found.recv_timeout(deadline.saturating_duration_since(Instant::now()))?
}
