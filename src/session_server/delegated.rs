//! Runs the operations of an unprivileged playdead. Its requests come from a user who must not gain root.
//!
//! Every [`Call`] is plain data. [`ExportedCluster::import`](crate::cluster::ExportedCluster::import) drops the commands
//! and files of nodes, and [`reject_paths`] refuses namespace paths, so root runs and opens nothing that the caller chose.

use std::sync::Arc;

use anyhow::{Context, Error, Result, bail};
use jiff::Timestamp;
use serde_json::{Value, json};

use super::caller::{reject_node_paths, reject_paths};
use super::channel::Channel;
use crate::cluster::EtcdCluster;
use crate::inject::{FlapEvent, SharedReadings, Sockets};
use crate::ops::{Call, Executor, FaultCall, FaultSet, HealthWatch, ObserverCall, ObserverHandle, Prepared};

/// What the caller's earlier calls have set up.
#[derive(Default)]
pub(super) struct Delegated {
    /// By ID. The first field, so that held rules are removed before `executor` releases the cgroup that they match.
    pub(super) faults: FaultSet<usize>,
    next_fault_id: usize,
    executor: Option<Executor>,
    prepared: Option<Prepared>,
    is_dry_run: bool,
    health: Option<HealthWatch>,
    /// Indexed by observer ID. An ended observer leaves a gap.
    observers: Vec<Option<ObserverHandle>>,
    sockets: Sockets,
}

impl Delegated {
    pub(super) fn run(&mut self, call: Call, channel: &mut Channel, enable_logging: fn()) -> Result<Value> {
        reject_paths(&call.selectors())?;
        let executor = self.executor.as_ref().context("the first call must be open");
        let prepared = self.prepared.as_mut().context("no fault has been prepared");
        Ok(match call {
            Call::Open { cluster, etcd_access, verbose } => {
                let cluster = cluster.import();
                reject_node_paths(&cluster)?;
                EtcdCluster::use_access(*etcd_access);
                if verbose {
                    enable_logging();
                }
                self.executor = Some(Executor::direct(Arc::new(cluster)));
                Value::Null
            }
            Call::Prepare(injection, options) => {
                self.prepared = None;
                self.sockets.close_unused();
                self.is_dry_run = options.dry_run;
                self.prepared = Some(executor?.prepare(&injection, options, &mut self.sockets)?);
                Value::Null
            }
            Call::Describe => json!(prepared?.describe()?),
            Call::Validate => json!(prepared?.validate()?),
            Call::Commit { at } => self.commit(at, channel)?,
            Call::Fault { id, call } => self.call_fault(id, call)?,
            Call::AddToScope { scope, pid } => json!(executor?.add_to_scope(&scope, pid)?),
            Call::Observe(request) => {
                let (observer, notes) = executor?.observe(request)?;
                self.observers.push(Some(observer));
                json!((self.observers.len() - 1, notes))
            }
            Call::Observer { id, call } => call_observer(self.observers.get_mut(id).unwrap_or(&mut None), call)?,
            Call::ResolveRoles(subjects) => json!(executor?.resolve_roles(subjects)?),
            Call::FindInside(place) => json!(executor?.find_inside(place)?),
            Call::Status(search) => json!(executor?.status(search)?),
            Call::Heal(search, request) => json!(executor?.heal(search, request)?),
            Call::Renew(search, request) => json!(executor?.renew(search, request)?),
            Call::Probe(selectors, probe) => json!(executor?.probe(selectors, probe)?),
            Call::Verify(search, probe) => json!(executor?.verify(search, probe)?),
            Call::Doctor(selectors) => json!(executor?.doctor(selectors)?),
            Call::WatchHealth(request) => {
                let (watch, notes) = executor?.watch_health(request)?;
                self.health = Some(watch);
                json!(notes)
            }
            Call::CheckHealth => json!(self.health.as_mut().context("no health check has been set up")?.check()?),
        })
    }

    fn commit(&mut self, at: Option<Timestamp>, channel: &mut Channel) -> Result<Value> {
        let prepared = match self.prepared.take() {
            Some(prepared) if !self.is_dry_run => prepared,
            _ => bail!("no fault has been prepared for a commit"),
        };
        self.faults.inspect(&prepared.replacement());

        // A cancelled `--at` must not inject a fault later.
        channel.exit_at_eof(at.is_some());
        let mut before_commit = || {
            channel.exit_at_eof(false);
            channel.catch_terminating_signals()
        };
        let fault = match at {
            Some(start) => prepared.commit_at(start, before_commit)?,
            None => before_commit().and_then(|()| prepared.commit(|| false))?,
        };

        let id = self.next_fault_id;
        self.next_fault_id += 1;
        self.faults.insert(id, fault);
        let fault = &self.faults[&id];
        Ok(json!((id, fault.injected(), fault.notes())))
    }

    fn call_fault(&mut self, id: usize, call: FaultCall) -> Result<Value> {
        let fault = self.faults.get_mut(&id).context("this session has no such fault")?;
        Ok(match call {
            FaultCall::StartFlapping => json!(fault.start_flapping(FlapEvent::wake_at_end)?),
            FaultCall::Evidence => json!(fault.evidence()?),
            FaultCall::HasEnded => json!(fault.has_ended()),
            FaultCall::WatchIfDueSoon => json!(fault.watch_if_due_soon(&SharedReadings::default())),
            FaultCall::Heal => json!(self.faults.heal(&id)),
            FaultCall::RollBack { cause } => match self.faults.take(&id) {
                Some(fault) => return Err(fault.roll_back(Error::msg(cause))),
                None => Value::Null,
            },
        })
    }
}

fn call_observer(slot: &mut Option<ObserverHandle>, call: ObserverCall) -> Result<Value> {
    let observer = slot.as_mut().context("this session has no such observer")?;
    Ok(match call {
        ObserverCall::Add { pid, marker } => json!(observer.add(pid, &marker)?),
        ObserverCall::Follow(endpoints) => json!(observer.follow(&endpoints)?),
        ObserverCall::Unfollow => json!(observer.unfollow()?),
        ObserverCall::IsPeerAbsent => json!(observer.is_peer_absent()?),
        ObserverCall::Processes => json!(observer.processes()?),
        ObserverCall::Sample => json!(observer.sample()?),
        ObserverCall::End => json!(slot.take().map(drop)),
    })
}
