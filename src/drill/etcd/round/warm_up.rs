//! Waits for a steady cluster and a working service, and finds how the service uses the members.

use std::cmp::Reverse;
use std::time::{Duration, Instant};

use anyhow::Result;

use super::baseline::BASELINE;
use super::{Condition, State, Stop, Turn};
use crate::drill::etcd::judge::{BeforeFailure, Counts, FailedCheck};
use crate::drill::etcd::plan::{Demand, Victims};
use crate::drill::evidence::{Observed, Pace};
use crate::drill::service::{Client, Log};
use crate::inject::describe_contacts;
use crate::record::MemberRoles;
use crate::record::outcome::Outcome;

/// More errors in one warm-up are damage from the previous round.
pub(super) const MAX_STRAY_ERRORS: u64 = 2;

impl Turn<'_, '_> {
    /// Returns the time since which the service has worked.
    pub(super) fn warm_up(&mut self) -> Result<Duration, Stop> {
        self.execution.phase("waiting for a steady cluster and a working service");
        if self.wait_for_steady_cluster()?.is_none() {
            return Err(Outcome::Unhealthy(self.state.health.summary()).into());
        }
        self.execution.client.set_healthy_endpoints(self.state.etcd.endpoints_without(&[]));
        if self.state.service == Condition::Sound {
            return self.confirm_service();
        }

        self.execution.client.abandon_requests();
        let working_since = self.revive_service()?;
        self.state.forgive_always(self.execution.client);
        self.state.service = Condition::Sound;
        Ok(working_since)
    }

    /// Returns the leader, or `None` after `--timeout`.
    pub(super) fn wait_for_steady_cluster(&mut self) -> Result<Option<String>> {
        self.wait_for_steady_cluster_after(self.state.disturbed)
    }

    /// The same, from the health checks that begin after `since`.
    pub(super) fn wait_for_steady_cluster_after(&mut self, since: Instant) -> Result<Option<String>> {
        let health = self.state.health;
        let deadline = self.execution.client.now() + self.execution.options.limits.timeout;
        let mut leader = None;
        self.execution.wait(|_, now| {
            leader = health.steady_leader(since);
            leader.is_some() || now > deadline
        })?;
        Ok(leader)
    }

    fn confirm_service(&mut self) -> Result<Duration, Stop> {
        let limits = self.execution.options.limits;
        let timeout = self.execution.client.now() + limits.for_recovery().max(limits.for_gaps());
        let working_since = self.wait_until_working(Duration::ZERO, timeout)?;
        self.require_no_late_damage(Duration::ZERO)?;

        let (_, errors) = self.log().trace.counts();
        let damage = match working_since {
            Some(since) if errors <= MAX_STRAY_ERRORS => return Ok(since),
            Some(_) => format!("the service had {errors} errors: {}", self.last_error()),
            None => format!("the service stopped working: {}", self.last_error()),
        };
        Err(Outcome::LateDamage { round: self.state.previous, damage }.into())
    }

    /// Waits for a service that an earlier round has damaged, and restarts it once if it does not recover.
    fn revive_service(&mut self) -> Result<Duration, Stop> {
        let options = self.execution.options;
        let limit = options.limits.for_recovery();
        if let Some(since) = self.wait_until_sound(limit)?
            && self.wait_for_counts(limit)?
        {
            return Ok(since);
        }

        let was_restarted = options.command.is_some();
        if was_restarted {
            self.execution.phase("the service did not recover; restarting it");
            self.stop_service()?;
            self.execution.client.start_again();
            if let Some(since) = self.wait_for_new_run(options.limits.timeout)? {
                return Ok(since);
            }
        }
        Err(Outcome::ServiceDown { since: self.state.previous, was_restarted, error: self.last_error() }.into())
    }

    /// Waits for a service that has been started again without a fault. Returns the time since which it has worked.
    pub(super) fn wait_for_new_run(&mut self, timeout: Duration) -> Result<Option<Duration>, Stop> {
        let since = self.wait_until_sound(timeout)?;
        if since.is_some() && !self.wait_for_counts(self.execution.options.limits.for_recovery())? {
            // The service has created some keys or watches only at its first start.
            self.state.counts = None;
        }
        Ok(since)
    }

    /// Returns the start of the service's streak. The service may have become slower than it was without a fault.
    pub(super) fn wait_until_working(&mut self, since: Duration, timeout: Duration) -> Result<Option<Duration>, Stop> {
        if self.execution.client.has_exited_for_good() {
            return Ok(None);
        }
        let limits = self.execution.options.limits;
        let pace = Pace { period: limits.for_gaps(), ..self.state.pace };
        let gives_up = |log: &Log| {
            log.trace.pauses.total() > limits.timeout || (!limits.allows_restart && exit(log, since).is_some())
        };
        let streak = self.execution.wait_until_working(pace, since, timeout, gives_up)?;

        let paused = self.log().trace.pauses.total();
        if paused > limits.timeout {
            return Err(Outcome::Paused(paused).into());
        }
        Ok(streak.map(|streak| streak.first))
    }

    /// The same for a service that must also pass `--always`.
    fn wait_until_sound(&mut self, timeout: Duration) -> Result<Option<Duration>, Stop> {
        let start = self.execution.client.now();
        let Some(since) = self.wait_until_working(start, timeout)? else { return Ok(None) };

        let working_since = self.log().start + since;
        let mut is_sound = true;
        self.execution.wait_for_client(|client: &Client| {
            let Some(always) = &client.always else { return true };
            let Some(run) = always.runs.last().filter(|run| run.start > working_since) else { return false };
            is_sound = run.failure.is_none();
            is_sound || client.now() > start + timeout
        })?;
        if is_sound { Ok(Some(since)) } else { Ok(None) }
    }

    /// Returns whether the service has all its watches and keys again.
    pub(super) fn wait_for_counts(&mut self, timeout: Duration) -> Result<bool> {
        let State { census, counts: Some(expected), .. } = *self.state else { return Ok(true) };
        let deadline = self.execution.client.now() + timeout;
        let mut is_complete = self.execution.options.limits.allows_offline;
        self.execution.wait(|_, now| {
            let found = census.lowest(Duration::ZERO).unwrap_or_default();
            is_complete |= found.watches >= expected.watches
                && found.keys.unwrap_or_default() >= expected.keys.unwrap_or_default();
            is_complete || now > deadline
        })?;
        Ok(is_complete)
    }

    /// Reports a failure of `--always` since the previous round, or an exit after `since`.
    pub(super) fn require_no_late_damage(&mut self, since: Duration) -> Result<(), Stop> {
        match self.find_late_damage(since) {
            Some(damage) => Err(Outcome::LateDamage { round: self.state.previous, damage }.into()),
            None => Ok(()),
        }
    }

    pub(super) fn find_late_damage(&mut self, since: Duration) -> Option<String> {
        let exit = exit(&self.log(), since);
        match (exit, self.judge_always(None).failed) {
            (Some(exit), _) if !self.execution.options.limits.allows_restart => Some(format!("the service {exit}")),
            (_, Some(FailedCheck { check, message, .. })) => Some(format!("{} failed: {message}", check.option())),
            _ => None,
        }
    }

    pub(super) fn last_error(&self) -> String {
        let client = &self.execution.client;
        let log = client.log();
        let in_trace = log.trace.last_error().map(|(_, message)| message.to_owned());
        let error = log.last_exit.clone().or(in_trace).or_else(|| client.last_request_error());
        error.unwrap_or_else(|| "it had no steady successes".into())
    }

    /// Finds the members in use, and chooses the victims.
    pub(super) fn survey(&mut self, working_since: Duration) -> Result<BeforeFailure, Stop> {
        let etcd = self.state.etcd;
        if self.plan.complication().is_some() {
            self.wait_for_census_after(working_since)?;
        }
        let mut roles = self.wait_for_members_in_use(working_since)?;
        let mut unused = etcd.names();
        unused.retain(|member| !roles.members_in_use.contains(member));
        let with_watch = self.state.members_with_watch(&self.log(), working_since);
        // A connection that looks idle may carry a watch without events.
        roles.members_in_use.extend(roles.idle_members.extract_if(.., |member| with_watch.contains(member)));

        roles.members = match self.plan.victims {
            Victims::All => etcd.names(),
            _ if roles.members_in_use.is_empty() => {
                let contacts = self.log().sockets.other_contacts(Duration::ZERO);
                let contacts = if contacts.is_empty() { None } else { Some(describe_contacts(&contacts)) };
                return Err(Outcome::EtcdUnused { window: self.execution.options.down, contacts }.into());
            }
            Victims::Leader => vec![self.state.health.leader().ok_or(Stop::Retry)?],
            Victims::InUse => vec![self.state.turns.take(&roles.members_in_use)],
            Victims::Busiest => vec![self.state.turns.take(&self.busiest_first(&roles, &with_watch))],
            Victims::UnusedThenBusiest => {
                let unused = self.unused_member(&roles);
                let busiest = self.busiest_first(&roles, &with_watch).remove(0);
                vec![self.state.turns.take_unused_then_busiest(unused, busiest)]
            }
            Victims::Majority => majority_without(etcd.names(), &self.busiest_first(&roles, &with_watch)[0]),
            Victims::FirstContact => vec![self.state.usual_start.first_contact.clone()],
        };
        let affected = if self.plan.demand == Demand::Recovery { etcd.names() } else { roles.members.clone() };
        let mut counts = self.expected_counts()?;
        if !etcd.is_private() && with_watch.is_empty() {
            counts.watches = 0;
        }
        let excepted = self.execution.options.request.except.iter().filter_map(|peer| peer.text.parse().ok());
        Ok(BeforeFailure {
            excepted: excepted.filter(|server| etcd.name_at(*server).is_none()).chain(etcd.forwarded()).collect(),
            failing: etcd.endpoints_of(&affected),
            unused: etcd.endpoints_of(&unused),
            avoided: self.state.left.keys().filter(|member| unused.contains(member)).cloned().collect(),
            counts,
            working_since,
            has_setup_keys: self.state.has_setup_keys,
            is_shared: !etcd.is_private(),
            foreign_watches: self.state.owners.total_foreign(),
            has_watch_on_victim: affected.iter().any(|member| with_watch.contains(member)),
            roles,
        })
    }

    /// The judge compares later readings with this one, to see whether the service opens watches while it works.
    fn wait_for_census_after(&mut self, since: Duration) -> Result<()> {
        let census = self.state.census;
        self.execution.wait(|log, _| census.since(log.start).last().is_some_and(|(at, _)| *at > since))
    }

    /// Prefers the leader, which saves a transfer of the leadership.
    fn unused_member(&self, roles: &MemberRoles) -> Option<String> {
        let mut members = self.state.health.leader().into_iter().chain(self.state.etcd.names());
        members.find(|member| !roles.members_in_use.contains(member))
    }

    /// The members in use: first those with a busy watch, then those with a quiet one, and each by their traffic.
    fn busiest_first(&self, roles: &MemberRoles, with_watch: &[String]) -> Vec<String> {
        let log = self.log();
        let mut members = roles.members_in_use.clone();
        members.sort_by_cached_key(|member| {
            let traffic = log.sockets.count_receipts(&self.state.etcd.endpoints_of(std::slice::from_ref(member)));
            Reverse((roles.watched_members.contains(member), with_watch.contains(member), traffic))
        });
        members
    }

    /// Waits until the service has used a member, and its watches have had the events that show them to be streams.
    fn wait_for_members_in_use(&mut self, since: Duration) -> Result<MemberRoles> {
        let window = self.execution.options.down;
        let State { etcd, usage, pace, .. } = &mut *self.state;
        let mut roles = MemberRoles::default();
        self.execution.wait(|log, now| {
            roles = usage.members(etcd, log, since, window);
            if roles.members_in_use.is_empty() {
                return usage.has_observed_for(window);
            }
            log.sockets.count_streams(since) >= pace.streams || now > since + BASELINE
        })?;
        Ok(roles)
    }

    /// The private cluster's counts before the first fault. Other counts may include other clients or the remains of a
    /// fault, so they show only that the service must have at least one watch or key.
    pub(super) fn expected_counts(&mut self) -> Result<Counts, Stop> {
        let census = self.state.census;
        if self.state.etcd.is_private() && self.state.counts.is_none() {
            let deadline = self.execution.client.now() + self.execution.options.limits.timeout;
            self.execution.wait(|_, now| census.usual(BASELINE).is_some() || now > deadline)?;
            self.state.counts = census.usual(BASELINE);
            let first = self.state.counts.ok_or(Outcome::Unhealthy("cannot read the members' metrics".into()))?;
            if first.keys.is_none() {
                self.execution
                    .context
                    .record
                    .note("cannot read etcd's leases, so drill does not count their keys".into());
            }
        }
        let first = self.state.counts.unwrap_or_default();
        let recent = census.lowest(BASELINE).unwrap_or_default();
        let watches = first.watches.max(recent.watches.min(1));
        let keys = first.keys.map(|keys| keys.max(recent.keys.unwrap_or_default().min(1)));
        Ok(Counts { watches, keys })
    }
}

/// The fewest members whose loss leaves `survivor` without a quorum.
pub(super) fn majority_without(mut members: Vec<String>, survivor: &str) -> Vec<String> {
    let count = members.len().div_ceil(2);
    members.retain(|member| member != survivor);
    members.truncate(count);
    members
}

fn exit(log: &Log, since: Duration) -> Option<String> {
    let exit = log.trace.since(since).iter().find(|event| matches!(event.observed, Observed::Exit(_)))?;
    exit.error().map(str::to_owned)
}
