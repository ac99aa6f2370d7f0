//! Waits for a steady cluster and a working service, and finds the members in use.

use std::time::{Duration, Instant};

use anyhow::Result;

use super::{BASELINE, Turn};
use crate::drill::judge::{FailedCheck, Observed};
use crate::drill::spec::Victims;
use crate::fault::time::text;
use crate::inject::describe_contacts;
use crate::record::{EtcdRound, RoundReport, RoundResult};

/// What a turn needs for its fault.
pub(super) struct Ready {
    pub(super) working_since: Duration,
    pub(super) leader: String,
    pub(super) used: EtcdRound,
}

/// A step that can end the turn with a report.
type Step<T> = Result<Result<T, Box<RoundReport>>>;

impl Turn<'_, '_> {
    pub(super) fn warm_up(&mut self) -> Step<Ready> {
        self.execution.phase("waiting for a steady cluster and a working service");
        let Some(leader) = self.wait_for_steady_cluster()? else {
            let reason = format!("the cluster did not become steady: {}", self.state.health.summary());
            self.state.was_working = false;
            return Ok(Err(self.not_run(RoundResult::Untested, "etcd is not healthy", reason).into()));
        };
        self.execution.client.set_healthy_endpoints(self.state.etcd.endpoints_without(&[]));

        let working_since = match self.wait_for_service()? {
            Ok(since) => since,
            Err(report) => return Ok(Err(report)),
        };
        let used = self.wait_for_members_in_use(working_since)?;
        if used.members_in_use.is_empty() && self.plan.victims != Victims::All {
            return Ok(Err(self.report_no_use().into()));
        }
        Ok(Ok(Ready { working_since, leader, used }))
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

    /// Returns the time since which the service has worked. It is started again only if a round that has not passed
    /// left it broken.
    fn wait_for_service(&mut self) -> Step<Duration> {
        let limits = self.execution.drill.limits;
        let mut working = self.wait_until_sound(limits.for_recovery())?;
        if self.state.was_working {
            let mut damage = self.late_damage(Duration::ZERO);
            if working.is_none() {
                damage = damage.or_else(|| Some(format!("the service stopped working: {}", self.last_error())));
            }
            if let Some(reason) = damage {
                return Ok(Err(self.report_late_damage(reason).into()));
            }
        }

        if working.is_none() && self.execution.drill.command.is_some() {
            self.execution.phase("the service has stayed broken; starting it again");
            self.execution.client.end()?;
            self.state.usage.forget_before(&self.state.etcd.names(), Instant::now());
            working = self.wait_until_sound(limits.timeout)?;
        }
        let Some(since) = working else {
            let reason = format!("the service has not worked since {}", self.state.previous);
            self.state.lost = Some(reason.clone());
            return Ok(Err(self.not_run(RoundResult::Untested, "the service is down", reason).into()));
        };

        if !self.state.was_working {
            self.state.judged_runs = self.execution.client.always.as_ref().map_or(0, |always| always.runs.len());
            self.state.was_working = true;
        }
        Ok(Ok(since))
    }

    /// Waits until the service works and passes `--always`. Returns when that began.
    fn wait_until_sound(&mut self, timeout: Duration) -> Result<Option<Duration>> {
        let start = self.execution.client.now();
        let was_working = self.state.was_working;
        let since = if was_working { Duration::ZERO } else { start };
        let timeout = timeout + start.saturating_sub(since);
        let Some(streak) = self.execution.wait_until_working(self.pace, since, timeout, |_| false)? else {
            return Ok(None);
        };

        let mut is_sound = true;
        let since_instant = self.execution.client.log().start + streak.first;
        self.execution.wait_for_client(|client| {
            let Some(always) = &client.always else { return true };
            let run = always.runs.last().filter(|run| run.start > since_instant);
            is_sound = run.is_some_and(|run| run.failure.is_none());
            is_sound || (run.is_some() && (was_working || client.now() > since + timeout))
        })?;
        Ok((is_sound || was_working).then_some(streak.first))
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

    pub(super) fn report_late_damage(&mut self, reason: String) -> RoundReport {
        let previous = self.state.previous;
        self.state.was_working = false;
        let reason = format!("after {previous}, and before this round's fault, {reason}");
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
        let hint = "use a --request that needs etcd, such as a script that writes a key with etcdctl and waits until \
                    the service shows it";
        RoundReport {
            hint: Some(hint.into()),
            ..self.not_run(RoundResult::Untested, "the service does not use etcd", reason)
        }
    }
}
