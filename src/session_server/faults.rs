//! The faults that a session owns.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::Instant;

use anyhow::{Context, Error, Result, bail, ensure};
use serde_json::{Value, json};

use super::outcome::OutcomeRequest;
use super::target::RequestTarget;
use crate::api::Counters;
use crate::error::{NotRunning, Usage};
use crate::fault::{Name, in_place};
use crate::inject::{
    self, ActiveFault, FlapEvent, Handle, HealedFault, NetnsSelector, NetnsTarget, Packets, Sockets, find_active,
    is_about, may_be_peer,
};
use crate::linux::netlink::nft::Nft;
use crate::ops::{
    self, DropReport, FaultHandle, FaultLocation, HealReport, HealRequest, Prepared, RenewReport, RenewRequest,
    SearchTargets, Targets,
};

type SessionFault = FaultHandle<Handle>;

/// A name is unique only within a namespace. A partition has no single namespace.
type Slot = (Option<(u64, u64)>, Name);

/// Faults with the reasons why they ended before they were healed.
type EarlyEnds = Vec<(Name, String)>;

#[derive(Default)]
pub(super) struct Faults {
    owned: BTreeMap<Slot, SessionFault>,
    /// The faults that were injected with a `key`, until the client has asked for their final outcome.
    keyed: HashMap<String, Keyed>,
    pub(super) sockets: Sockets,
}

struct Keyed {
    slot: Slot,
    /// Set once the fault has left its slot.
    healed: Option<HealedFault>,
}

impl Faults {
    pub(super) fn commit(
        &mut self,
        namespace: Option<(u64, u64)>,
        prepared: Prepared,
        key: Option<String>,
    ) -> Result<Value> {
        if let Some(key) = key.as_ref().filter(|key| self.keyed.contains_key(*key)) {
            bail!(Usage(format!(
                "key {key:?} is in use; end its fault with an outcome request, or choose another key"
            )));
        }
        self.owned.iter_mut().for_each(|((_, name), older)| prepared.inspect(name.as_str(), older));
        let (flap, mut fault) = (prepared.flap, prepared.commit_locally()?);
        if let Err(error) = fault.start_flapping(FlapEvent::wake_at_end) {
            return Err(fault.roll_back(error));
        }
        let mut reply = json!({ "name": fault.backend().local().name(), "notes": fault.notes() });
        if let Some(schedule) = flap.filter(|schedule| schedule.jitter > 0) {
            reply["seed"] = schedule.seed.into();
        }
        self.keep(namespace, fault, key).map(|()| reply)
    }

    /// Takes ownership of a new fault. A new partition ends the remaining shares of those that it has replaced.
    pub(super) fn keep(
        &mut self,
        namespace: Option<(u64, u64)>,
        fault: SessionFault,
        key: Option<String>,
    ) -> Result<()> {
        let local = fault.backend().local();
        let Some(name) = local.name().cloned() else { return Ok(()) };
        let replaced: Vec<_> = local.parts.iter().flat_map(|part| &part.replaced).map(|old| &old.name).collect();
        if !replaced.is_empty() {
            let injected = fault.injected();
            self.owned.values_mut().for_each(|older| older.yield_to(&injected));
        }
        for old in replaced.into_iter().filter(|_| namespace.is_none()) {
            self.owned.get_mut(&(None, old.clone())).map(|older| older.heal().check()).transpose()?;
        }
        let slot = (namespace, name);
        self.heal_slot(&slot).map(|healed| healed.check()).transpose()?;
        self.keyed.extend(key.map(|key| (key, Keyed { slot: slot.clone(), healed: None })));
        self.owned.insert(slot, fault);
        Ok(())
    }

    /// Heals a fault and forgets it, except for the outcome that its key refers to.
    fn heal_slot(&mut self, slot: &Slot) -> Option<HealedFault> {
        let healed = self.owned.remove(slot)?.heal();
        if let Some(keyed) = self.keyed.values_mut().find(|keyed| keyed.slot == *slot && keyed.healed.is_none()) {
            keyed.healed = Some(healed.clone());
        }
        Some(healed)
    }

    /// When [`check_planned_ends`](Self::check_planned_ends) is due, or an idle socket is to be closed.
    pub(super) fn next_check(&self) -> Option<Instant> {
        self.owned.values().filter_map(|fault| fault.backend().next_check()).chain(self.sockets.next_close()).min()
    }

    pub(super) fn check_planned_ends(&mut self) {
        self.owned.values_mut().for_each(SessionFault::check_planned_end);
    }

    /// Heals the faults that another process is waiting to replace.
    pub(super) fn poll(&mut self) {
        self.owned.values_mut().for_each(SessionFault::poll);
    }

    /// The namespace of a container or pod that has a fault and has not restarted since.
    pub(super) fn unchanged_container(&self, selector: &NetnsSelector) -> Option<&NetnsTarget> {
        let mut targets = self.owned.values().flat_map(places);
        targets.find(|target| selector.is_container() && target.origin == *selector && target.ns.is_still_at_path())
    }

    /// Prefers the target's current namespace to one that it has left, and either to a partition.
    fn find(&self, name: &Name, target: &RequestTarget) -> Option<Slot> {
        let exact = |namespace| Some((namespace, name.clone())).filter(|slot| self.owned.contains_key(slot));
        let left_behind = || {
            let mut faults = self.owned.iter().filter(|((namespace, own), _)| namespace.is_some() && own == name);
            faults.find(|(_, fault)| is_left_behind(fault, target)).map(|(slot, _)| slot.clone())
        };
        target.namespace().and_then(|namespace| exact(Some(namespace))).or_else(left_behind).or_else(|| exact(None))
    }

    fn slot(&self, name: &Name, target: RequestTarget) -> Result<Slot> {
        let Some(slot) = self.find(name, &target) else {
            bail!("this session has no fault named {name} {}", in_place(&target.opened?.label));
        };
        Ok(slot)
    }

    pub(super) fn counters(&self, name: &Name, target: RequestTarget) -> Result<Value> {
        let fault = &self.owned[&self.slot(name, target)?];
        ensure!(fault.backend().local().name().is_some(), "{name} was replaced");
        let (mut counters, evidence) = (json!(Counters::new(fault.backend().hits()?)), fault.evidence()?);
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
        let evidence = self.read(&slot, heal)?.evidence;
        Ok(evidence.packets.filter(|_| evidence.early_ends.is_empty() && !is_replaced))
    }

    pub(super) fn outcome(&mut self, request: &OutcomeRequest, target: RequestTarget) -> Result<Value> {
        let (slot, healed) = match (&request.name, &request.key) {
            (Some(name), None) => (self.slot(name, target)?, None),
            (None, Some(key)) => {
                let keyed =
                    self.keyed.get(key).with_context(|| format!("this session has no fault with key {key:?}"))?;
                (keyed.slot.clone(), keyed.healed.clone())
            }
            _ => bail!(Usage("outcome needs exactly one of name and key".into())),
        };
        let is_active = healed.is_none() && !request.heal && !self.owned[&slot].has_ended();
        let read = healed.map_or_else(|| self.read(&slot, request.heal), Ok);
        if let Some(key) = request.key.as_ref().filter(|_| request.heal) {
            self.keyed.remove(key);
        }
        read.map(|read| request.reply(&slot.1, &read.evidence, &read.notes, is_active))
    }

    /// The evidence so far, or after healing.
    fn read(&mut self, slot: &Slot, heal: bool) -> Result<HealedFault> {
        if !heal {
            return Ok(HealedFault { evidence: self.owned[slot].evidence()?, ..HealedFault::default() });
        }
        let healed = self.heal_slot(slot).context("internal error: the fault is gone")?;
        healed.check().map(|()| healed)
    }

    pub(super) fn renew(&self, request: &RenewRequest, target: RequestTarget) -> Result<RenewReport> {
        let Some(fault) = self.find(&request.name, &target).map(|slot| self.owned[&slot].backend()) else {
            return ops::renew(SearchTargets::AllNodes(Targets::Local(vec![target.opened?])), request);
        };
        fault.renew(request.lease)?;
        let places = fault.local().active_parts().map(|part| part.plan.place.label.clone()).collect();
        Ok(RenewReport { places, ..RenewReport::new(request) })
    }

    /// Heals the session's own faults first, because only their sockets can remove held ones.
    pub(super) fn heal(&mut self, request: &HealRequest, target: RequestTarget) -> Result<(HealReport, EarlyEnds)> {
        let mut healing = Healing::new(request);
        for slot in request.names.iter().filter_map(|name| Some((None, name.parse::<Name>().ok()?))) {
            let Some(partition) = self.owned.get(&slot) else { continue };
            let places = partition.backend().local().active_parts().map(|part| part.plan.place.label.clone());
            self.heal_own(&mut healing, &slot, None, places.collect())?;
        }
        self.heal_unlisted(&target, &mut healing)?;
        self.heal_active(&target, &mut healing)?;
        let Healing { names, rest, healed, early_ends, has_own_faults } = healing;
        let mut report = match target.opened {
            _ if !names.is_empty() && rest.names.is_empty() => HealReport::default(),
            Ok(opened) => ops::heal(SearchTargets::single(opened), &rest)?,
            Err(error) if has_stopped(&error, has_own_faults) => HealReport::default(),
            Err(error) => return Err(error),
        };
        report.healed.splice(0..0, healed);
        Ok((report, early_ends))
    }

    /// Heals the session's faults that are active in the target.
    fn heal_active(&mut self, target: &RequestTarget, healing: &mut Healing) -> Result<()> {
        let Ok(opened) = &target.opened else { return Ok(()) };
        let named: Option<BTreeSet<_>> = healing.names.iter().map(|text| self.active_slot(text, target)).collect();
        // Listing the namespace takes longer with every fault in it.
        if let Some(slots) = named.filter(|slots| !slots.is_empty()) {
            return slots.iter().try_for_each(|slot| self.heal_own(healing, slot, None, vec![opened.label.clone()]));
        }
        for (_, listed) in find_active(std::iter::once(opened.try_clone()), healing.names) {
            if healing.selects(&listed.name, Some(&listed))
                && let Some(slot) = self.find(&listed.name, target)
            {
                self.heal_own(healing, &slot, Some(&listed), vec![opened.label.clone()])?;
            }
        }
        Ok(())
    }

    /// The active fault in the target that has the name `text`, unless `text` may also select faults by their peers.
    fn active_slot(&self, text: &str, target: &RequestTarget) -> Option<Slot> {
        let slot = (Some(target.namespace()?), text.parse().ok()?);
        let mut parts = self.owned.values().flat_map(|fault| &fault.backend().local().parts);
        let is_active = self.owned.get(&slot)?.backend().is_certainly_active();
        (is_active && !parts.any(|part| may_be_peer(text, &part.plan.fault.peers))).then_some(slot)
    }

    /// Heals what may not be active in the target: flapping faults, and those in a namespace that the target has left.
    fn heal_unlisted(&mut self, target: &RequestTarget, healing: &mut Healing) -> Result<()> {
        let (mut selected, namespace) = (Vec::new(), target.namespace());
        for (slot, fault) in &self.owned {
            let is_meant = |place: &&NetnsTarget| {
                let is_current = slot.0.or_else(|| place.ns.id().ok()) == namespace;
                if is_current { fault.backend().is_flapping() } else { Some(&place.origin) == target.named.as_ref() }
            };
            let Some(place) = places(fault).find(is_meant) else { continue };
            let listed = inject::read(&Nft::open(&place.ns)?)?.into_iter().find(|listed| listed.name == slot.1);
            if healing.selects(&slot.1, listed.as_ref()) {
                selected.push((slot.clone(), listed, place.label.clone()));
            }
        }
        selected
            .into_iter()
            .try_for_each(|(slot, listed, place)| self.heal_own(healing, &slot, listed.as_ref(), vec![place]))
    }

    fn heal_own(
        &mut self,
        healing: &mut Healing,
        slot: &Slot,
        listed: Option<&ActiveFault>,
        places: Vec<String>,
    ) -> Result<()> {
        // Another fault may have its name by now.
        let was_gone = self.owned.get(slot).is_none_or(|fault| {
            is_replaced(fault) || listed.is_some_and(|listed| !fault.backend().local().is_listed_as(listed))
        });
        let (evidence, name) = (self.read(slot, true)?.evidence, &slot.1);
        if evidence.packets.is_some() && !was_gone {
            healing.rest.names.retain(|text| !is_named(text, name, listed, healing.names));
            let dropped = evidence.dropped.map(DropReport::from);
            let location = |place| FaultLocation { dropped, ..FaultLocation::new(place, name.clone()) };
            healing.healed.extend(places.into_iter().map(location));
        }
        healing.early_ends.extend(evidence.early_ends.into_iter().map(|end| (name.clone(), end.text)));
        healing.has_own_faults = true;
        Ok(())
    }
}

impl Drop for Faults {
    /// A fault with a lease stays, because it may be the reason why the session ended.
    fn drop(&mut self) {
        self.owned.values_mut().filter(|fault| fault.is_held()).for_each(SessionFault::remove_rules);
    }
}

/// The progress of a `heal` request.
struct Healing<'a> {
    names: &'a [String],
    /// The request without the names that are done.
    rest: HealRequest,
    healed: Vec<FaultLocation>,
    early_ends: EarlyEnds,
    has_own_faults: bool,
}

impl<'a> Healing<'a> {
    fn new(request: &'a HealRequest) -> Self {
        let (healed, early_ends) = (Vec::new(), Vec::new());
        Self { names: &request.names, rest: request.clone(), healed, early_ends, has_own_faults: false }
    }

    fn selects(&self, name: &Name, listed: Option<&ActiveFault>) -> bool {
        self.names.is_empty() || self.names.iter().any(|text| is_named(text, name, listed, self.names))
    }
}

/// Only the kernel's listing of a fault can be selected by peer.
fn is_named(text: &str, name: &Name, listed: Option<&ActiveFault>, all: &[String]) -> bool {
    listed.map_or_else(|| name.to_string() == text, |listed| is_about(listed, text, all))
}

fn places(fault: &SessionFault) -> impl Iterator<Item = &NetnsTarget> {
    fault.backend().local().parts.iter().map(|part| &part.plan.place)
}

/// A flap that has finished is not replaced: its counts are complete.
fn is_replaced(fault: &SessionFault) -> bool {
    fault.has_ended() && !fault.backend().is_flapping()
}

fn is_left_behind(fault: &SessionFault, target: &RequestTarget) -> bool {
    places(fault).any(|place| Some(&place.origin) == target.named.as_ref())
}

/// A target that no longer exists may be mistyped, unless the session had faults in it.
fn has_stopped(error: &Error, had_faults: bool) -> bool {
    error.downcast_ref::<NotRunning>().is_some_and(|reason| reason.exists || had_faults)
}
