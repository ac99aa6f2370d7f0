//! Waits for a steady cluster and a working service, and finds the members in use.

use std::time::{Duration, Instant};

use anyhow::Result;

use super::{BASELINE, Turn};
use crate::drill::judge::{FailedCheck, Observed, WRITE_AND_WAIT};
use crate::drill::spec::Victims;
use crate::fault::time::text;
use crate::inject::describe_contacts;
use crate::record::{EtcdRound, RoundReport, RoundResult};

/// More errors in one warm-up are damage from the previous round.
const MAX_STRAY_ERRORS: u64 = 2;

/// What a turn needs for its fault.
pub(super) struct Ready {
    pub(super) working_since: Duration,
    pub(super) leader: String,
    pub(super) used: EtcdRound,
    /// The members that send the service no data.
    pub(super) silent: Vec<String>,
}

pub(super) enum WarmUp {
    Ready(Box<Ready>),
    /// The turn cannot go on to its fault.
    Ended(Box<RoundReport>),
}

impl Turn<'_, '_> {
    pub(super) fn warm_up(&mut self) -> Result<WarmUp> {
        self.execution.phase("waiting for a steady cluster and a working service");
        let Some(leader) = self.wait_for_steady_cluster()? else {
            let reason = format!("the cluster did not become steady: {}", self.state.health.summary());
            self.state.was_working = false;
            return Ok(WarmUp::Ended(self.not_run(RoundResult::Untested, "etcd is not healthy", reason).into()));
        };
        self.execution.client.set_healthy_endpoints(self.state.etcd.endpoints_without(&[]));

        let working_since = if self.state.was_working {
            match self.confirm_service()? {
                Ok(since) => since,
                Err(damage) => return Ok(WarmUp::Ended(self.report_late_damage(&damage).into())),
            }
        } else if let Some(since) = self.revive_service()? {
            since
        } else {
            let reason = format!("the service has not worked since {}", self.state.previous);
            self.state.lost = Some(reason.clone());
            return Ok(WarmUp::Ended(self.not_run(RoundResult::Untested, "the service is down", reason).into()));
        };

        let mut used = self.wait_for_members_in_use(working_since)?;
        let mut silent = self.state.etcd.names();
        silent.retain(|member| !used.members_in_use.contains(member));
        // A connection that looks idle may carry a watch without events.
        let with_watch = used.idle_members.extract_if(.., |member| self.state.watches.is_on(member));
        used.members_in_use.extend(with_watch);
        if used.members_in_use.is_empty() && self.plan.victims != Victims::All {
            return Ok(WarmUp::Ended(self.report_no_use().into()));
        }
        Ok(WarmUp::Ready(Ready { working_since, leader, used, silent }.into()))
    }

    fn wait_for_steady_cluster(&mut self) -> Result<Option<String>> {
        let health = self.state.health;
        let disturbed = self.state.disturbed;
        let timeout = self.execution.drill.limits.timeout;
        let mut leader = None;
        self.execution.wait(|_, now| {
            leader = health.steady_leader(disturbed);
            leader.is_some() || now > timeout
        })?;
        Ok(leader)
    }

    /// Returns the time since which a service has worked that passed the previous round, or else what has gone wrong.
    fn confirm_service(&mut self) -> Result<Result<Duration, String>> {
        let timeout = self.execution.client.now() + self.execution.drill.limits.for_recovery();
        let streak = self.execution.wait_until_working(self.pace, Duration::ZERO, timeout, |_| false)?;
        if let Some(damage) = self.late_damage(Duration::ZERO) {
            return Ok(Err(damage));
        }

        let (_, errors) = self.execution.client.log().trace.counts();
        Ok(match streak {
            None => Err(format!("the service stopped working: {}", self.last_error())),
            Some(_) if errors > MAX_STRAY_ERRORS => {
                Err(format!("the service had {errors} errors: {}", self.last_error()))
            }
            Some(streak) => Ok(streak.first),
        })
    }

    /// Waits for a service that an earlier round has broken, and restarts it if it does not recover. Returns the time
    /// since which it has worked.
    fn revive_service(&mut self) -> Result<Option<Duration>> {
        let limits = self.execution.drill.limits;
        let mut working_since = self.wait_until_sound(limits.for_recovery())?;
        if working_since.is_none() && self.execution.drill.command.is_some() {
            self.execution.phase("the service did not recover; restarting it");
            self.execution.client.end()?;
            self.state.usage.forget_before(&self.state.etcd.names(), Instant::now());
            working_since = self.wait_until_sound(limits.timeout)?;
        }
        self.state.forgive_always(self.execution.client);
        self.state.was_working = working_since.is_some();
        Ok(working_since)
    }

    /// Waits until the service works and passes `--always`. Returns when it began to work.
    fn wait_until_sound(&mut self, timeout: Duration) -> Result<Option<Duration>> {
        let start = self.execution.client.now();
        let Some(streak) = self.execution.wait_until_working(self.pace, start, timeout, |_| false)? else {
            return Ok(None);
        };

        let working_since = self.execution.client.log().start + streak.first;
        let mut is_sound = true;
        self.execution.wait_for_client(|client| {
            let Some(always) = &client.always else { return true };
            let Some(run) = always.runs.last().filter(|run| run.start > working_since) else { return false };
            is_sound = run.failure.is_none();
            is_sound || client.now() > start + timeout
        })?;
        Ok(is_sound.then_some(streak.first))
    }

    /// A failure of `--always` since the previous round, or an exit after `since`.
    pub(super) fn late_damage(&mut self, since: Duration) -> Option<String> {
        if let Some(FailedCheck { option, message, .. }) = self.judge_always(None).failed {
            return Some(format!("{option} failed: {message}"));
        }
        if self.execution.drill.limits.allows_restart {
            return None;
        }
        let log = self.execution.client.log();
        let exit = log.trace.since(since).iter().find(|event| matches!(event.observed, Observed::Exit(_)))?;
        Some(format!("the service {}", exit.error()?))
    }

    pub(super) fn last_error(&self) -> String {
        let client = &self.execution.client;
        let in_trace = client.log().trace.last_error().map(|(_, message)| message.to_owned());
        in_trace.or_else(|| client.last_request_error()).unwrap_or_else(|| "it had no steady successes".into())
    }

    pub(super) fn report_late_damage(&mut self, damage: &str) -> RoundReport {
        let previous = self.state.previous;
        self.state.was_working = false;
        let reason = format!("between {previous} and this round's fault, {damage}");
        RoundReport {
            hint: Some("the damage appeared late; to see it in the round that caused it, increase --settle".into()),
            ..self.not_run(RoundResult::Failed, &format!("broke after {previous}"), reason)
        }
    }

    /// Waits until the service has used a member, and its watches have had the events that show them to be streams.
    fn wait_for_members_in_use(&mut self, since: Duration) -> Result<EtcdRound> {
        let streams = self.pace.streams;
        let window = self.execution.drill.down;
        let etcd = self.state.etcd;
        let usage = &mut self.state.usage;
        let mut used = EtcdRound::default();
        self.execution.wait(|log, now| {
            used = usage.members(etcd, log, since, window);
            if used.members_in_use.is_empty() {
                return usage.has_observed_for(window);
            }
            log.sockets.count_streams(since) >= streams || now > since + BASELINE
        })?;
        Ok(used)
    }

    fn report_no_use(&self) -> RoundReport {
        let window = text(self.execution.drill.down);
        let mut reason = format!("the service had no connection to any member for {window}");
        let contacts = self.execution.client.log().sockets.other_contacts(Duration::ZERO);
        if !contacts.is_empty() {
            reason = format!("{reason}; {}", describe_contacts(&contacts));
        }
        RoundReport {
            hint: Some(WRITE_AND_WAIT.into()),
            ..self.not_run(RoundResult::Untested, "the service does not use etcd", reason)
        }
    }
}
