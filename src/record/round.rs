//! The result of one round of a drill. Its fields are documented in `docs/look-up/json.md`.

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::outcome::{CheckKind, Note, Outcome};
use crate::id::ProcessId;

/// Shorter pauses are common on a busy machine, and get no remark.
const NOTABLE_PAUSE_MS: f64 = 500.0;

/// Times are in milliseconds. Those about a fault are `None` in the round without one.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent fields of the JSON output")]
pub(crate) struct RoundReport {
    /// A name from `--kinds`, or `no-fault`.
    pub(crate) kind: &'static str,
    /// The nodes that the drill's roles stood for in this round.
    pub(crate) roles: BTreeMap<String, Vec<String>>,
    pub(crate) result: RoundResult,
    /// Why the round did not pass.
    pub(crate) reasons: Vec<String>,
    pub(crate) hint: Option<String>,
    /// From the injection to the first error.
    pub(crate) first_error_ms: Option<f64>,
    pub(crate) first_error: Option<String>,
    /// From the injection until a long-running client had closed the connections that it was using.
    pub(crate) closed_ms: Option<f64>,
    /// If the client did not recover, this includes the time from its last success to the end of the round.
    pub(crate) longest_gap_ms: f64,
    /// Whether the client had no success for as long as the fault lasted.
    pub(crate) down_throughout: bool,
    /// Whether it had successes, but errors kept returning between them.
    pub(crate) partly_down: bool,
    /// For how long drill itself did not observe the client. The other times may be off by this much.
    ///
    /// It counts from the injection or, for a command that exits, from when drill chose the run to interrupt. It covers
    /// the whole round in `no-fault`, and in a round that a pause left untested.
    pub(crate) paused_ms: f64,
    /// From the heal, or from the injection of a fault that is never healed. `None` if the client did not recover.
    pub(crate) recovery_ms: Option<f64>,
    /// The consecutive successes that showed the recovery.
    pub(crate) recovery_successes: Option<u64>,
    /// Whether the client recovered, but an operation or a connection exceeded the recovery limit.
    pub(crate) partial_recovery: bool,
    /// Whether the client or one of its operations waited for the end of the fault, or beyond the notice limit.
    pub(crate) hung: bool,
    pub(crate) stuck: Vec<StuckConnection>,
    /// The unused connections that the client still holds, although the peer has lost them.
    pub(crate) idle_connections: usize,
    /// Whether the client worked during the fault without an error, with data from `failover_to`.
    pub(crate) failed_over: bool,
    pub(crate) failover_to: Option<SocketAddr>,
    /// Whether it did so without any server.
    pub(crate) offline: bool,
    /// The other server with which the client worked steadily at the end of the fault, with or without earlier errors.
    pub(crate) moved_to: Option<SocketAddr>,
    /// The last line that counted as a success under the fault, so that the user can check the failover.
    pub(crate) failover_line: Option<String>,
    /// How a long-running client first exited.
    pub(crate) exited: Option<String>,
    pub(crate) successes: u64,
    pub(crate) errors: u64,
    /// Matched packets to and from the peer.
    pub(crate) packets: Option<[u64; 2]>,
    pub(crate) evidence: Option<EvidenceKind>,
    /// Why the evidence is only the client's output.
    pub(crate) missing_evidence: Option<String>,
    /// The other programs that counted as part of the client.
    pub(crate) followed: Vec<String>,
    /// Only with `--scope` or `--etcd`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) contacted: Option<Value>,
    #[serde(flatten)]
    pub(crate) etcd: Option<EtcdRound>,
}

/// The members' parts in a round of `--etcd`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct MemberRoles {
    /// The members that failed.
    pub(crate) members: Vec<String>,
    /// The members that the service used before the fault.
    pub(crate) members_in_use: Vec<String>,
    /// Those of them that served a watch with frequent events.
    pub(crate) watched_members: Vec<String>,
    /// The members to which the service kept a connection that this round could not test, because it was idle.
    pub(crate) idle_members: Vec<String>,
}

/// What a round of `--etcd` adds to its report.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub(crate) struct EtcdRound {
    #[serde(flatten)]
    pub(crate) roles: MemberRoles,
    #[serde(rename = "code")]
    pub(crate) outcome: Outcome,
    /// The earlier round whose damage has appeared in this one.
    pub(crate) caused_by: Option<&'static str>,
    /// What the service printed last in a round that has not passed.
    pub(crate) last_messages: Vec<String>,
    /// The file of the record that has all of its output.
    pub(crate) log: Option<String>,
    /// `.` or `x` for each second, and `|` for the start and the end of the fault.
    pub(crate) each_second: String,
    pub(crate) notes: Vec<Note>,
    /// A few words on the result.
    pub(crate) summary: String,
    /// From the injection until the service worked for good with another member.
    pub(crate) failover_ms: Option<f64>,
    pub(crate) failed_check: Option<CheckKind>,
    /// Whether the round is untested because drill cannot apply it to this cluster.
    pub(crate) unavailable: bool,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum RoundResult {
    #[default]
    Passed,
    Failed,
    /// The fault matched no traffic or ended early, or a pause of drill could have decided the round.
    Untested,
    /// The failure cannot affect this type of client, so the round was not run.
    Skipped,
}

/// What the verdict rests on.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum EvidenceKind {
    /// The client's sockets, and its output.
    Sockets,
    Output,
}

/// A connection on which the client has waited too long.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub(crate) struct StuckConnection {
    pub(crate) local: SocketAddr,
    pub(crate) remote: SocketAddr,
    /// The process is unknown if a whole namespace counts as the client.
    pub(crate) pid: Option<ProcessId>,
    pub(crate) process: Option<String>,
    pub(crate) waited_ms: f64,
    /// What the kernel was going to send by itself at the end of that wait.
    pub(crate) timer: Option<&'static str>,
    /// The time that was left until then.
    pub(crate) timer_ms: Option<f64>,
}

impl StuckConnection {
    pub(crate) fn describe_timer(&self) -> String {
        let Some((timer, ms)) = self.timer.zip(self.timer_ms) else { return "no timer".into() };
        let seconds = ms / 1e3;
        if seconds < 120.0 {
            format!("{timer} in {seconds:.1} s")
        } else {
            format!("{timer} in {:.0} min", seconds / 60.0)
        }
    }
}

impl fmt::Display for StuckConnection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the connection {} -> {}", self.local, self.remote)?;
        self.process.as_ref().zip(self.pid).map_or(Ok(()), |(name, pid)| write!(f, " of {name} (pid {pid})"))
    }
}

impl RoundReport {
    /// Sets every field that follows from the outcome of a round of `--etcd`.
    pub(crate) fn with_outcome(self, outcome: Outcome) -> Self {
        let mut etcd = self.etcd.unwrap_or_default();
        let result = outcome.result();
        let wording = outcome.wording(&etcd.roles.members.join(", "));
        etcd.summary = wording.summary;
        match outcome {
            Outcome::FailedOver(after) => etcd.failover_ms = Some((after.as_secs_f64() * 1e6).round() / 1e3),
            Outcome::CheckFailed { check, .. } => etcd.failed_check = Some(check),
            Outcome::LateDamage { round, .. } => etcd.caused_by = Some(round),
            Outcome::Unavailable(_) => etcd.unavailable = true,
            _ => {}
        }
        etcd.outcome = outcome;
        Self { result, reasons: wording.reasons, hint: wording.hint, etcd: Some(etcd), ..self }
    }

    /// What the times do not show, one sentence each.
    pub(crate) fn remarks(&self) -> Vec<String> {
        let is_passed = self.result == RoundResult::Passed;
        let with_timer = |stuck: &StuckConnection| format!("{stuck} ({})", stuck.describe_timer());
        let hung = self.stuck.first().map_or("the client".into(), with_timer);
        let source = self.failover_to.or(self.moved_to);
        let has_fault = self.packets.is_some();
        let roles = self.roles.iter().map(|(role, nodes)| format!("{role} = {}", nodes.join(", ")));
        let idle = self.idle_connections;
        let line = self.failover_line.as_ref();
        let restart = if self.etcd.is_none() || is_passed { self.exited.as_ref() } else { None };
        let remarks = [
            (is_passed && self.hung)
                .then(|| format!("{hung} hung until the heal; --notice-within would fail this round")),
            restart.map(|exited| format!("drill restarted the client, which {exited}")),
            self.partly_down.then(|| format!("errors continued between the successes; this round had {}", self.errors)),
            source.map(|endpoint| format!("under the fault, the client exchanged data with {endpoint}")),
            line.map(|line| format!("counted as a success under the fault: {line}")),
            (idle > 0).then(|| {
                format!(
                    "dead idle connections: {idle}; the client notices only when it writes, so a quiet watch never does"
                )
            }),
            self.missing_evidence.as_ref().map(|reason| format!("judged by output only: {reason}")),
            (self.paused_ms >= NOTABLE_PAUSE_MS && self.result != RoundResult::Untested).then(|| {
                format!("drill itself was paused for {:.2} s, so the times are less exact", self.paused_ms / 1e3)
            }),
            self.hint.as_ref().map(|hint| format!("hint: {hint}")),
        ];
        let remarks = remarks.into_iter().flatten();
        if has_fault { roles.chain(remarks).collect() } else { remarks.collect() }
    }

    pub(super) fn texts(&mut self) -> Vec<&mut String> {
        self.reasons
            .iter_mut()
            .chain(&mut self.first_error)
            .chain(&mut self.failover_line)
            .chain(&mut self.exited)
            .collect()
    }

    /// The measurements and the remarks in one line.
    pub(super) fn summary(&self) -> String {
        let time = |ms: f64| format!("{:.2} s", ms / 1e3);
        let first_error = self.first_error_ms.zip(self.first_error.as_ref());
        let etcd = self.etcd.as_ref().filter(|etcd| !etcd.each_second.is_empty());
        let parts = [
            etcd.map(|etcd| format!("{} {} {}", etcd.roles.members.join(","), etcd.each_second, etcd.summary)),
            Some(format!("successes: {}, errors: {}", self.successes, self.errors)),
            first_error.map(|(ms, message)| format!("first error after {} ({message})", time(ms))),
            self.closed_ms.map(|ms| format!("closed its connections after {}", time(ms))),
            Some(format!("longest gap {}", time(self.longest_gap_ms))),
            self.recovery_ms.map(|ms| format!("recovered in {}", time(ms))),
            self.recovery_successes.map(|count| format!("consecutive successes at the end: {count}")),
        ];
        parts.into_iter().flatten().chain(self.remarks()).collect::<Vec<_>>().join("; ")
    }
}
