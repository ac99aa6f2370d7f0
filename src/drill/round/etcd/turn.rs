//! Holds one failure, heals it and waits for the recovery. It collects the evidence, and the judge decides when to go on.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::Result;

use super::Turn;
use super::warm_up::Ready;
use crate::drill::judge::{Assume, EtcdHistory, Evidence, FaultHistory, Pace, WatchState};
use crate::drill::spec::{Action, Demand, Limits, Victims};
use crate::inject::FaultEvidence;
use crate::linux::snapshot::Snapshot;
use crate::record::{EtcdRound, RoundReport, RoundResult};

/// Limits how often the judge is asked.
const JUDGE_INTERVAL: Duration = Duration::from_millis(50);

impl Turn<'_, '_> {
    /// Returns `None` if the round must start again.
    pub(super) fn test(&mut self, ready: &Ready) -> Result<Option<RoundReport>> {
        let victims = self.choose_victims(&ready.used, &ready.leader);
        let details = EtcdRound { members: victims.clone(), ..ready.used.clone() };
        if victims.is_empty() {
            let reason = "the service has stopped using the members that it used at the start of this round".into();
            let mut report = self.not_run(RoundResult::Untested, "no member in use", reason);
            report.etcd.get_or_insert_default().was_missed = true;
            return Ok(Some(report));
        }
        if self.plan.action == Action::Unplug && self.shares_host_with_service(&victims)? {
            let reason = format!("the leader {} runs on the service's own host, which would fail too", ready.leader);
            let hint = "choose another leader with `etcdctl move-leader`, and repeat the round with --kinds".into();
            let report = self.not_run(RoundResult::Untested, "the leader is on this host", reason);
            return Ok(Some(RoundReport { hint: Some(hint), ..report }));
        }

        self.steer_checks_away_from(&victims)?;
        let is_on_users_members = self.plan.fault_of_service().is_none() && self.state.etcd.outlives_drill();
        let prepared = match self.prepare(&victims) {
            // For example, the login to a member may fail, or the fault would cut it.
            Err(error) if is_on_users_members && !self.execution.context.cancel.is_cancelled() => {
                return Ok(Some(self.unavailable(format!("{error:#}"))));
            }
            prepared => prepared?,
        };
        if let Some(damage) = self.late_damage(ready.working_since) {
            return Ok(Some(self.report_late_damage(&damage)));
        }
        let has_error = self.execution.client.log().trace.first_error(ready.working_since).is_some();
        let leader = self.state.health.steady_leader(self.state.disturbed);
        if has_error || (self.plan.victims == Victims::Leader && leader.as_ref() != Some(&ready.leader)) {
            return Ok(None);
        }

        let prints_error_words_normally = self.execution.client.log().missed_error.is_some();
        let watch = self.watch_before_fault(&victims);
        let requested = self.execution.client.sample()?;
        let began = self.begin_failure(prepared)?;
        let mut fault = self.new_history(details, watch, ready, requested, began)?;
        self.hold_then_heal(&mut fault)?;
        if !prints_error_words_normally {
            fault.missed_error.clone_from(&self.execution.client.log().missed_error);
        }

        let report = self.with_evidence(&fault, |evidence| evidence.judge());
        self.execution.mark(&fault, &report);
        self.state.previous = self.kind.name();
        self.state.was_working = report.result != RoundResult::Failed && report.recovery_ms.is_some();
        let was_missed = report.etcd.as_ref().is_some_and(|etcd| etcd.was_missed);
        if was_missed && self.uses_new_member(ready) {
            // The service has changed members by itself, just before the fault.
            return Ok(None);
        }
        Ok(Some(report))
    }

    fn uses_new_member(&mut self, ready: &Ready) -> bool {
        let log = self.execution.client.log();
        let now = self.state.usage.members(self.state.etcd, &log, ready.working_since, self.execution.drill.down);
        now.members_in_use.iter().any(|member| !ready.used.members_in_use.contains(member))
    }

    /// If all members are on the service's host, a dead member is only its process.
    fn shares_host_with_service(&self, victims: &[String]) -> Result<bool> {
        let Some(target) = self.execution.drill.selectors.first() else { return Ok(false) };
        let target = target.open(&self.execution.context.setup.executor.cluster)?;
        let own = Snapshot::of(&target.ns).ips()?;
        let is_here = |member: &String| {
            let endpoints = self.endpoints(std::slice::from_ref(member));
            endpoints.iter().any(|endpoint| endpoint.ip().is_loopback() || own.contains(&endpoint.ip()))
        };
        Ok(victims.iter().any(is_here) && !self.state.etcd.names().iter().all(is_here))
    }

    /// A check that still had a failing member among its endpoints could fail through no fault of the service.
    fn steer_checks_away_from(&mut self, victims: &[String]) -> Result<()> {
        self.execution.client.set_healthy_endpoints(self.state.etcd.endpoints_without(victims));
        let now = Instant::now();
        self.execution.wait_for_client(|client| !client.has_check_from_before(now))
    }

    fn new_history(
        &mut self,
        report: EtcdRound,
        watch: WatchState,
        ready: &Ready,
        requested: Duration,
        began: Instant,
    ) -> Result<FaultHistory> {
        let active = self.execution.client.sample()?;
        let injected = (began - self.execution.client.log().start).max(requested);
        let down = self.execution.drill.down;
        let etcd = EtcdHistory {
            plan: self.plan,
            report,
            confirmed: Ok(active),
            failed_check: None,
            awaited_check: None,
            has_events: false,
            watch,
            has_lost_all_watches: false,
            left_behind: None,
            unused: self.endpoints(&ready.silent),
            bypass: None,
            is_cut_short: false,
        };
        Ok(FaultHistory {
            kind: self.kind,
            working_since: ready.working_since,
            mid_run: None,
            requested,
            injected,
            active,
            down,
            planned_end: active + down,
            healed: None,
            heal_completed: None,
            end: active,
            evidence: FaultEvidence::default(),
            missed_error: None,
            server_ports: self.endpoints(&self.state.etcd.names()).iter().map(SocketAddr::port).collect(),
            etcd: Some(etcd),
        })
    }

    fn hold_then_heal(&mut self, fault: &mut FaultHistory) -> Result<()> {
        let start = self.execution.client.log().start;
        let limits = self.limits();
        let victims = fault.etcd.as_ref().map(|etcd| etcd.report.members.clone()).unwrap_or_default();
        if self.plan.leaves_service_alone()
            && let Some(check) = &mut self.execution.client.when_alone
        {
            check.start_at(start + fault.injected + self.execution.drill.limits.gap.unwrap_or_default());
        }
        self.execution.phase(&format!("fault active on {}", victims.join(", ")));
        self.observe_until(fault, |evidence| evidence.may_heal_service())?;

        let has_failed = self.with_evidence(fault, |evidence| evidence.has_service_failed());
        if let Some(check) = &mut self.execution.client.when_alone {
            check.stop();
        }
        let healed = self.end_failure()?;
        fault.healed = Some(healed);
        fault.heal_completed = Some(self.execution.client.now());
        fault.end = healed;
        for part in self.execution.context.faults.healed_evidence() {
            fault.evidence.add(part);
        }
        self.note_return(&victims, start + healed);

        if let Some(etcd) = &mut fault.etcd
            && (has_failed || etcd.awaited_check.is_some())
        {
            etcd.is_cut_short = true;
            return Ok(());
        }
        if let Some(requests) = &mut self.execution.client.requests {
            requests.spared_until = start + healed + limits.for_recovery() + JUDGE_INTERVAL * 4;
        }
        self.execution.phase("healed; waiting for recovery");
        let observed = self.observe_until(fault, |evidence| evidence.is_service_settled());
        if let Some(requests) = &mut self.execution.client.requests {
            requests.spared_until = Instant::now();
        }
        observed
    }

    fn note_return(&mut self, victims: &[String], healed: Instant) {
        if self.plan.fault_of_service().is_none() {
            self.state.disturbed = Instant::now();
        }
        self.state.usage.forget_before(victims, healed);
    }

    fn observe_until(&mut self, fault: &mut FaultHistory, is_over: impl Fn(Evidence) -> bool) -> Result<()> {
        loop {
            let next = fault.end + JUDGE_INTERVAL;
            self.execution.wait(|_, now| now >= next)?;
            fault.end = self.execution.client.last_poll;
            self.restart_request_after_outage();
            if let Some(mut etcd) = fault.etcd.take() {
                self.update(fault, &mut etcd);
                fault.etcd = Some(etcd);
            }
            if self.with_evidence(fault, &is_over) {
                return Ok(());
            }
        }
    }

    /// A script whose write has failed for lack of a quorum may wait for that write forever.
    fn restart_request_after_outage(&mut self) {
        let client = &mut *self.execution.client;
        if self.plan.fault_of_service().is_none()
            && let Some(started) = client.request_running_since()
            && self.state.health.has_regained_quorum(started)
        {
            client.abandon_requests();
        }
    }

    /// Adds what the health checks, the checks and the connections with all members have shown.
    fn update(&mut self, fault: &FaultHistory, etcd: &mut EtcdHistory) {
        let start = self.execution.client.log().start;
        let is_healed = fault.healed.is_some();
        if !is_healed && self.plan.fault_of_service().is_none() {
            let health = self.state.health;
            let confirmed = health.confirmation(self.plan.action, &etcd.report.members[0], start + fault.active);
            etcd.confirmed = confirmed.map(|at| at - start).ok_or_else(|| health.summary());
        }

        self.update_checks(fault, etcd);
        self.update_watch(fault, etcd);

        let sockets = &self.execution.client.log().sockets;
        if self.plan.leaves_service_alone() && !is_healed {
            etcd.bypass = sockets.unknown_server(&fault.server_ports, fault.active);
        }
        let victims = self.endpoints(&etcd.report.members);
        let unusable = if self.plan.demand == Demand::Failover { victims.clone() } else { BTreeSet::new() };
        let must_work_now = if self.plan.demand == Demand::Nothing { is_healed } else { !is_healed };
        if must_work_now {
            let since = fault.earliest_recovery();
            let healthy = &self.endpoints(&self.state.etcd.names()) - &unusable;
            etcd.has_events = etcd.has_events || sockets.has_events(since, &unusable);
            etcd.left_behind =
                sockets.process_left_behind(&victims, &(fault.working_since..fault.requested), &healthy, since);
        }
    }

    fn endpoints(&self, members: &[String]) -> BTreeSet<SocketAddr> {
        self.state.etcd.endpoints_of(members)
    }

    fn limits(&self) -> Limits {
        let limits = self.execution.drill.limits;
        if self.plan.demand == Demand::Nothing { Limits { gap: None, ..limits } } else { limits }
    }

    fn with_evidence<T>(&self, fault: &FaultHistory, judge: impl Fn(Evidence) -> T) -> T {
        let victims = fault.etcd.as_ref().map(|etcd| &etcd.report.members[..]).unwrap_or_default();
        let log = self.execution.client.log();
        let sockets = log.sockets.focused_on(&self.endpoints(victims));
        let limits = self.limits();
        let pace = Pace { settle: self.settle, ..self.pace };
        judge(Evidence { trace: &log.trace, sockets: &sockets, fault, pace, limits, assume: Assume::Best })
    }
}
