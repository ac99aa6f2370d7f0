//! Stops the service, and starts it under a fault. A start without a fault comes first, and shows what to expect.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};

use super::{Executed, Stop, Turn};
use crate::drill::etcd::judge::Grace;
use crate::drill::etcd::plan::Victims;
use crate::drill::evidence::{Assume, ContactedBy, Pace};
use crate::drill::stage::MAX_STARTS;
use crate::record::outcome::Outcome;

#[derive(Default)]
pub(super) struct UsualStart {
    pub(super) time: Duration,
    pub(super) first_contact: String,
}

impl Turn<'_, '_> {
    /// Returns the time since which the new run has worked.
    pub(super) fn measure_start(&mut self, working_since: Duration) -> Result<Duration, Stop> {
        let etcd = self.state.etcd;
        let limits = self.execution.options.limits;
        self.expected_counts()?;
        self.require_no_late_damage(working_since)?;

        self.execution.phase("restarting the service without a fault");
        self.stop_service()?;
        if self.is_old_run_alive()? {
            return Err(Outcome::NotStopped("a process of the first run still uses etcd".into()).into());
        }

        // A request from before the start may wait in vain.
        self.execution.client.abandon_requests();
        let started = self.execution.client.now();
        self.execution.client.start_again();
        let Some(since) = self.wait_for_new_run(limits.timeout)? else {
            let error = self.last_error();
            let is_watching =
                etcd.is_private() && etcd.names().iter().any(|member| self.state.member_reports_watch(member));
            if is_watching && !self.execution.client.has_exited_for_good() {
                return Err(Outcome::BrokenAfterRestart(error).into());
            }
            return Err(Outcome::StartsOnlyOnce(error).into());
        };
        self.state.forgive_always(self.execution.client);

        let log = self.execution.client.log();
        // The members that only a helper has contacted come last.
        let first_contact = etcd.names().into_iter().min_by_key(|member| {
            let endpoints = etcd.endpoints_of(std::slice::from_ref(member));
            let first = log.sockets.first_contact(&endpoints).unwrap_or(Duration::MAX);
            (log.sockets.contacted_by(&endpoints, since), first)
        });
        self.state.usual_start = UsualStart {
            time: Duration::from_secs(since.saturating_sub(started).as_secs() + 1),
            first_contact: first_contact.context("the cluster has no members")?,
        };
        Ok(since)
    }

    fn is_old_run_alive(&mut self) -> Result<bool> {
        self.observe_for(self.state.pace.stall())?;
        Ok(self.log().sockets.has_peer_answered())
    }

    /// The service's leases end too, so that the next run does not wait for its own lock.
    pub(super) fn stop_service(&mut self) -> Result<(), Stop> {
        self.execution.client.stop()?;
        self.state.usage.forget_before(&self.state.etcd.names(), Instant::now());
        self.state.left.clear();
        if self.state.etcd.is_private() {
            self.revoke_all_leases()?;
        }
        Ok(())
    }

    /// Starts the stopped service, and repeats that if it works without having tried a victim.
    pub(super) fn start_service(&mut self, victims: &[String]) -> Result<Executed, Stop> {
        let start_time = self.state.usual_start.time;
        self.execution.client.may_exit = true;
        let mut starts = 1;
        loop {
            let at = self.execution.client.sample()?;
            self.log().keep_next_message();
            self.execution.client.start_again();
            if !self.works_without_trying(victims, at, start_time)? {
                return Ok(Executed {
                    at,
                    grace: Some(Grace { from: at, start_time, ..Grace::default() }),
                    note: None,
                });
            }
            if starts == MAX_STARTS {
                return Err(Outcome::NeverTried(victims.join(", ")).into());
            }
            starts += 1;
            self.execution.phase(&format!("the service chose another member; start {starts} of {MAX_STARTS}"));
            self.stop_service()?;
        }
    }

    fn works_without_trying(&mut self, victims: &[String], started: Duration, start_time: Duration) -> Result<bool> {
        let failing = self.state.etcd.endpoints_of(victims);
        let limit = self.execution.options.limits.for_gaps();
        let pace = Pace { period: limit, ..self.state.pace };
        let has_choice = self.plan.victims != Victims::All;
        let mut has_missed = false;
        self.execution.wait(|log, now| {
            if !has_choice && log.sockets.first_contact(&failing).is_some() {
                return true;
            }
            if log.sockets.has_peer_answered()
                && let Some(streak) = pace.steady_streak(&log.trace, started, now, Assume::Best)
            {
                has_missed = log.sockets.contacted_by(&failing, streak.first) == ContactedBy::HelperOrNone;
                return true;
            }
            now > started + start_time + limit
        })?;
        Ok(has_missed)
    }
}
