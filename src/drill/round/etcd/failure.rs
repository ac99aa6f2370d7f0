//! Applies the failure of a round to its members, and undoes it.
//!
//! A remote host or a node's command can take seconds, so each step runs on its own thread while drill keeps observing.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use super::Turn;
use crate::cleanup::verb::Verb;
use crate::drill::context::RoundContext;
use crate::drill::round::Execution;
use crate::drill::spec::{Action, Round};
use crate::fault::{FaultRequest, FlapSchedule, Kind, Lifetime, PartitionRequest, PeerSpec};
use crate::inject::{Sockets, apply_flap};
use crate::linux::thread::start_in;
use crate::ops::{Injection, Prepared, Subject, TargetSelector};
use crate::recorded_run::apply_to_nodes;

/// The cycle does not divide 5 s or 10 s. A service with such a period could otherwise use etcd only between the faults.
const FLAP: FlapSchedule = FlapSchedule {
    down: Duration::from_secs(2),
    up: Duration::from_secs(2),
    jitter: 0,
    seed: 0,
    cycles: None,
    total: None,
};

impl Execution<'_> {
    fn while_polling<T: Send>(&mut self, work: impl FnOnce() -> Result<T> + Send) -> Result<T> {
        thread::scope(|scope| {
            let worker = start_in(scope, work)?;
            let polled = self.wait(|_, _| worker.is_finished());
            let result = worker.join().ok().context("a thread panicked")?;
            polled.and(result)
        })
    }
}

impl Turn<'_, '_> {
    /// `None` if the failure needs no rules.
    pub(super) fn prepare(&mut self, victims: &[String]) -> Result<Option<Prepared>> {
        let Some(subject) = self.subject(victims) else { return Ok(None) };
        let mut injection = Injection { subject, flap: None };
        if let (Action::Flap(_), Subject::Fault { request, .. }) = (self.plan.action, &mut injection.subject) {
            injection.flap = Some(apply_flap(FLAP, &mut request.lifetime)?);
        }

        let setup = self.execution.context.setup;
        let prepare = || setup.prepare_injection(&injection, false, &mut Sockets::default());
        self.execution.while_polling(prepare).map(Some)
    }

    fn subject(&self, victims: &[String]) -> Option<Subject> {
        let drill = self.execution.drill;
        let subject = match self.plan.action {
            Action::Fault(kind) | Action::Flap(kind) => {
                let example = Round { kind: Some(kind), ..*self.execution.round }.faults().pop()?;
                let request = FaultRequest { peers: self.state.etcd.peers_of(victims).into(), ..example };
                Subject::Fault { request, selectors: drill.selectors.clone(), seed: 0 }
            }
            Action::Isolate => {
                let mut others = self.state.etcd.names();
                others.retain(|member| !victims.contains(member));
                let groups = PartitionRequest::of_groups(vec![victims.to_vec(), others]);
                let overrides = drill.request.overrides();
                Subject::Partition(PartitionRequest { name: drill.request.name.clone(), overrides, ..groups })
            }
            Action::Unplug => {
                let peers = victims.iter().map(|member| PeerSpec::named(member, None)).collect();
                let request = FaultRequest {
                    name: drill.request.name.clone(),
                    except: drill.request.except.clone(),
                    allow_lockout: drill.request.allow_lockout,
                    allow_host_network: drill.request.allow_host_network,
                    lifetime: Lifetime::Held,
                    ..FaultRequest::new(Kind::DeadHost, peers)
                };
                Subject::Fault {
                    request,
                    selectors: victims.iter().cloned().map(TargetSelector::Node).collect(),
                    seed: 0,
                }
            }
            Action::Restart => return None,
        };
        Some(subject)
    }

    /// Returns when the failure began.
    pub(super) fn begin_failure(&mut self, prepared: Option<Prepared>) -> Result<Instant> {
        let context = self.execution.context;
        let title = self.kind.name();
        if let Some(prepared) = prepared {
            return self.execution.while_polling(|| context.faults.commit(&context.step, title, prepared));
        }

        let start = Instant::now();
        if self.state.etcd.outlives_drill() {
            for action in self.state.etcd.actions(Verb::Start)? {
                context.guard.add(action)?;
            }
        }
        self.apply_to_members(Verb::Kill)?;
        self.execution.marks.push((self.execution.client.now(), "members killed"));
        Ok(start)
    }

    /// Returns the time from which the recovery counts: the heal, or the return of the quorum.
    pub(super) fn end_failure(&mut self) -> Result<Duration> {
        let context = self.execution.context;
        if self.plan.action != Action::Restart {
            let healed = self.execution.client.sample()?;
            self.execution.while_polling(|| context.faults.heal(|_| true))?;
            return Ok(healed);
        }

        let start = Instant::now();
        self.apply_to_members(Verb::Start)?;
        let health = self.state.health;
        let deadline = Instant::now() + self.execution.drill.limits.timeout;
        self.execution.wait(|_, _| health.quorum_found(start).is_some() || Instant::now() > deadline)?;
        let found = health.quorum_found(start);
        ensure!(found.is_some(), "etcd has no quorum after its restart: {}", health.summary());

        let returned = found.unwrap_or(start) - self.execution.client.log().start;
        self.execution.marks.push((returned, "quorum"));
        Ok(returned)
    }

    fn apply_to_members(&mut self, verb: Verb) -> Result<()> {
        let &RoundContext { guard, record, cancel, .. } = self.execution.context;
        let members = self.state.etcd.names();
        let actions = self.state.etcd.actions(verb)?;
        self.execution.while_polling(|| apply_to_nodes(verb, &members, &actions, guard, record, cancel))
    }
}
