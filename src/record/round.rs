//! The result of one round of a drill. Its fields are documented in `docs/json.md`.

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::outcome::{CheckKind, Conclusion, Note, Outcome};
use crate::id::ProcessId;

/// Times are in milliseconds. Those about a fault are `None` in the round without one.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent fields of the JSON output")]
pub(crate) struct RoundReport {
    /// A name from `--kinds`, or `no-fault`.
    pub(crate) kind: &'static str,
    /// The nodes that the drill's roles stood for in this round.
    pub(crate) roles: BTreeMap<String, Vec<String>>,
    pub(crate) result: RoundResult,
    /// Whether the round has not passed, and `--accept` excuses that.
    pub(crate) accepted: bool,
    /// Whether it has not passed because of the client or its requests, rather than the cluster, the fault or drill.
    #[serde(skip)]
    pub(crate) is_due_to_client: bool,
    /// Whether the round goes on with another member, so that this is not its result.
    #[serde(skip)]
    pub(crate) has_pending_turn: bool,
    /// Whether the round runs again with fewer jobs.
    #[serde(skip)]
    pub(crate) is_set_aside: bool,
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
    /// The service's first line after the injection, if the round has `last_messages`.
    pub(crate) first_message: Option<String>,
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
    #[serde(flatten)]
    pub(crate) pair: Option<PairReport>,
}

/// What a round of `--leads` adds to its [`EtcdRound`].
#[derive(Debug, Clone, PartialEq, Serialize)]
pub(crate) struct PairReport {
    pub(crate) ttl_ms: f64,
    /// The copy that led when the failure began.
    pub(crate) leader: String,
    pub(crate) copies: Vec<CopyReport>,
    pub(crate) both_led_ms: f64,
    pub(crate) neither_led_ms: f64,
    /// From the start of the failure until the standby led, if it did so before the kill.
    pub(crate) takeover_ms: Option<f64>,
    pub(crate) takeover_after_kill_ms: Option<f64>,
    /// Whether slow checks of a cut-off or resumed copy may have hidden two leaders.
    #[serde(rename = "step_down_unseen")]
    pub(crate) is_step_down_unseen: bool,
}

#[derive(Debug, Clone, PartialEq, Serialize)]
pub(crate) struct CopyReport {
    pub(crate) name: String,
    /// `L`, `.`, `?` or `-` for each second, and `|` for the start and the end of the failure and for the kill.
    pub(crate) each_second: String,
    /// How it exited by itself, each time.
    pub(crate) exits: Vec<String>,
    /// What it printed last in a round that has not passed.
    pub(crate) last_messages: Vec<String>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum RoundResult {
    #[default]
    Passed,
    Failed,
    /// The fault matched no traffic or ended early, or a pause of drill could have decided the round.
    Untested,
    /// The round proves nothing, and the drill may pass without it.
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
        let conclusion = outcome.conclude(&etcd.roles.members.join(", "));
        etcd.summary.clone_from(&conclusion.summary);
        match outcome {
            Outcome::FailedOver(after) => etcd.failover_ms = Some((after.as_secs_f64() * 1e6).round() / 1e3),
            Outcome::CheckFailed { check, .. } => etcd.failed_check = Some(check),
            Outcome::LateDamage { round, .. } => etcd.caused_by = Some(round),
            Outcome::Unavailable(_) => etcd.unavailable = true,
            _ => {}
        }
        etcd.outcome = outcome;
        Self { etcd: Some(etcd), ..self }.with_conclusion(conclusion)
    }

    pub(crate) fn with_conclusion(self, conclusion: Conclusion) -> Self {
        let Conclusion { result, is_due_to_client, reasons, hint, .. } = conclusion;
        Self { result, is_due_to_client, reasons, hint, ..self }
    }

    /// In JSON, a skipped round has no reasons, so they move into its hint.
    pub(crate) fn skip(mut self) -> Self {
        let mut parts = std::mem::take(&mut self.reasons);
        parts.extend(self.hint);
        Self { result: RoundResult::Skipped, hint: Some(parts.join("; ")), ..self }
    }

    /// A later turn will have the result of this untested round.
    pub(crate) fn set_aside(self) -> Self {
        let hint = Some("drill repeats the round with fewer jobs".into());
        Self { hint, is_set_aside: true, has_pending_turn: true, ..self }.skip()
    }

    /// `None` unless the round had two copies.
    pub(crate) fn pair(&self) -> Option<&PairReport> {
        self.etcd.as_ref()?.pair.as_ref()
    }

    /// Whether the round keeps the drill from passing.
    pub(crate) fn fails_drill(&self) -> bool {
        matches!(self.result, RoundResult::Failed | RoundResult::Untested) && !self.accepted
    }

    pub(super) fn texts(&mut self) -> Vec<&mut String> {
        let mut texts = Vec::from_iter(&mut self.reasons);
        for text in [&mut self.hint, &mut self.first_error, &mut self.failover_line, &mut self.exited] {
            texts.extend(text);
        }
        if let Some(etcd) = &mut self.etcd {
            texts.push(&mut etcd.summary);
            texts.extend(&mut etcd.first_message);
            texts.extend(&mut etcd.last_messages);
        }
        texts
    }
}
