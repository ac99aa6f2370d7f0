//! The requests in docs/session.md, and the faults that a session owns.

use std::collections::BTreeMap;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::api::Counters;
use crate::cli::{heal, probe, renew, status};
use crate::cluster::{Cluster, Location, Node, OtherNames};
use crate::error::{Usage, all_of};
use crate::fault::{FaultRequest, Lifetime, Name, Overrides, PartitionRequest, in_place};
use crate::inject::{self, LocalFault, NetnsTarget, Packets, PlanOptions, Sockets, find_active, is_about};
use crate::ops::{
    self, DropReport, FaultLocation, HealReport, HealRequest, Prepared, ProbeRequest, RenewReport, RenewRequest, Scope,
    Targets,
};

#[derive(Deserialize)]
#[serde(tag = "do", rename_all = "kebab-case", deny_unknown_fields)]
pub(super) enum Operation {
    Inject(FaultRequest),
    Partition(NetnsPartition),
    Counters { name: Name },
    Heal(HealRequest),
    Renew(RenewRequest),
    Status {},
    Probe(ProbeRequest),
}

/// A partition whose nodes are named network namespaces.
#[derive(Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub(super) struct NetnsPartition {
    groups: Vec<Vec<String>>,
    name: Option<Name>,
    #[serde(rename = "for")]
    lifetime: Option<Lifetime>,
    #[serde(default)]
    one_way: bool,
    #[serde(default)]
    replace: bool,
    #[serde(default)]
    allow_lockout: bool,
}

impl NetnsPartition {
    fn prepare(self, sockets: &mut Sockets) -> Result<Prepared> {
        let Self { groups, name, lifetime, one_way, replace, allow_lockout } = self;
        let mut nodes: Vec<Node> = Vec::new();
        for netns in groups.iter().flatten() {
            if nodes.iter().all(|node| node.name != *netns) {
                nodes.push(Node::new(netns.clone(), Some(Location::Local(NetnsTarget::named(netns)?.origin)), None));
            }
        }
        let overrides = Overrides { replace, allow_lockout, allow_host_network: false };
        let lifetime = lifetime.unwrap_or(Lifetime::Held);
        let request = PartitionRequest { one_way, name, lifetime, overrides, ..PartitionRequest::of_groups(groups) };
        ops::prepare_partition(&Cluster::new(nodes, OtherNames::Rejected), &request, None, sockets)
    }
}

/// A name is unique only within a namespace. A partition has no single namespace.
type Key = (Option<(u64, u64)>, Name);

#[derive(Default)]
pub(super) struct Faults {
    owned: BTreeMap<Key, LocalFault>,
    pub(super) sockets: Sockets,
}

impl Faults {
    pub(super) fn run(&mut self, operation: Operation, target: NetnsTarget) -> Result<Value> {
        let no_nodes = &Cluster::new(Vec::new(), OtherNames::Rejected);
        let (outcome, errors) = match operation {
            Operation::Inject(request) => {
                let (namespace, targets) = (target.ns.id()?, Targets::Local(vec![target]));
                let prepared =
                    ops::prepare_fault(no_nodes, targets, &request, PlanOptions::default(), &mut self.sockets)?;
                return self.commit(Some(namespace), prepared);
            }
            Operation::Partition(partition) => {
                let prepared = partition.prepare(&mut self.sockets)?;
                return self.commit(None, prepared);
            }
            Operation::Counters { name } => {
                let fault = &self.owned[&self.key(&name, &target)?];
                let mut counters = json!(Counters::new(fault.hits()?));
                if let Some(dropped) = fault.dropped() {
                    counters["dropped"] = json!(DropReport::from(dropped));
                }
                return Ok(counters);
            }
            Operation::Heal(request) => {
                let report = self.heal(&request, target)?;
                (heal::render(&request, &report), report.errors)
            }
            Operation::Renew(request) => {
                let report = self.renew(&request, target)?;
                (renew::render(&report), report.errors)
            }
            Operation::Status {} => {
                let report = ops::status(no_nodes, Scope::single(target))?;
                (status::render(&report), report.errors)
            }
            Operation::Probe(request) if request.verifies_faults() => {
                let reason = if request.fault.is_empty() { "needs peers" } else { "cannot be combined with fault" };
                ensure!(request.expect.is_none(), Usage(format!("expect {reason}")));
                let report = ops::verify(no_nodes, Scope::single(target), &[], &request)?;
                (probe::render_verdicts(&report), report.errors)
            }
            Operation::Probe(request) => {
                (probe::render(&request, &ops::probe(Targets::Local(vec![target]), &request)?), Vec::new())
            }
        };
        all_of(errors).map(|()| json!(outcome))
    }

    fn commit(&mut self, namespace: Option<(u64, u64)>, prepared: Prepared) -> Result<Value> {
        let fault = inject::commit(prepared.into_local()?)?;
        let reply = json!({ "name": fault.name(), "notes": fault.notes() });
        self.keep(namespace, fault).map(|()| reply)
    }

    /// Takes ownership of a new fault. A new partition ends the remaining shares of those that it has replaced.
    pub(super) fn keep(&mut self, namespace: Option<(u64, u64)>, fault: LocalFault) -> Result<()> {
        let Some(name) = fault.name().cloned() else { return Ok(()) };
        let replaced = fault.parts.iter().flat_map(|part| &part.replaced).map(|old| &old.name).chain([&name]);
        for old in replaced.filter(|_| namespace.is_none()).filter_map(|name| self.owned.get(&(None, name.clone()))) {
            heal_owned(old)?;
        }
        self.owned.insert((namespace, name), fault);
        Ok(())
    }

    fn key(&self, name: &Name, target: &NetnsTarget) -> Result<Key> {
        let mut keys = [Some(target.ns.id()?), None].into_iter().map(|namespace| (namespace, name.clone()));
        let key = keys.find(|key| self.owned.contains_key(key));
        key.with_context(|| format!("this session has no fault named {name} {}", in_place(&target.label)))
    }

    pub(super) fn count(&mut self, name: &Name, target: &NetnsTarget, heal: bool) -> Result<Option<Packets>> {
        let key = self.key(name, target)?;
        if heal { self.remove(&key) } else { self.owned[&key].packets() }
    }

    fn remove(&mut self, key: &Key) -> Result<Option<Packets>> {
        self.owned.remove(key).map_or(Ok(None), |fault| heal_owned(&fault))
    }

    fn renew(&self, request: &RenewRequest, target: NetnsTarget) -> Result<RenewReport> {
        let owned = self.key(&request.name, &target).ok().map(|key| &self.owned[&key]);
        let targets = owned.map_or(Ok(vec![target]), LocalFault::targets)?;
        let Some(fault) = owned.filter(|fault| fault.needs_holder()) else {
            return ops::renew(Scope::AllNodes(Targets::Local(targets)), request);
        };
        fault.renew(request.lease)?;
        Ok(RenewReport {
            places: targets.into_iter().map(|target| target.label).collect(),
            ..RenewReport::new(request)
        })
    }

    /// Heals the session's own faults first, because only their sockets can remove held ones.
    fn heal(&mut self, request: &HealRequest, target: NetnsTarget) -> Result<HealReport> {
        let (names, mut rest, mut healed) = (&request.names, request.clone(), Vec::new());
        for name in names.iter().filter_map(|name| name.parse::<Name>().ok()) {
            let Some(partition) = self.owned.remove(&(None, name.clone())) else { continue };
            if heal_owned(&partition)?.is_some() {
                rest.names.retain(|other| *other != name.to_string());
                healed.extend(
                    partition.targets()?.into_iter().map(|target| FaultLocation::new(target.label, name.clone())),
                );
            }
        }
        for (_, fault) in find_active(std::iter::once(target.try_clone()), names, Instant::now() + request.wait) {
            if (names.is_empty() || names.iter().any(|name| is_about(&fault, name, names)))
                && let Ok(key) = self.key(&fault.name, &target)
                && let Some(owned) = self.owned.remove(&key)
                && heal_owned(&owned)?.is_some()
            {
                rest.names.retain(|name| !is_about(&fault, name, names));
                let dropped = owned.dropped().map(DropReport::from);
                healed.push(FaultLocation { place: target.label.clone(), name: fault.name, dropped });
            }
        }
        let is_done = !names.is_empty() && rest.names.is_empty();
        let mut report = if is_done { HealReport::default() } else { ops::heal(Scope::single(target), &rest)? };
        report.healed.splice(0..0, healed);
        Ok(report)
    }
}

impl Drop for Faults {
    /// A fault with a lease stays, because it may be the reason why the session ended.
    fn drop(&mut self) {
        let is_held = |fault: &LocalFault| fault.active_parts().any(|part| part.plan.fault.lifetime == Lifetime::Held);
        self.owned.values().filter(|fault| is_held(fault) || fault.needs_holder()).for_each(|fault| drop(fault.heal()));
    }
}

fn heal_owned(fault: &LocalFault) -> Result<Option<Packets>> {
    Ok(Packets::sum(fault.heal().into_iter().collect::<Result<Vec<_>>>()?))
}
