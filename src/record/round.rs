//! The result of one round of a drill. Its fields are documented in `docs/json.md`.

use serde::Serialize;
use serde_json::Value;

/// Times are in milliseconds. Those about a fault are `None` in the round without one.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub(crate) struct RoundReport {
    /// A name from `--kinds`, or `no-fault`.
    pub(crate) kind: &'static str,
    pub(crate) result: RoundResult,
    /// Why the round did not pass.
    pub(crate) reasons: Vec<String>,
    pub(crate) hint: Option<&'static str>,
    /// From the injection to the first error.
    pub(crate) first_error_ms: Option<f64>,
    pub(crate) first_error: Option<String>,
    /// If the client did not recover, this includes the time from its last success to the end of the round.
    pub(crate) longest_gap_ms: f64,
    /// From the heal, or from the injection of a fault that is never healed. `None` if the client did not recover.
    pub(crate) recovery_ms: Option<f64>,
    /// Whether the client worked during the fault without an error.
    pub(crate) failed_over: bool,
    /// The last line that counted as a success under the fault, so that the user can check the failover.
    pub(crate) failover_line: Option<String>,
    /// How a long-running client first exited.
    pub(crate) exited: Option<String>,
    pub(crate) successes: u64,
    pub(crate) errors: u64,
    /// Matched packets to and from the peer.
    pub(crate) packets: Option<[u64; 2]>,
    /// Only with `--scope`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) contacted: Option<Value>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum RoundResult {
    #[default]
    Passed,
    Failed,
    /// The fault matched no traffic or ended early, so the times prove nothing.
    Untested,
    /// The failure cannot affect this type of client, so the round was not run.
    Skipped,
}

impl RoundReport {
    pub(super) fn texts(&mut self) -> Vec<&mut String> {
        self.reasons
            .iter_mut()
            .chain(&mut self.first_error)
            .chain(&mut self.failover_line)
            .chain(&mut self.exited)
            .collect()
    }

    /// The measurements and the hint in one line.
    pub(super) fn summary(&self) -> String {
        let time = |ms: f64| format!("{:.2} s", ms / 1e3);
        let first_error = self.first_error_ms.zip(self.first_error.as_ref());
        let parts = [
            Some(format!("successes: {}, errors: {}", self.successes, self.errors)),
            first_error.map(|(ms, message)| format!("first error after {} ({message})", time(ms))),
            Some(format!("longest gap {}", time(self.longest_gap_ms))),
            self.recovery_ms.map(|ms| format!("recovered in {}", time(ms))),
            self.exited.as_ref().map(|exited| format!("the client {exited}")),
            self.hint.map(|hint| format!("hint: {hint}")),
        ];
        parts.into_iter().flatten().collect::<Vec<_>>().join("; ")
    }
}
