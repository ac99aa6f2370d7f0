//! Executes the failure and the steps of a round on its victims.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use ipnet::IpNet;

use super::{Executed, Stop, Turn};
use crate::cleanup::verb::Verb;
use crate::drill::etcd::judge::are_leases_renewed;
use crate::drill::etcd::plan::{Effect, Failure, Step};
use crate::drill::stage::Steps;
use crate::fault::{FaultRequest, FlapSchedule, Kind, Lifetime, PeerSpec, Ports};
use crate::inject::NetnsSelector;
use crate::linux::netns::NetNs;
use crate::linux::snapshot::Snapshot;
use crate::ops::{Prepared, Subject, TargetSelector};
use crate::record::outcome::Outcome;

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

impl Turn<'_, '_> {
    /// Does the slow part of the failure ahead of its time. `None` if it needs no rules.
    pub(super) fn prepare_failure(&mut self, victims: &[String]) -> Result<Option<Prepared>, Stop> {
        let subject = match self.plan.failure {
            Failure::Fault(kind) | Failure::Flap(kind) | Failure::StartUnder(kind) => {
                self.fault_on_service(kind, victims)
            }
            Failure::Isolate => self.isolation_of(victims)?,
            Failure::Unplug if self.shares_host_with_service(victims)? => {
                return Err(Outcome::LeaderIsLocal(victims.join(", ")).into());
            }
            Failure::Unplug => {
                self.dead_host_on(victims, victims.iter().map(|member| PeerSpec::named(member, None)).collect())
            }
            Failure::Node(_) | Failure::Roll => return Ok(None),
        };

        let is_on_users_members = self.plan.effect().is_real() && !self.state.etcd.is_private();
        let flap = (self.plan.effect() == Effect::Flapping).then_some(FLAP);
        match self.execution.prepare_rules(subject, flap) {
            // For example, the login to a member may fail, or the fault would cut it.
            Err(error) if is_on_users_members && !self.execution.context.cancel.is_cancelled() => {
                Err(Outcome::Unavailable(format!("{error:#}")).into())
            }
            prepared => Ok(Some(prepared?)),
        }
    }

    pub(super) fn cause_failure(&mut self, rules: Option<Prepared>, victims: &[String]) -> Result<Executed, Stop> {
        let mut executed = Executed { at: self.execution.client.sample()?, ..Executed::default() };
        if self.plan.starts_service() {
            self.stop_service()?;
        }
        if let Some(rules) = rules {
            executed.at = self.execution.commit_rules(self.plan.name, rules)? - self.log().start;
        }
        match self.plan.failure {
            Failure::StartUnder(_) => executed = self.start_service(victims)?,
            Failure::Node(verb) => self.execution.apply_to_members(self.state.etcd, verb, victims)?,
            Failure::Roll => self.roll(victims)?,
            Failure::Fault(_) | Failure::Flap(_) | Failure::Isolate | Failure::Unplug => {}
        }
        Ok(executed)
    }

    pub(super) fn execute(&mut self, step: Step, victims: &[String]) -> Result<Executed, Stop> {
        let mut executed = Executed { at: self.execution.client.sample()?, ..Executed::default() };
        match step {
            Step::Heal => self.execution.remove_rules()?,
            Step::Apply(verb) => self.execution.apply_to_members(self.state.etcd, verb, victims)?,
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

    fn isolation_of(&self, victims: &[String]) -> Result<Subject> {
        let etcd = self.state.etcd;
        let mut members = etcd.names();
        if !self.shares_host_with_service(&members)? {
            members.retain(|member| !victims.contains(member));
            return Ok(self.execution.options.partition([victims.to_vec(), members]));
        }

        // A partition between the hosts would also cut the service off from the members on the other side.
        let mut peers = Vec::new();
        for name in members {
            let port = etcd.member(&name)?.node.peer_port.context("a member has no peer port")?;
            peers.push(PeerSpec::named(&name, Some(Ports::single(port))));
        }
        Ok(self.dead_host_on(victims, peers))
    }

    /// Rules in a container end with its namespace. If the container may restart, they go on its host instead.
    pub(super) fn has_rules_on_host(&self) -> bool {
        self.execution.options.limits.allows_restart && self.execution.client.watched.is_bridged
    }

    fn fault_on_service(&self, kind: Kind, victims: &[String]) -> Subject {
        let options = self.execution.options;
        let mut request = FaultRequest { peers: self.state.etcd.peers_of(victims).into(), ..options.fault(kind) };
        if !self.has_rules_on_host() {
            return options.on_targets(request);
        }
        let addresses = &self.execution.client.watched.addresses;
        request.with = addresses.iter().map(|address| IpNet::from(*address).into()).collect();
        Subject::Fault { request, selectors: vec![TargetSelector::Namespace(NetnsSelector::Here)], seed: 0 }
    }

    fn dead_host_on(&self, victims: &[String], peers: Vec<PeerSpec>) -> Subject {
        let usual = &self.execution.options.request;
        let request = FaultRequest {
            name: usual.name.clone(),
            except: usual.except.clone(),
            allow_lockout: usual.allow_lockout,
            allow_host_network: usual.allow_host_network,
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
        for target in &self.execution.options.selectors {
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

    /// Stops the next member only once the cluster is healthy again.
    fn roll(&mut self, victims: &[String]) -> Result<(), Stop> {
        let health = self.state.health;
        self.state.previous = self.plan.name;
        for victim in victims.chunks(1) {
            self.execution.phase(&format!("restarting {}", victim[0]));
            self.steer_checks_away_from(victim)?;
            self.execution.apply_to_members(self.state.etcd, Verb::Stop, victim)?;
            let was_down = self.confirm_stop(victim)?;
            let found = health.summary();
            self.abandon_request_without_quorum();

            self.execution.apply_to_members(self.state.etcd, Verb::Start, victim)?;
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
        let timeout = self.execution.options.limits.timeout;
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
        let timeout = self.execution.options.limits.timeout;
        self.execution.wait(|_, _| health.quorum_found(start).is_some() || start.elapsed() > timeout)?;
        let found = health
            .quorum_found(start)
            .with_context(|| format!("etcd has no quorum after its restart: {}", health.summary()))?;
        let returned = found - self.log().start;
        self.execution.marks.push((returned, "quorum"));
        Ok(returned)
    }
}
