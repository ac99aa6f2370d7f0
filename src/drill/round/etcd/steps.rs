//! Executes the steps of a round on its victims.
//!
//! A remote host or a node's command can take seconds, so each step runs on its own thread while drill keeps observing.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use ipnet::IpNet;

use super::{Executed, Stop, Turn};
use crate::cleanup::verb::Verb;
use crate::drill::context::RoundContext;
use crate::drill::judge::etcd::are_leases_renewed;
use crate::drill::round::Execution;
use crate::drill::spec::{Effect, Round, Step};
use crate::fault::{FaultRequest, FlapSchedule, Kind, Lifetime, PartitionRequest, PeerSpec, Ports};
use crate::inject::{NetnsSelector, Sockets, apply_flap};
use crate::linux::netns::NetNs;
use crate::linux::snapshot::Snapshot;
use crate::linux::thread::start_in;
use crate::ops::{Injection, Prepared, Subject, TargetSelector};
use crate::record::outcome::Outcome;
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

/// The shortest time for which a member stays down in a rolling restart.
const UPGRADE_TIME: Duration = Duration::from_secs(2);

impl Execution<'_> {
    pub(super) fn while_polling<T: Send>(&mut self, work: impl FnOnce() -> Result<T> + Send) -> Result<T> {
        thread::scope(|scope| {
            let worker = start_in(scope, work)?;
            let polled = self.wait(|_, _| worker.is_finished());
            let result = worker.join().ok().context("a thread panicked")?;
            polled.and(result)
        })
    }
}

impl Turn<'_, '_> {
    /// Does the slow part of a step ahead of its time. `None` if the step needs no rules.
    pub(super) fn prepare(&mut self, step: Step, victims: &[String]) -> Result<Option<Prepared>, Stop> {
        if step == Step::Unplug && self.shares_host_with_service(victims)? {
            return Err(Outcome::LeaderIsLocal(victims.join(", ")).into());
        }
        let Some(subject) = self.subject(step, victims)? else { return Ok(None) };
        let mut injection = Injection { subject, flap: None };
        if let (Step::Flap(_), Subject::Fault { request, .. }) = (step, &mut injection.subject) {
            injection.flap = Some(apply_flap(FLAP, &mut request.lifetime)?);
        }

        let &RoundContext { setup, cancel, .. } = self.execution.context;
        let is_on_users_members = self.plan.effect().is_real() && !self.state.etcd.is_private();
        match self.execution.while_polling(|| setup.prepare_injection(&injection, false, &mut Sockets::default())) {
            // For example, the login to a member may fail, or the fault would cut it.
            Err(error) if is_on_users_members && !cancel.is_cancelled() => {
                Err(Outcome::Unavailable(format!("{error:#}")).into())
            }
            prepared => Ok(Some(prepared?)),
        }
    }

    pub(super) fn execute(
        &mut self,
        step: Step,
        victims: &[String],
        rules: Option<Prepared>,
    ) -> Result<Executed, Stop> {
        let faults = self.execution.context.faults;
        let mut executed = Executed { at: self.execution.client.sample()?, ..Executed::default() };
        match step {
            Step::Fault(_) | Step::Flap(_) | Step::Isolate | Step::Unplug => executed.at = self.commit(rules)?,
            Step::StartUnder(_) => {
                self.stop_service()?;
                self.commit(rules)?;
                executed = self.start_service(victims)?;
            }
            Step::Heal => self.execution.while_polling(|| faults.heal(|_| true))?,
            Step::Node(verb) => self.apply(verb, victims)?,
            Step::Roll => self.roll(victims)?,
            Step::MoveLeader => self.move_leader_off(victims)?,
            Step::MakeLeader => self.make_leader(&victims[0])?,
            Step::FlushLogins => self.flush_logins()?,
            Step::AwaitQuorum => executed.at = self.await_quorum()?,
            Step::EndLeases => executed = self.end_leases()?,
            Step::Compact => executed.note = self.compact()?,
            Step::Snapshot => self.save_snapshot()?,
            Step::Restore => self.restore()?,
        }
        Ok(executed)
    }

    fn commit(&mut self, rules: Option<Prepared>) -> Result<Duration> {
        let context = self.execution.context;
        let title = self.plan.name;
        let rules = rules.context("internal error: the step was not prepared")?;
        let time = self.execution.while_polling(|| context.faults.commit(&context.step, title, rules))?;
        Ok(time - self.execution.client.log().start)
    }

    fn subject(&self, step: Step, victims: &[String]) -> Result<Option<Subject>> {
        let drill = self.execution.drill;
        let etcd = self.state.etcd;
        let subject = match step {
            Step::Fault(kind) | Step::Flap(kind) | Step::StartUnder(kind) => {
                let mut faults = Round { kind: Some(kind), ..*self.execution.round }.faults();
                let example = faults.pop().context("internal error: the round has no fault")?;
                self.fault_on_service(FaultRequest { peers: etcd.peers_of(victims).into(), ..example })
            }
            // A partition between the hosts would also cut the service off from the members on the other side.
            Step::Isolate if self.shares_host_with_service(&etcd.names())? => {
                let mut peers = Vec::new();
                for name in etcd.names() {
                    let port = etcd.member(&name)?.node.peer_port.context("a member has no peer port")?;
                    peers.push(PeerSpec::named(&name, Some(Ports::single(port))));
                }
                self.dead_host_on(victims, peers)
            }
            Step::Isolate => {
                let mut others = etcd.names();
                others.retain(|member| !victims.contains(member));
                let groups = PartitionRequest::of_groups(vec![victims.to_vec(), others]);
                let overrides = drill.request.overrides();
                Subject::Partition(PartitionRequest { name: drill.request.name.clone(), overrides, ..groups })
            }
            Step::Unplug => {
                self.dead_host_on(victims, victims.iter().map(|member| PeerSpec::named(member, None)).collect())
            }
            _ => return Ok(None),
        };
        Ok(Some(subject))
    }

    /// Rules in a container end with its namespace. If the container may restart, they go on its host instead.
    pub(super) fn has_rules_on_host(&self) -> bool {
        self.execution.drill.limits.allows_restart && self.execution.client.watched.is_bridged
    }

    fn fault_on_service(&self, mut request: FaultRequest) -> Subject {
        if !self.has_rules_on_host() {
            return Subject::Fault { request, selectors: self.execution.drill.selectors.clone(), seed: 0 };
        }
        let addresses = &self.execution.client.watched.addresses;
        request.with = addresses.iter().map(|address| IpNet::from(*address).into()).collect();
        Subject::Fault { request, selectors: vec![TargetSelector::Namespace(NetnsSelector::Here)], seed: 0 }
    }

    fn dead_host_on(&self, victims: &[String], peers: Vec<PeerSpec>) -> Subject {
        let drill = self.execution.drill;
        let request = FaultRequest {
            name: drill.request.name.clone(),
            except: drill.request.except.clone(),
            allow_lockout: drill.request.allow_lockout,
            allow_host_network: drill.request.allow_host_network,
            lifetime: Lifetime::Held,
            ..FaultRequest::new(Kind::DeadHost, peers)
        };
        Subject::Fault { request, selectors: victims.iter().cloned().map(TargetSelector::Node).collect(), seed: 0 }
    }

    /// Whether one of these members is on the service's host, which includes the host of its container. If all members
    /// are there, a failed member is only its process.
    fn shares_host_with_service(&self, members: &[String]) -> Result<bool> {
        let etcd = self.state.etcd;
        if etcd.is_private() {
            return Ok(false);
        }
        let mut own = Snapshot::of(&NetNs::current()?).ips()?;
        for target in &self.execution.drill.selectors {
            let target = target.open(&self.execution.context.setup.executor.cluster)?;
            own.extend(Snapshot::of(&target.ns).ips()?);
        }

        let mut here = Vec::new();
        for name in etcd.names() {
            if etcd.member(&name)?.node.addresses.iter().any(|ip| ip.is_loopback() || own.contains(ip)) {
                here.push(name);
            }
        }
        Ok(members.iter().any(|member| here.contains(member)) && here != etcd.names())
    }

    fn apply(&mut self, verb: Verb, victims: &[String]) -> Result<()> {
        let &RoundContext { guard, record, cancel, .. } = self.execution.context;
        let etcd = self.state.etcd;
        if !etcd.is_private()
            && let Some(undo) = verb.undone_by()
        {
            for action in etcd.actions(undo, victims)? {
                guard.add(action)?;
            }
        }
        let actions = etcd.actions(verb, victims)?;
        self.execution.while_polling(|| apply_to_nodes(verb, victims, &actions, guard, record, cancel))
    }

    /// Stops the next member only once the cluster is healthy again.
    fn roll(&mut self, victims: &[String]) -> Result<(), Stop> {
        let health = self.state.health;
        self.state.previous = self.plan.name;
        for victim in victims.chunks(1) {
            self.execution.phase(&format!("restarting {}", victim[0]));
            self.steer_checks_away_from(victim)?;
            self.apply(Verb::Stop, victim)?;
            let was_down = self.confirm_stop(victim)?;
            let found = health.summary();
            self.abandon_request_without_quorum();

            self.apply(Verb::Start, victim)?;
            self.state.disturbed = Instant::now();
            if !was_down {
                return Err(Outcome::NotConfirmed(found).into());
            }
            if self.wait_for_steady_cluster()?.is_none() {
                return Err(Outcome::Unhealthy(health.summary()).into());
            }
            self.abandon_request_without_quorum();
        }
        Ok(())
    }

    fn confirm_stop(&mut self, victim: &[String]) -> Result<bool> {
        let stopped = Instant::now();
        let health = self.state.health;
        let timeout = self.execution.drill.limits.timeout;
        let mut is_down = false;
        self.execution.wait(|_, _| {
            is_down = health.confirmation(Effect::Down, victim, stopped).is_some();
            stopped.elapsed() > if is_down { UPGRADE_TIME } else { timeout }
        })?;
        Ok(is_down)
    }

    fn move_leader_off(&mut self, victims: &[String]) -> Result<()> {
        let etcd = self.state.etcd;
        let Some(leader) = self.wait_for_steady_cluster()?.filter(|leader| victims.contains(leader)) else {
            return Ok(());
        };
        let others = etcd.names().into_iter().filter(|member| !victims.contains(member));
        let successor =
            others.min_by_key(|member| self.state.turns.pending.contains(member)).context("no other member")?;
        self.transfer_leadership(&leader, &successor);

        // The new leader renews every lease as well, so wait until the service has renewed its own.
        let moved = self.execution.client.now();
        let census = self.state.census;
        self.execution.wait(|log, now| are_leases_renewed(&census.since(log.start), moved, now))
    }

    fn make_leader(&mut self, victim: &str) -> Result<()> {
        if let Some(leader) = self.wait_for_steady_cluster()?
            && leader != victim
        {
            self.transfer_leadership(&leader, victim);
        }
        Ok(())
    }

    pub(super) fn transfer_leadership(&mut self, leader: &str, successor: &str) {
        let etcd = self.state.etcd;
        self.state.previous = self.plan.name;
        self.execution.phase(&format!("moving the leadership from {leader} to {successor}"));
        if let Err(error) =
            self.execution.while_polling(|| etcd.member(leader)?.move_leader_to(&etcd.member(successor)?))
        {
            // The turn notices if the wrong member leads.
            self.execution.context.record.note(format!("cannot move the leadership off {leader}: {error:#}"));
        }
        self.state.disturbed = Instant::now();
    }

    fn await_quorum(&mut self) -> Result<Duration> {
        let start = Instant::now();
        let health = self.state.health;
        let timeout = self.execution.drill.limits.timeout;
        self.execution.wait(|_, _| health.quorum_found(start).is_some() || start.elapsed() > timeout)?;
        let found = health
            .quorum_found(start)
            .with_context(|| format!("etcd has no quorum after its restart: {}", health.summary()))?;
        let returned = found - self.execution.client.log().start;
        self.execution.marks.push((returned, "quorum"));
        Ok(returned)
    }
}
