//! A round with a fault: injects it, holds it, heals it and waits for the recovery.
//!
//! In `power-cycle`, the host hangs for `--down` and is then briefly dead. It acknowledges requests and the handshakes
//! of reconnects, and then loses them. The client has nothing to retransmit, so it never gets a reset.
//!
//! TCP cannot detect a hung process. So for a client that relies on TCP, the hang ends once its request is
//! acknowledged, and the host is dead for the rest of `--down`. Such a client either gets no replies, or has a
//! keepalive timer below `--notice-within` on all connections in use. `TCP_USER_TIMEOUT` alone does not qualify.

use std::sync::atomic::Ordering;
use std::time::Duration;

use anyhow::{Result, bail};

use super::Attempt;
use crate::drill::evidence::{Assume, Evidence, FaultHistory, Pace, RELIABLY_INTERRUPTIBLE};
use crate::drill::options::{DrillKind, Judge, Limits};
use crate::drill::peer::judge::{skipped, unobserved};
use crate::drill::service::Log;
use crate::drill::stage::is_overdue;
use crate::fault::{FaultRequest, Proto};
use crate::inject::FaultEvidence;
use crate::record::{RoundReport, RoundResult};

/// The least time that a client gets to have a request acknowledged before a power cycle. It may have to retransmit.
const ACKNOWLEDGEMENT_TIMEOUT: Duration = Duration::from_secs(1);

/// For how long the host of a power cycle is dead after a long hang, unless that exceeds half of `--down`.
const POWER_LOSS: Duration = Duration::from_secs(1);

/// A shorter connection would probably end before the fault is committed.
const SHORTEST_INTERRUPTIBLE: Duration = Duration::from_millis(30);

/// The times of an injection, as in [`FaultHistory`].
pub(super) struct Injection {
    pub(super) mid_run: Option<Duration>,
    pub(super) requested: Duration,
    pub(super) injected: Duration,
    pub(super) active: Duration,
}

fn evidence<'a>(log: &'a Log, fault: &'a FaultHistory, pace: Pace, limits: Limits) -> Evidence<'a> {
    Evidence { trace: &log.trace, sockets: &log.sockets, fault, pace, limits, assume: Assume::Best }
}

impl Attempt<'_> {
    /// `None` if a role has moved.
    pub(super) fn with_fault(&mut self, kind: DrillKind, pace: Pace) -> Result<Option<RoundReport>> {
        let is_command = self.log().judge == Some(Judge::ExitCode);
        self.execution.client.samples_densely = is_command;
        let working_since = self.warm_up(pace)?;
        if self.has_role_moved()? {
            self.execution.phase("a role has moved to another node; starting again");
            return Ok(None);
        }
        match working_since {
            Some(working_since) => self.test_working_client(kind, pace, working_since).map(Some),
            None => self.report_not_working(kind).map(Some),
        }
    }

    fn test_working_client(&mut self, kind: DrillKind, pace: Pace, working_since: Duration) -> Result<RoundReport> {
        let is_command = self.log().judge == Some(Judge::ExitCode);
        if is_command && kind.can_hang_client() && !self.measure_connection_lifetime()? {
            return Ok(unobserved(kind, &self.log().trace));
        }

        // A command or a service has a connection that could be forgotten only if it was seen to keep one.
        let is_optional = kind == DrillKind::Forgotten
            && self.round.options.gate.may_skip_forgotten()
            && self.log().judge != Some(Judge::Lines);
        let longest_connection = {
            let sockets = &self.log().sockets;
            sockets.oldest_connection_age().max(sockets.longest_closed_lifetime())
        };
        if is_optional && longest_connection < SHORTEST_INTERRUPTIBLE && self.log().sockets.has_contacted_peer() {
            return Ok(skipped(kind));
        }
        // Words that look like errors mean nothing if the client also prints them while it works.
        let prints_error_words_normally = self.log().missed_error.is_some();
        let (mut fault, counted_faults) = self.begin_failure(kind, pace, working_since)?;
        let last_success = self.hold_then_heal(&mut fault, pace)?;
        self.wait_for_recovery(&mut fault, pace)?;

        let (trace, sockets) = {
            let log = self.log();
            fault.missed_error = log.missed_error.clone().filter(|_| !prints_error_words_normally);
            (log.trace.clone(), log.sockets.clone())
        };
        // Healing comes first, because the packets of an exiting client are not hits.
        self.execution.context.heal()?;
        fault.evidence = combine(self.execution.context.faults.healed_evidence(), counted_faults);
        let limits = self.limits;
        let evidence = Evidence { trace: &trace, sockets: &sockets, fault: &fault, pace, limits, assume: Assume::Best };
        let report = evidence.judge();
        if is_optional && report.result == RoundResult::Untested && evidence.has_found_no_connection() {
            return Ok(skipped(kind));
        }
        self.execution.mark(&fault, pace, limits, &report);
        if report.failed_over || report.offline || report.moved_to.is_some() {
            return Ok(RoundReport { failover_line: last_success, ..report });
        }
        Ok(report)
    }

    /// Waits until drill knows whether a command's connections last long enough to be interrupted, which a pause can
    /// hide. Returns false if every run until `--timeout` had a pause.
    fn measure_connection_lifetime(&mut self) -> Result<bool> {
        let start = self.execution.client.now();
        let timeout = self.round.options.limits.timeout;
        let mut is_known = false;
        self.execution.wait(|log, now| {
            let has_long_connection = log.sockets.longest_closed_lifetime() >= RELIABLY_INTERRUPTIBLE;
            is_known = has_long_connection || log.trace.has_unpaused_operation();
            is_known || log.trace.pauses.unpaused(start, now) > timeout
        })?;
        Ok(is_known)
    }

    /// A service that outlives the rounds may have died of an earlier one, which has already failed the drill.
    fn report_not_working(&mut self, kind: DrillKind) -> Result<RoundReport> {
        let error = self.execution.not_working(&format!("stopped working before {}", kind.name()));
        let is_fresh = self.round.options.command.is_some()
            && !self.execution.context.noticed.has_followed.load(Ordering::Relaxed);
        if is_fresh || !self.shared.has_failed_round.load(Ordering::Relaxed) {
            return Err(error);
        }
        let reasons = vec![format!("{error:#}")];
        let hint = Some("an earlier round may have damaged it; restart it, and select this round with --kinds".into());
        Ok(RoundReport { kind: kind.name(), result: RoundResult::Untested, reasons, hint, ..RoundReport::default() })
    }

    /// Also returns the number of faults that it has injected.
    fn begin_failure(&mut self, kind: DrillKind, pace: Pace, working_since: Duration) -> Result<(FaultHistory, usize)> {
        let is_real = self.round.is_real();
        let prelude = if is_real { None } else { self.find_prelude(working_since) };
        let Injection { mid_run, requested, injected, active } = if is_real {
            self.fail_server(kind, pace)?
        } else if let Some(prelude) = &prelude {
            self.inject(prelude, prelude.kind.verb(), Some(pace))?
        } else {
            self.inject(&self.round.faults()[0], kind.name(), Some(pace))?
        };
        if let Some((_, error)) = self.log().trace.first_error(working_since).filter(|(at, _)| *at < requested) {
            bail!("the client reported an error just before {}: {error}", kind.name());
        }
        let mut fault = FaultHistory::new(kind, working_since, self.round.options.down, [requested, injected, active]);
        fault.mid_run = mid_run;
        fault.server_ports.clone_from(&self.execution.server_ports);
        fault.is_real = is_real;
        if prelude.is_some() || (is_real && kind == DrillKind::PowerCycle) {
            self.hang_then_lose_power(&mut fault, &self.round.faults()[0], pace)?;
        }
        self.execution.phase("the fault is active");
        Ok((fault, 1 + usize::from(prelude.is_some())))
    }

    fn find_prelude(&self, working_since: Duration) -> Option<FaultRequest> {
        let contacts = self.log().sockets.peer_contacts(working_since);
        let endpoints: Vec<_> =
            contacts.iter().filter(|contact| contact.proto == Proto::Tcp).map(|contact| contact.endpoint).collect();
        self.round.prelude(&endpoints)
    }

    /// Holds the hung process of a power cycle, and replaces it by the dead host.
    fn hang_then_lose_power(&mut self, fault: &mut FaultHistory, dead_host: &FaultRequest, pace: Pace) -> Result<()> {
        let FaultHistory { working_since, active, down, .. } = *fault;
        let timeout = pace.stall().max(ACKNOWLEDGEMENT_TIMEOUT);
        self.execution.phase("the peer hangs");
        self.execution.wait(|log, now| {
            log.trace.pauses.unpaused(active, now) >= timeout
                || (log.sockets.last_sample() > active && log.sockets.are_requests_acknowledged(working_since))
        })?;

        let power_loss = POWER_LOSS.min(down / 2);
        let relies_on_tcp = evidence(&self.log(), fault, pace, self.limits).relies_on_tcp_to_notice();
        if !relies_on_tcp {
            // A client that gives up its connection opens a new one, whose handshake can then be lost as well.
            self.execution.wait(|log, now| log.trace.pauses.unpaused(active, now) >= down)?;
            // Otherwise the power loss would look like a late heal.
            fault.down += power_loss;
        }

        let died = self.inject(dead_host, fault.kind.name(), None)?.active;
        fault.planned_end = fault.planned_end.max(died + power_loss);
        if fault.is_real {
            self.reboot_server()?;
        }
        Ok(())
    }

    /// Holds the fault and heals it. Returns the last line that was a success under it.
    fn hold_then_heal(&mut self, fault: &mut FaultHistory, pace: Pace) -> Result<Option<String>> {
        let limits = self.limits;
        let is_healed = fault.kind.is_healed();
        self.execution.wait(|log, now| {
            fault.end = now;
            evidence(log, fault, pace, limits).is_fault_over()
        })?;
        let last_success = self.log().last_success();
        if let Some(boot) = self.round.faults().get(1) {
            fault.healed = Some(self.inject(boot, boot.kind.verb(), None)?.requested);
        } else if fault.is_real {
            fault.healed = Some(self.restore_server(fault.kind)?);
        } else if is_healed {
            fault.healed = Some(self.execution.client.sample()?);
            self.execution.context.heal()?;
        }
        if is_healed {
            fault.heal_completed = Some(self.execution.client.now());
        }
        self.execution.phase(if is_healed { "healed; waiting for recovery" } else { "waiting for recovery" });
        Ok(last_success)
    }

    fn wait_for_recovery(&mut self, fault: &mut FaultHistory, pace: Pace) -> Result<()> {
        let limits = self.limits;
        self.execution.wait(|log, now| {
            fault.end = now;
            let best = evidence(log, fault, pace, limits);
            is_settled(best) && !best.is_recovery_undecided() && is_settled(best.assuming(Assume::Worst))
        })
    }

    /// Replaces the previous fault, if any. With `mid_run_pace`, it first waits for the middle of a command's run.
    fn inject(&mut self, fault: &FaultRequest, title: &str, mid_run_pace: Option<Pace>) -> Result<Injection> {
        let context = self.execution.context;
        let shared = self.shared;
        let mut injecting = None;
        self.execution.wait(|_, _| {
            injecting = shared.injecting.try_lock().ok();
            injecting.is_some() || shared.injecting.is_poisoned()
        })?;
        let subject = self.round.options.on_targets(fault.clone());
        let prepared = context.setup.prepare(subject, None, false, &mut self.netlink_sockets)?;
        // What the client did during the preparation must not count as a reaction to the fault.
        self.execution.catch_up()?;
        let mid_run = match mid_run_pace {
            Some(pace) => self.wait_for_middle_of_run(pace)?,
            None => None,
        };
        let requested = self.execution.client.sample()?;
        let committed = context.faults.commit(&context.step, title, prepared)?;
        drop(injecting);
        self.execution.client.samples_densely = false;
        let injected = (committed - self.log().start).max(requested);
        Ok(Injection { mid_run, requested, injected, active: self.execution.client.sample()? })
    }

    /// A fault between two runs would test only how a command connects. So this waits until its connection to the peer
    /// has lasted about half as long as the earlier ones. Returns [`FaultHistory::mid_run`].
    pub(super) fn wait_for_middle_of_run(&mut self, pace: Pace) -> Result<Option<Duration>> {
        let life = self.log().sockets.longest_closed_lifetime();
        let start = self.execution.client.now();
        if life < SHORTEST_INTERRUPTIBLE || self.log().judge != Some(Judge::ExitCode) {
            return Ok(None);
        }

        let middle = life / 3..=life * 2 / 3;
        let mut is_in_middle = false;
        self.execution.wait(|log, now| {
            is_in_middle = log.sockets.last_sample() > start && middle.contains(&log.sockets.oldest_connection_age());
            is_in_middle || log.trace.pauses.unpaused(start, now) > pace.stall()
        })?;

        if life < RELIABLY_INTERRUPTIBLE {
            return Ok(None);
        }
        // After a timeout, any pause in the wait may have hidden the middle of a run.
        Ok(Some(if is_in_middle { self.execution.client.last_poll } else { start }))
    }
}

/// Whether the client has recovered, or has had its time to do so.
fn is_settled(evidence: Evidence) -> bool {
    let Evidence { trace, fault, pace, limits, assume, .. } = evidence;
    let since = fault.earliest_recovery();
    let timeout = limits.timeout.max(limits.for_recovery()) + pace.slow_traffic.unwrap_or_default();
    match evidence.recovery_streak() {
        Some(_) => trace.pauses.unpaused(since, fault.end) > timeout || !evidence.awaits_traffic(),
        None => is_overdue(trace, pace, since, timeout, fault.end, assume),
    }
}

/// Only the packets of the first `counted` faults are hits, because a client need not use its old connections after a
/// reboot.
fn combine(faults: Vec<FaultEvidence>, counted: usize) -> FaultEvidence {
    let mut combined = FaultEvidence::default();
    for (index, evidence) in faults.into_iter().enumerate() {
        combined.add(if index < counted {
            evidence
        } else {
            FaultEvidence { early_ends: evidence.early_ends, ..FaultEvidence::default() }
        });
    }
    combined
}
