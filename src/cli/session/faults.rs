//! The faults that a session owns.

use std::collections::BTreeMap;
use std::time::Instant;

use anyhow::{Context, Error, Result, bail};
use serde_json::{Value, json};

use super::target::Target;
use crate::api::Counters;
use crate::error::NotRunning;
use crate::fault::{Name, in_place};
use crate::inject::{self, ActiveFault, NetnsTarget, OwnedFault, Packets, Selector, Sockets, find_active, is_about};
use crate::linux::nft::Nft;
use crate::ops::{
    self, DropReport, FaultLocation, HealReport, HealRequest, Prepared, RenewReport, RenewRequest, Scope, Targets,
};

/// A name is unique only within a namespace. A partition has no single namespace.
type Key = (Option<(u64, u64)>, Name);

/// Faults with the reasons why they ended before they were healed.
type EarlyEnds = Vec<(Name, String)>;

#[derive(Default)]
pub(super) struct Faults {
    owned: BTreeMap<Key, OwnedFault>,
    pub(super) sockets: Sockets,
}

impl Faults {
    pub(super) fn commit(&mut self, namespace: Option<(u64, u64)>, prepared: Prepared) -> Result<Value> {
        let flap = prepared.flap;
        let fault = OwnedFault::commit(prepared.into_local()?, flap)?;
        let mut reply = json!({ "name": fault.local().name(), "notes": fault.local().notes() });
        if let Some(schedule) = flap.filter(|schedule| schedule.jitter > 0) {
            reply["seed"] = schedule.seed.into();
        }
        self.keep(namespace, fault).map(|()| reply)
    }

    /// Takes ownership of a new fault. A new partition ends the remaining shares of those that it has replaced.
    pub(super) fn keep(&mut self, namespace: Option<(u64, u64)>, fault: OwnedFault) -> Result<()> {
        let Some(name) = fault.local().name().cloned() else { return Ok(()) };
        let replaced = fault.local().parts.iter().flat_map(|part| &part.replaced).map(|old| &old.name).chain([&name]);
        for old in replaced.filter(|_| namespace.is_none()) {
            self.owned.get_mut(&(None, old.clone())).map(OwnedFault::heal).transpose()?;
        }
        self.owned.insert((namespace, name), fault);
        Ok(())
    }

    /// The namespace of a container or pod that has a fault and has not restarted since.
    pub(super) fn unchanged_container(&self, selector: &Selector) -> Option<&NetnsTarget> {
        let mut targets = self.owned.values().flat_map(places);
        targets.find(|target| selector.is_container() && target.origin == *selector && target.ns.is_still_at_path())
    }

    /// Prefers the target's current namespace to one that it has left, and either to a partition.
    fn find(&self, name: &Name, target: &Target) -> Option<Key> {
        let exact = |namespace| Some((namespace, name.clone())).filter(|key| self.owned.contains_key(key));
        let left_behind = || {
            let mut faults = self.owned.iter().filter(|((namespace, own), _)| namespace.is_some() && own == name);
            faults.find(|(_, fault)| is_left_behind(fault, target)).map(|(key, _)| key.clone())
        };
        target.namespace().and_then(|namespace| exact(Some(namespace))).or_else(left_behind).or_else(|| exact(None))
    }

    fn key(&self, name: &Name, target: Target) -> Result<Key> {
        let Some(key) = self.find(name, &target) else {
            bail!("this session has no fault named {name} {}", in_place(&target.opened?.label));
        };
        Ok(key)
    }

    pub(super) fn counters(&self, name: &Name, target: Target) -> Result<Value> {
        let fault = &self.owned[&self.key(name, target)?];
        let mut counters = json!(Counters::new(fault.hits()?));
        if let Some(dropped) = fault.local().dropped() {
            counters["dropped"] = json!(DropReport::from(dropped));
        }
        let early_ends = fault.early_ends();
        if !early_ends.is_empty() {
            counters["early_ends"] = early_ends.into();
        }
        Ok(counters)
    }

    /// `None` if the fault has ended early.
    pub(super) fn count(&mut self, name: &Name, target: Target, heal: bool) -> Result<Option<Packets>> {
        let key = self.key(name, target)?;
        let (packets, early_ends) = if heal {
            let mut fault = self.owned.remove(&key).context("internal error: the fault is gone")?;
            (fault.heal()?, fault.early_ends())
        } else {
            (self.owned[&key].packets()?, self.owned[&key].early_ends())
        };
        Ok(packets.filter(|_| early_ends.is_empty()))
    }

    pub(super) fn renew(&self, request: &RenewRequest, target: Target) -> Result<RenewReport> {
        let Some(fault) = self.find(&request.name, &target).map(|key| &self.owned[&key]) else {
            return ops::renew(Scope::AllNodes(Targets::Local(vec![target.opened?])), request);
        };
        fault.require_no_early_end()?;
        let targets = fault.local().targets()?;
        if !fault.local().needs_holder() && !fault.is_flapping() {
            return ops::renew(Scope::AllNodes(Targets::Local(targets)), request);
        }
        fault.renew(request.lease)?;
        Ok(RenewReport {
            places: targets.into_iter().map(|target| target.label).collect(),
            ..RenewReport::new(request)
        })
    }

    /// Heals the session's own faults first, because only their sockets can remove held ones.
    pub(super) fn heal(&mut self, request: &HealRequest, target: Target) -> Result<(HealReport, EarlyEnds)> {
        let mut healing =
            Healing { names: &request.names, rest: request.clone(), healed: Vec::new(), faults: Vec::new() };
        for name in request.names.iter().filter_map(|name| name.parse::<Name>().ok()) {
            let Some(partition) = self.owned.remove(&(None, name.clone())) else { continue };
            let places = partition.local().targets()?.into_iter().map(|target| target.label).collect();
            healing.heal(partition, None, places)?;
        }
        self.heal_unlisted(&target, &mut healing)?;
        if let Ok(opened) = &target.opened {
            let deadline = Instant::now() + request.wait;
            for (_, listed) in find_active(std::iter::once(opened.try_clone()), &request.names, deadline) {
                if healing.selects(&listed.name, Some(&listed))
                    && let Some(fault) = self.find(&listed.name, &target).and_then(|key| self.owned.remove(&key))
                {
                    healing.heal(fault, Some(&listed), vec![opened.label.clone()])?;
                }
            }
        }
        let Healing { names, rest, healed, faults } = healing;
        let mut report = match target.opened {
            _ if !names.is_empty() && rest.names.is_empty() => HealReport::default(),
            Ok(opened) => ops::heal(Scope::single(opened), &rest)?,
            Err(error) if has_stopped(&error, !faults.is_empty()) => HealReport::default(),
            Err(error) => return Err(error),
        };
        report.healed.splice(0..0, healed);
        let early_ends = |fault: &OwnedFault| -> EarlyEnds {
            fault.early_ends().into_iter().filter_map(|why| Some((fault.local().name()?.clone(), why))).collect()
        };
        Ok((report, faults.iter().flat_map(early_ends).collect()))
    }

    /// Heals what may not be active in the target: flapping faults, and those in a namespace that the target has left.
    fn heal_unlisted(&mut self, target: &Target, healing: &mut Healing) -> Result<()> {
        let mut selected = Vec::new();
        for (key, fault) in &self.owned {
            let is_meant = |place: &&NetnsTarget| {
                let is_current = place.ns.id().ok() == target.namespace();
                if is_current { fault.is_flapping() } else { Some(&place.origin) == target.named.as_ref() }
            };
            let Some(place) = places(fault).find(is_meant) else { continue };
            let listed = inject::read(&Nft::open(&place.ns)?)?.into_iter().find(|listed| listed.name == key.1);
            if healing.selects(&key.1, listed.as_ref()) {
                selected.push((key.clone(), listed, place.label.clone()));
            }
        }
        for (key, listed, place) in selected {
            self.owned.remove(&key).map(|fault| healing.heal(fault, listed.as_ref(), vec![place])).transpose()?;
        }
        Ok(())
    }
}

impl Drop for Faults {
    /// A fault with a lease stays, because it may be the reason why the session ended.
    fn drop(&mut self) {
        self.owned.values_mut().filter(|fault| fault.is_held()).for_each(|fault| drop(fault.heal()));
    }
}

/// The progress of a `heal` request.
struct Healing<'a> {
    names: &'a [String],
    /// The request without the names that are done.
    rest: HealRequest,
    healed: Vec<FaultLocation>,
    faults: Vec<OwnedFault>,
}

impl Healing<'_> {
    fn selects(&self, name: &Name, listed: Option<&ActiveFault>) -> bool {
        self.names.is_empty() || self.names.iter().any(|text| is_named(text, name, listed, self.names))
    }

    fn heal(&mut self, mut fault: OwnedFault, listed: Option<&ActiveFault>, places: Vec<String>) -> Result<()> {
        if let Some(name) = fault.heal()?.and(fault.local().name()) {
            self.rest.names.retain(|text| !is_named(text, name, listed, self.names));
            let dropped = || fault.local().dropped().map(DropReport::from);
            let location = |place| FaultLocation { dropped: dropped(), ..FaultLocation::new(place, name.clone()) };
            self.healed.extend(places.into_iter().map(location));
        }
        self.faults.push(fault);
        Ok(())
    }
}

/// Only the kernel's listing of a fault can be selected by peer.
fn is_named(text: &str, name: &Name, listed: Option<&ActiveFault>, all: &[String]) -> bool {
    listed.map_or_else(|| name.to_string() == text, |listed| is_about(listed, text, all))
}

fn places(fault: &OwnedFault) -> impl Iterator<Item = &NetnsTarget> {
    fault.local().parts.iter().map(|part| &part.plan.place)
}

fn is_left_behind(fault: &OwnedFault, target: &Target) -> bool {
    places(fault).any(|place| Some(&place.origin) == target.named.as_ref())
}

/// A target that no longer exists may be mistyped, unless the session had faults in it.
fn has_stopped(error: &Error, had_faults: bool) -> bool {
    error.downcast_ref::<NotRunning>().is_some_and(|reason| reason.exists || had_faults)
}
