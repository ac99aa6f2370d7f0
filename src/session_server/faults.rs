//! The faults that a session owns, and how its requests find them by name or key.

use std::collections::BTreeSet;
use std::time::Instant;

use anyhow::{Context, Result, bail, ensure};
use serde_json::{Value, json};

use super::keys::{Keyed, Keys, Slot};
use super::outcome::OutcomeRequest;
use super::target::RequestTarget;
use crate::api::Counters;
use crate::error::Usage;
use crate::fault::{Name, Note, in_place};
use crate::id::NetnsId;
use crate::inject::{
    Backend, Cause, FaultHandle, FlapEvent, HealedFault, LocalBackend, NetnsSelector, NetnsTarget, Packets, Sockets,
};
use crate::ops::{self, DropReport, FaultSet, Prepared, RenewReport, RenewRequest, SearchTargets, Targets};

pub(super) type SessionFault = FaultHandle<LocalBackend>;

#[derive(Default)]
pub(super) struct Faults {
    /// Private, because healing a fault must also record the result in `keys`.
    owned: FaultSet<Slot, LocalBackend>,
    keys: Keys,
    /// The owned faults that were injected with `"require-hits":false`. A replaced fault no longer has its plans.
    without_hits: BTreeSet<Slot>,
    /// The problems of the replaced faults that no key can find.
    replaced_problems: Vec<String>,
    pub(super) sockets: Sockets,
}

impl Faults {
    pub(super) fn owned(&self) -> &FaultSet<Slot, LocalBackend> {
        &self.owned
    }

    pub(super) fn check_if_due(&mut self) {
        self.owned.check_if_due();
    }

    pub(super) fn poll(&mut self) {
        self.owned.poll();
    }

    pub(super) fn commit(
        &mut self,
        namespace: Option<NetnsId>,
        prepared: Prepared,
        key: Option<String>,
        requires_hits: bool,
    ) -> Result<Value> {
        if let Some(key) = &key {
            self.keys.require_unused(key)?;
        }

        let flap = prepared.flap;
        self.owned.inspect(&prepared.replacement());
        let mut fault = prepared.commit_locally()?;
        if let Err(error) = fault.start_flapping(FlapEvent::wake_at_end) {
            return Err(fault.roll_back(error));
        }

        let mut reply = json!({ "name": fault.backend().fault().name(), "notes": Note::texts(&fault.notes()) });
        if let Some(schedule) = flap.filter(|schedule| schedule.jitter > 0) {
            reply["seed"] = schedule.seed.into();
        }
        self.keep(namespace, fault, key, requires_hits)?;
        Ok(reply)
    }

    /// Takes ownership of a new fault, unless what it has replaced cannot be healed.
    pub(super) fn keep(
        &mut self,
        namespace: Option<NetnsId>,
        fault: SessionFault,
        key: Option<String>,
        requires_hits: bool,
    ) -> Result<()> {
        let Some(name) = fault.backend().fault().name().cloned() else { return Ok(()) };
        let slot = Slot { namespace, name };
        if let Err(error) = self.replace(&slot, fault) {
            self.owned.take(&slot);
            return Err(error);
        }
        if requires_hits {
            self.without_hits.remove(&slot);
        } else {
            self.without_hits.insert(slot.clone());
        }
        if let Some(key) = key {
            self.keys.add(key, Keyed::new(slot, requires_hits));
        }
        Ok(())
    }

    /// The setting of an owned fault's injection.
    pub(super) fn requires_hits(&self, slot: &Slot) -> bool {
        !self.without_hits.contains(slot)
    }

    fn replace(&mut self, slot: &Slot, fault: SessionFault) -> Result<()> {
        let replaced = fault.backend().replaced_names();
        if let Some(previous) = self.owned.insert(slot.clone(), fault) {
            if !self.keys.has_active(slot) && previous.evidence.verdict().fails(self.requires_hits(slot)) {
                self.replaced_problems.extend(previous.evidence.explain(slot.name.as_str()));
            }
            self.keys.record_heal(slot, &previous);
            previous.check()?;
        }

        // A new partition ends the remaining shares of those that it has replaced.
        if slot.namespace.is_none() {
            for name in replaced.into_iter().filter(|name| *name != slot.name) {
                if let Some(partition) = self.owned.get_mut(&Slot { namespace: None, name }) {
                    partition.heal().check()?;
                }
            }
        }
        Ok(())
    }

    /// Heals a fault and forgets it, except for the result that its key refers to.
    pub(super) fn heal(&mut self, slot: &Slot) -> Result<HealedFault> {
        let healed = self.owned.heal(slot).context("internal error: the fault is gone")?;
        self.without_hits.remove(slot);
        self.keys.record_heal(slot, &healed);
        healed.check()?;
        Ok(healed)
    }

    /// Returns the problems of the faults that have had no verdict. A running lease stays, for a later heal to judge.
    pub(super) fn judge_remaining(&mut self, is_strict: bool) -> Vec<String> {
        let mut problems = std::mem::take(&mut self.replaced_problems);
        self.owned.heal_selected(
            |_, fault| fault.backend().is_held_locally() || fault.has_ended() || fault.backend().has_run_out(),
            |slot, healed| {
                if healed.evidence.verdict().fails(is_strict || !self.without_hits.contains(&slot)) {
                    problems.extend(healed.evidence.explain(slot.name.as_str()));
                }
            },
        );
        problems
    }

    /// When a lease must be checked, or an idle socket is to be closed.
    pub(super) fn next_check(&self) -> Option<Instant> {
        [self.owned.next_check(), self.sockets.next_close()].into_iter().flatten().min()
    }

    /// The namespace of a container or pod that has a fault and has not restarted since.
    pub(super) fn unchanged_container(&self, selector: &NetnsSelector) -> Option<&NetnsTarget> {
        if !selector.is_container() {
            return None;
        }
        let mut targets = self.owned.iter().flat_map(|(_, fault)| targets(fault));
        targets.find(|target| target.origin == *selector && target.ns.is_still_at_path())
    }

    /// Prefers the target's current namespace to one that it has left, and either to a partition.
    pub(super) fn find(&self, name: &Name, target: &RequestTarget) -> Option<Slot> {
        let current = Slot { namespace: target.namespace(), name: name.clone() };
        if current.namespace.is_some() && self.owned.get(&current).is_some() {
            return Some(current);
        }

        for (slot, fault) in self.owned.iter() {
            let is_candidate = slot.namespace.is_some() && slot.name == *name;
            if is_candidate && targets(fault).any(|own| target.names(own)) {
                return Some(slot.clone());
            }
        }

        let partition = Slot { namespace: None, ..current };
        self.owned.get(&partition).is_some().then_some(partition)
    }

    fn slot(&self, name: &Name, target: RequestTarget) -> Result<Slot> {
        let Some(slot) = self.find(name, &target) else {
            bail!("this session has no fault named {name} {}", in_place(&target.opened?.label));
        };
        Ok(slot)
    }

    pub(super) fn counters(&self, name: &Name, target: RequestTarget) -> Result<Value> {
        let fault = &self.owned[&self.slot(name, target)?];
        ensure!(fault.backend().fault().name().is_some(), "{name} was replaced");
        let mut counters = json!(Counters::new(fault.backend().hits()?));

        let evidence = fault.evidence()?;
        if let Some(dropped) = evidence.dropped {
            counters["dropped"] = json!(DropReport::from(dropped));
        }
        if !evidence.early_ends.is_empty() {
            counters["early_ends"] = evidence.early_ends.iter().map(ToString::to_string).collect();
        }
        Ok(counters)
    }

    /// `None` if the fault has ended early or was replaced.
    pub(super) fn count(&mut self, name: &Name, target: RequestTarget, heal: bool) -> Result<Option<Packets>> {
        let slot = self.slot(name, target)?;
        let is_replaced = is_replaced(&self.owned[&slot]);
        let mut evidence = if heal { self.heal(&slot)?.evidence } else { self.owned[&slot].evidence()? };
        if heal {
            evidence.count_noticed_closes();
        }
        // Clients also count to learn whether a fault is still active, which one that leaks is.
        let has_ended = evidence.early_ends.iter().any(|end| heal || end.cause != Cause::Leaked);
        if is_replaced || has_ended {
            return Ok(None);
        }
        Ok(evidence.hits())
    }

    pub(super) fn outcome(&mut self, request: &OutcomeRequest, target: RequestTarget) -> Result<Value> {
        if request.later && (request.key.is_none() || !request.heal) {
            bail!(Usage("an outcome request with later needs key and heal".into()));
        }
        let mut keyed = match (&request.name, &request.key) {
            (Some(name), None) => {
                let slot = self.slot(name, target)?;
                Keyed::new(slot.clone(), self.requires_hits(&slot))
            }
            (None, Some(key)) => self.keys.get(key)?.clone(),
            _ => bail!(Usage("outcome needs exactly one of name and key".into())),
        };
        if let Some(key) = &request.key
            && request.heal
        {
            self.keys.remove(key);
        }

        let mut healed = match keyed.healed.take() {
            Some(healed) => healed,
            None if request.heal => self.heal(&keyed.slot)?,
            None => {
                let fault = &self.owned[&keyed.slot];
                let is_active = !fault.has_ended();
                return Ok(request.reply(&keyed, &fault.evidence()?, &[], is_active));
            }
        };
        healed.evidence.count_noticed_closes();

        let mut reply = request.reply(&keyed, &healed.evidence, &healed.notes, false);
        let may_defer = request.later && !keyed.was_reported_pending;
        if let Some(key) = &request.key
            && may_defer
            && healed.evidence.awaits_reader()
        {
            reply["pending"] = true.into();
            self.keys.add(key.clone(), Keyed { healed: Some(healed), was_reported_pending: true, ..keyed });
        }
        Ok(reply)
    }

    pub(super) fn renew(&self, request: &RenewRequest, target: RequestTarget) -> Result<RenewReport> {
        let Some(slot) = self.find(&request.name, &target) else {
            return ops::renew(SearchTargets::AllNodes(Targets::Local(vec![target.opened?])), request);
        };
        let fault = &self.owned[&slot];
        fault.backend().renew(request.lease)?;
        Ok(RenewReport { places: active_labels(fault), ..RenewReport::new(request) })
    }
}

pub(super) fn targets(fault: &SessionFault) -> impl Iterator<Item = &NetnsTarget> {
    fault.backend().fault().parts.iter().map(|part| &part.plan.place)
}

/// The namespaces in which the fault has rules.
pub(super) fn active_labels(fault: &SessionFault) -> Vec<String> {
    fault.backend().fault().active_parts().map(|part| part.plan.place.label.clone()).collect()
}

/// A flap that has finished is not replaced: its counts are complete.
pub(super) fn is_replaced(fault: &SessionFault) -> bool {
    fault.has_ended() && !fault.backend().is_flapping()
}
