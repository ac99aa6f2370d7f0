//! What a report says about how a round has ended.
//!
//! The codes and the number of reasons are part of the documented JSON. Only people may depend on the prose.

use std::time::Duration;

use crate::record::RoundResult::{self, Failed, Passed, Skipped, Untested};

/// The code of a `both-forgotten` whose copies keep no connection. That round is skipped unless the user has named it.
pub(crate) const NO_CONNECTION: &str = "no-connection";
pub(crate) const PAUSED: &str = "paused";
pub(crate) const TWO_LEADERS: &str = "two-leaders";

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Conclusion {
    pub(crate) result: RoundResult,
    pub(crate) code: &'static str,
    /// Whether `--accept` may excuse it.
    pub(crate) is_due_to_client: bool,
    /// A few words for the table.
    pub(crate) summary: String,
    pub(crate) reasons: Vec<String>,
    pub(crate) hint: Option<String>,
}

pub(crate) fn passed(summary: impl Into<String>) -> Conclusion {
    Conclusion { result: Passed, ..untested("ok", summary) }
}

pub(crate) fn failed(code: &'static str, summary: impl Into<String>) -> Conclusion {
    Conclusion { result: Failed, ..untested_by_client(code, summary) }
}

/// Untested because of the cluster, the fault or drill.
pub(crate) fn untested(code: &'static str, summary: impl Into<String>) -> Conclusion {
    let summary = summary.into();
    Conclusion { result: Untested, code, is_due_to_client: false, summary, reasons: Vec::new(), hint: None }
}

/// Untested because of the service or its requests.
pub(crate) fn untested_by_client(code: &'static str, summary: impl Into<String>) -> Conclusion {
    Conclusion { is_due_to_client: true, ..untested(code, summary) }
}

pub(super) fn skipped(code: &'static str, summary: impl Into<String>) -> Conclusion {
    Conclusion { result: Skipped, ..untested(code, summary) }
}

/// The server of `--server` has died unasked, or has not come back.
pub(crate) fn server_down(problem: &str) -> Conclusion {
    let hint = "the server must stay up, and start again with the files that SIGKILL has left; --out DIR saves its log";
    untested("server-down", "the server was down").reason(problem).hint(hint)
}

impl Conclusion {
    pub(crate) fn reason(mut self, text: impl Into<String>) -> Self {
        self.reasons.push(text.into());
        self
    }

    pub(crate) fn hint(self, text: impl Into<String>) -> Self {
        Self { hint: Some(text.into()), ..self }
    }
}

pub(crate) fn seconds(time: Duration) -> String {
    format!("{:.1} s", time.as_secs_f64())
}

/// Like [`seconds`], for something that did happen, and so must not be rounded to zero.
pub(crate) fn nonzero_seconds(time: Duration) -> String {
    if time < Duration::from_millis(50) { "less than 0.1 s".into() } else { seconds(time) }
}
