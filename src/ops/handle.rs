//! One handle for an active fault, whether it is local, flapping or remote.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::{Error, Result};

use super::remote::RemoteFault;
use super::stale::moved_peers;
use crate::cluster::Cluster;
use crate::error::LeaseLapsed;
use crate::fault::{Fault, Lifetime, Name, in_place};
use crate::inject::{Closed, Departure, Dropped, FlapEvent, FlapReport, FlapRunner, LocalFault, LocalPart, Packets};

/// Dropping the handle leaves the fault to its lifetime.
pub(crate) struct FaultHandle {
    name: String,
    backend: Backend,
    lease_end: Option<Instant>,
    /// The final counts from namespaces in which another fault has replaced this one.
    replaced_packets: Option<Packets>,
    left_out: Vec<String>,
    notes: Vec<String>,
    early_ends: BTreeSet<String>,
    /// Set once the lease or flap is known to have ended. Later restarts do not count.
    is_over: bool,
}

pub(super) enum Backend {
    Local(LocalFault),
    Flap(FlapRunner),
    Remote(RemoteFault),
}

/// What was committed in one namespace.
pub(crate) struct CommittedPart<'a> {
    pub(crate) place: &'a str,
    namespace: Option<String>,
    pub(crate) fault: &'a Fault,
    /// False if the part has only replaced other faults.
    pub(crate) has_rules: bool,
    pub(crate) took: Duration,
    pub(crate) closed: &'a Closed,
    pub(crate) replaced: Vec<(Name, Packets)>,
}

/// The outcome of a fault after it was healed.
#[derive(Default)]
pub(crate) struct HealedFault {
    /// `None` if no counter could be read.
    pub(crate) packets: Option<Packets>,
    /// The ways in which the fault ended before it was healed.
    pub(crate) early_ends: Vec<String>,
    /// A lease that playdead had to renew was lost. That failure is playdead's own, so the test must not pass.
    pub(crate) was_lost: bool,
    /// What the queue of a slow fault has dropped.
    pub(crate) dropped: Option<Dropped>,
    pub(crate) notes: Vec<String>,
    pub(crate) flap: Option<FlapReport>,
    pub(crate) errors: Vec<Error>,
}

impl FaultHandle {
    pub(super) fn new(backend: Backend, left_out: Vec<String>, notes: Vec<String>) -> Self {
        let faults = backend.faults();
        let names: BTreeSet<_> = faults.iter().map(|fault| fault.name.to_string()).collect();
        let lease_end = match (&backend, faults.first().map(|fault| fault.lifetime)) {
            (Backend::Local(_) | Backend::Remote(_), Some(Lifetime::Lease(lease))) => Some(Instant::now() + lease),
            _ => None,
        };
        let name = Vec::from_iter(names).join(", ");
        Self {
            name,
            backend,
            lease_end,
            replaced_packets: None,
            left_out,
            notes,
            early_ends: BTreeSet::new(),
            is_over: false,
        }
    }

    /// The name for messages. Default names can differ between namespaces; then they are all listed.
    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    /// The fault as it is in each namespace that has rules.
    pub(crate) fn faults(&self) -> Vec<&Fault> {
        self.backend.faults()
    }

    /// Leaves out remote nodes that did not reply after the commit.
    pub(crate) fn parts(&self) -> Vec<CommittedPart<'_>> {
        let local = self.backend.local().into_iter().flat_map(|fault| &fault.parts).map(|part| CommittedPart {
            place: &part.plan.place.label,
            namespace: part.plan.place.ns.global_id().ok(),
            fault: &part.plan.fault,
            has_rules: part.plan.has_rules(),
            took: part.took,
            closed: &part.closed,
            replaced: part.replaced_counts(),
        });
        let remote = self.remote().into_iter().flat_map(|fault| &fault.parts).filter_map(|part| {
            let committed = part.committed.as_ref()?;
            Some(CommittedPart {
                place: &part.node,
                namespace: Some(part.namespace.clone()),
                fault: &part.plan.fault,
                has_rules: part.has_rules(),
                took: committed.took,
                closed: &committed.closed,
                replaced: committed.replaced.clone(),
            })
        });
        local.chain(remote).collect()
    }

    pub(crate) fn remote(&self) -> Option<&RemoteFault> {
        if let Backend::Remote(remote) = &self.backend { Some(remote) } else { None }
    }

    pub(crate) fn notes(&self) -> Vec<String> {
        let local = self.backend.local().map(LocalFault::notes);
        [self.notes.clone(), local.or_else(|| self.remote().map(RemoteFault::notes)).unwrap_or_default()].concat()
    }

    /// The time between the first commit and the last. `None` if no remote node replied.
    pub(crate) fn spread_ms(&self) -> Option<f64> {
        self.backend.local().map(|fault| fault.spread.as_secs_f64() * 1e3).or_else(|| self.remote()?.spread_ms())
    }

    /// Describes how simultaneous the commits were.
    pub(crate) fn accuracy(&self) -> String {
        let local = || format!("applied within {:.2} ms", self.spread_ms().unwrap_or_default());
        self.remote().map_or_else(local, RemoteFault::accuracy)
    }

    /// Starts the schedule of a flapping fault. Does nothing for other faults.
    pub(crate) fn start_flapping(&mut self, listener: impl Fn(FlapEvent) + Send + 'static) -> Result<()> {
        if let Backend::Flap(flap) = &mut self.backend { flap.start(listener) } else { Ok(()) }
    }

    /// The packets matched so far. `None` if another process has removed the fault.
    pub(crate) fn packets(&self) -> Result<Option<Packets>> {
        let current = match &self.backend {
            Backend::Local(fault) => fault.packets()?,
            Backend::Flap(flap) => flap.packets()?,
            Backend::Remote(remote) => remote.packets()?,
        };
        Ok(Packets::sum([self.replaced_packets, current]))
    }

    /// Gives up the namespaces in which `newer` has replaced this fault.
    pub(crate) fn drop_replaced_parts(&mut self, newer: &Self) {
        for CommittedPart { namespace, replaced, .. } in newer.parts() {
            for (name, packets) in replaced {
                let is_replaced = |fault: &Fault, id: Option<String>| fault.name == name && id == namespace;
                let before = self.faults().len();
                match &mut self.backend {
                    Backend::Local(fault) => {
                        fault.parts.retain(|part| !is_replaced(&part.plan.fault, part.plan.place.ns.global_id().ok()));
                    }
                    Backend::Remote(remote) => {
                        remote.parts.retain(|part| !is_replaced(&part.plan.fault, Some(part.namespace.clone())));
                    }
                    // A flap has its own sockets, so it cannot be replaced.
                    Backend::Flap(_) => {}
                }
                if self.faults().len() < before {
                    self.replaced_packets = Packets::sum([self.replaced_packets, Some(packets)]);
                }
            }
        }
    }

    /// Records restarts that have ended the fault or part of it. Those after its planned end do not count.
    pub(crate) fn check_restarts(&mut self, cluster: &Cluster) {
        if !self.has_run_out() {
            self.record_restarts(cluster);
        }
    }

    /// Checks for restarts one last time if the lease or flap has just ended. Cheap enough to poll.
    pub(crate) fn check_planned_end(&mut self, cluster: &Cluster) {
        if self.has_run_out() && !std::mem::replace(&mut self.is_over, true) {
            self.record_restarts(cluster);
        }
    }

    fn has_run_out(&self) -> bool {
        let has_expired = self.lease_end.is_some_and(|end| end <= Instant::now());
        has_expired || matches!(&self.backend, Backend::Flap(flap) if flap.has_finished())
    }

    /// Returns notes about containers that have only stopped. No traffic escapes the fault through those.
    fn record_restarts(&mut self, cluster: &Cluster) -> Vec<String> {
        let (mut restarts, mut notes) = (Vec::new(), Vec::new());
        for part in self.backend.local().into_iter().flat_map(LocalFault::active_parts) {
            match Departure::of(&part.plan.place) {
                Some(Departure::Restarted(reason)) => restarts.push(reason),
                // Kubernetes may have replaced the pod on another host.
                Some(Departure::Stopped(reason)) if cluster.has_kube_pods() => restarts.push(reason),
                Some(Departure::Stopped(note)) => notes.push(note),
                None => {}
            }
            restarts.extend(part.restarted_processes().map(|node| format!("node {node} restarted in a new cgroup")));
        }
        restarts.extend(self.faults().iter().flat_map(|fault| moved_peers(cluster, &fault.peers)));
        let is_present = |name: &&String| cluster.node(name).and_then(|node| cluster.require_present(node)).is_ok();
        let started = self.left_out.iter().filter(is_present);
        restarts.extend(started.map(|node| format!("node {node} started after the partition and is not part of it")));
        self.early_ends.extend(restarts);
        notes
    }

    /// Heals the fault in every namespace that can be reached.
    pub(crate) fn heal(mut self, cluster: &Cluster) -> HealedFault {
        let healed = self.remove_rules();
        self.add_restarts(healed, cluster)
    }

    /// Heals all faults before it looks for restarts, which can be slow.
    pub(crate) fn heal_all(mut handles: Vec<Self>, cluster: &Cluster) -> Vec<HealedFault> {
        let healed: Vec<_> = handles.iter_mut().map(Self::remove_rules).collect();
        handles.into_iter().zip(healed).map(|(handle, healed)| handle.add_restarts(healed, cluster)).collect()
    }

    fn remove_rules(&mut self) -> HealedFault {
        let mut healed = HealedFault::default();
        self.is_over = self.has_run_out();
        let label = |part: &LocalPart| part.plan.place.label.clone();
        let counts: Vec<_> = match &mut self.backend {
            Backend::Local(fault) => fault.active_parts().map(label).zip(fault.heal()).collect(),
            Backend::Remote(remote) => remote.heal(),
            Backend::Flap(flap) => {
                let packets = flap.stop().map(|report| healed.flap.insert(report).packets());
                vec![(flap.fault().active_parts().map(label).collect::<Vec<_>>().join(", "), packets)]
            }
        };
        if let Some(fault) = self.backend.local() {
            (healed.dropped, healed.notes) = (fault.dropped(), fault.slow_link_notes());
        } else if let Some(dropped) = self.remote().and_then(RemoteFault::dropped) {
            (healed.dropped, healed.notes) = (Some(dropped), Vec::from_iter(dropped.note()));
        }
        healed.packets = self.replaced_packets;
        for (place, count) in counts {
            match count {
                Ok(None) if self.is_over => {}
                Ok(None) if self.remote().is_some() => {
                    healed.was_lost = self.lease_end.is_none();
                    healed.early_ends.push(format!("the rules on {place} were removed, or the connection was lost"));
                }
                Ok(None) => healed.early_ends.push(format!("another process removed the rules {}", in_place(&place))),
                Ok(packets) => healed.packets = Packets::sum([healed.packets, packets]),
                Err(error) if error.is::<LeaseLapsed>() => {
                    healed.was_lost = true;
                    healed.early_ends.push(error.root_cause().to_string());
                }
                Err(error) => healed.errors.push(error),
            }
        }
        healed
    }

    fn add_restarts(mut self, mut healed: HealedFault, cluster: &Cluster) -> HealedFault {
        if !self.is_over {
            healed.notes.extend(self.record_restarts(cluster));
            let restarted = self.remote().into_iter().flat_map(RemoteFault::restarted_nodes);
            healed.early_ends.extend(restarted.map(|node| format!("{node} restarted with a new network namespace")));
        }
        healed.notes.extend(healed.flap.iter().flat_map(|report| report.notes.clone()));
        healed.early_ends.extend(self.early_ends);
        healed
    }

    /// Undoes a commit that could not be reported or completed. Returns `cause` with the result added.
    pub(crate) fn roll_back(self, cause: Error) -> Error {
        match self.backend {
            Backend::Local(fault) => fault.roll_back(cause),
            Backend::Flap(flap) => flap.roll_back(cause),
            Backend::Remote(remote) => remote.roll_back(&cause),
        }
    }
}

impl Backend {
    fn local(&self) -> Option<&LocalFault> {
        match self {
            Self::Local(fault) => Some(fault),
            Self::Flap(flap) => Some(flap.fault()),
            Self::Remote(_) => None,
        }
    }

    fn faults(&self) -> Vec<&Fault> {
        match self {
            Self::Remote(remote) => {
                remote.parts.iter().filter(|part| part.has_rules()).map(|part| &part.plan.fault).collect()
            }
            _ => self.local().into_iter().flat_map(LocalFault::active_parts).map(|part| &part.plan.fault).collect(),
        }
    }
}
