//! The `heal` request. The session's own faults come first, because only their sockets can remove held ones.

use std::collections::BTreeSet;

use anyhow::{Error, Result};

use super::faults::{Faults, SessionFault, active_labels, is_replaced, targets};
use super::keys::Slot;
use super::target::RequestTarget;
use crate::cluster::Cluster;
use crate::error::NotRunning;
use crate::fault::Name;
use crate::id::NetnsId;
use crate::inject::{self, ActiveFault, Backend, EarlyEnd, NetnsTarget, find_active, is_about, may_be_peer};
use crate::linux::netlink::nft::Nft;
use crate::ops::{self, DropReport, FaultLocation, HealReport, HealRequest, SearchTargets};

pub(super) struct SessionHeal {
    pub(super) report: HealReport,
    /// Faults with the reasons why they ended before they were healed.
    pub(super) early_ends: Vec<(Name, String)>,
}

pub(super) fn run(faults: &mut Faults, request: &HealRequest, target: RequestTarget) -> Result<SessionHeal> {
    let mut healing = Healing {
        faults,
        request,
        names: &request.names,
        rest: request.clone(),
        healed: Vec::new(),
        early_ends: Vec::new(),
        problems: Vec::new(),
        has_own_faults: false,
    };
    healing.heal_partitions()?;
    healing.heal_unlisted(&target)?;
    healing.heal_active(&target)?;

    let mut report = healing.heal_others(target)?;
    // The controller of several hosts judges their evidence together.
    if !request.among_others {
        report.judge(request);
    }
    report.healed.splice(0..0, healing.healed);
    report.problems.extend(healing.problems);
    report.require_fault_if_strict(request);
    Ok(SessionHeal { report, early_ends: healing.early_ends })
}

/// The progress of a request.
struct Healing<'a> {
    faults: &'a mut Faults,
    request: &'a HealRequest,
    names: &'a [String],
    /// The request without the names that are done.
    rest: HealRequest,
    healed: Vec<FaultLocation>,
    early_ends: Vec<(Name, String)>,
    /// Why the own faults fail the verdict.
    problems: Vec<String>,
    has_own_faults: bool,
}

impl Healing<'_> {
    /// Heals the named partitions in all of their namespaces.
    fn heal_partitions(&mut self) -> Result<()> {
        for name in self.names.iter().filter_map(|text| text.parse().ok()) {
            let slot = Slot { namespace: None, name };
            if let Some(partition) = self.faults.owned().get(&slot) {
                self.heal_own(&slot, None, active_labels(partition))?;
            }
        }
        Ok(())
    }

    /// Heals what may not be active in the target: flapping faults, and those in a namespace that the target has left.
    fn heal_unlisted(&mut self, target: &RequestTarget) -> Result<()> {
        let namespace = target.namespace();
        let mut selected = Vec::new();
        for (slot, fault) in self.faults.owned().iter() {
            let Some(own) = unlisted_target(slot, fault, target, namespace) else { continue };
            let listed = inject::read(&Nft::open(&own.ns)?)?.into_iter().find(|listed| listed.name == slot.name);
            if self.selects(&slot.name, listed.as_ref()) {
                selected.push((slot.clone(), listed, own.label.clone()));
            }
        }

        for (slot, listed, label) in selected {
            self.heal_own(&slot, listed.as_ref(), vec![label])?;
        }
        Ok(())
    }

    /// Heals the session's faults that are active in the target.
    fn heal_active(&mut self, target: &RequestTarget) -> Result<()> {
        let Ok(opened) = &target.opened else { return Ok(()) };

        // Listing the namespace takes longer with every fault in it.
        let named: Option<BTreeSet<_>> = self.names.iter().map(|text| self.active_slot(text, target)).collect();
        if let Some(slots) = named.filter(|slots| !slots.is_empty()) {
            for slot in &slots {
                self.heal_own(slot, None, vec![opened.label.clone()])?;
            }
            return Ok(());
        }

        for (_, listed) in find_active(std::iter::once(opened.try_clone()), self.names) {
            if self.selects(&listed.name, Some(&listed))
                && let Some(slot) = self.faults.find(&listed.name, target)
            {
                self.heal_own(&slot, Some(&listed), vec![opened.label.clone()])?;
            }
        }
        Ok(())
    }

    /// Heals the faults that the session does not own.
    fn heal_others(&self, target: RequestTarget) -> Result<HealReport> {
        if !self.names.is_empty() && self.rest.names.is_empty() {
            return Ok(HealReport::default());
        }
        match target.opened {
            Ok(opened) => ops::heal_with_evidence(&Cluster::empty(), SearchTargets::single(opened), &self.rest),
            Err(error) if has_stopped(&error, self.has_own_faults) => Ok(HealReport::default()),
            Err(error) => Err(error),
        }
    }

    /// The active fault in the target that has the name `text`, unless `text` may also select faults by their peers.
    fn active_slot(&self, text: &str, target: &RequestTarget) -> Option<Slot> {
        let slot = Slot { namespace: Some(target.namespace()?), name: text.parse().ok()? };
        if !self.faults.owned().get(&slot)?.is_certainly_active() {
            return None;
        }
        let mut parts = self.faults.owned().iter().flat_map(|(_, fault)| &fault.backend().fault().parts);
        if parts.any(|part| may_be_peer(text, &part.plan.fault.peers)) { None } else { Some(slot) }
    }

    fn heal_own(&mut self, slot: &Slot, listed: Option<&ActiveFault>, labels: Vec<String>) -> Result<()> {
        // Another fault may have its name by now.
        let was_gone = self.faults.owned().get(slot).is_none_or(|fault| {
            is_replaced(fault) || listed.is_some_and(|listed| !fault.backend().fault().is_listed_as(listed))
        });
        let has_expired = self.faults.owned().get(slot).is_some_and(has_expired);
        let requires_hits = self.request.requires_hits(self.faults.requires_hits(slot));
        let mut evidence = self.faults.heal(slot)?.evidence;
        if requires_hits {
            if has_expired && self.request.expects_active_faults() {
                evidence.early_ends.insert(EarlyEnd::expired_before_heal());
            }
            self.problems.extend(evidence.explain(slot.name.as_str()));
        }
        self.has_own_faults = true;

        if evidence.packets.is_some() && !was_gone {
            self.rest.names.retain(|text| !is_named(text, &slot.name, listed, self.names));
            let dropped = evidence.dropped.map(DropReport::from);
            for label in labels {
                self.healed.push(FaultLocation { dropped, ..FaultLocation::new(label, slot.name.clone()) });
            }
        }
        for end in evidence.early_ends {
            self.early_ends.push((slot.name.clone(), end.text));
        }
        Ok(())
    }

    fn selects(&self, name: &Name, listed: Option<&ActiveFault>) -> bool {
        self.names.is_empty() || self.names.iter().any(|text| is_named(text, name, listed, self.names))
    }
}

/// A flap is meant to finish by itself.
fn has_expired(fault: &SessionFault) -> bool {
    fault.backend().has_run_out() && !fault.backend().is_flapping()
}

/// Where the request means this fault, although a listing of the target's `namespace` may not show it as active.
fn unlisted_target<'a>(
    slot: &Slot,
    fault: &'a SessionFault,
    target: &RequestTarget,
    namespace: Option<NetnsId>,
) -> Option<&'a NetnsTarget> {
    targets(fault).find(|own| {
        let is_current = slot.namespace.or_else(|| own.ns.id().ok()) == namespace;
        if is_current { fault.backend().is_flapping() } else { target.names(own) }
    })
}

/// Only the kernel's listing of a fault can be selected by peer.
fn is_named(text: &str, name: &Name, listed: Option<&ActiveFault>, all: &[String]) -> bool {
    listed.map_or_else(|| name.as_str() == text, |listed| is_about(listed, text, all))
}

/// A target that no longer exists may be mistyped, unless the session had faults in it.
fn has_stopped(error: &Error, had_faults: bool) -> bool {
    error.downcast_ref::<NotRunning>().is_some_and(|reason| reason.exists || had_faults)
}
