//! The events of a record. Their fields are documented in `docs/json.md`.

use serde::Serialize;
use serde_json::Value;

/// The version of the record; it grows when a field changes its meaning or goes.
pub(crate) const FORMAT: &str = "playdead-record/1";

/// An event with its times.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub(crate) struct Stamped {
    /// Milliseconds since the start of the first step, by the monotonic clock.
    pub(crate) ms: f64,
    /// RFC 3339 in UTC, by the wall clock.
    pub(crate) wall: String,
    /// The number of the step that it belongs to; `None`: to the whole scenario.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) step: Option<String>,
    #[serde(flatten)]
    pub(crate) event: Event,
}

/// What happened. `docs/json.md` says what each field means; those in `_ms` are milliseconds.
#[derive(Debug, Clone, PartialEq, Serialize)]
#[serde(tag = "event", rename_all = "kebab-case")]
pub(crate) enum Event {
    Start { format: String, scenario: String, about: String, seed: u64, nodes: Vec<String>, plan: Vec<[String; 2]> },
    Begin { text: String, late_ms: Option<f64> },
    End { took_ms: f64, failed: Option<String> },
    Fault { name: String, text: String, nodes: Vec<String>, rules: Vec<String>, faults: Vec<Value> },
    Edge { name: String, down: bool, planned_ms: f64, done_ms: f64 },
    Over { name: String },
    Healed { name: String, packets: Option<[u64; 2]> },
    Node { node: String, did: String, pid: Option<u32> },
    Command { command: String, node: Option<String>, exit: Option<u8>, took_ms: f64, said: String, output: String },
    Probe { from: String, text: String, report: Value },
    Member { node: String, from: Option<String>, state: State, asked_ms: f64, able: Option<bool>, why: Option<String> },
    Leader { leader: Option<String>, term: Option<u64>, asked_ms: f64 },
    Picked { name: String, value: String },
    Expect { what: String, met: bool, seen: String, took_ms: f64 },
    Note { text: String },
    Finish { outcome: Outcome, failed: Vec<String> },
}

/// How well a member does, best last.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum State {
    /// The check could not be made.
    Unknown,
    Silent,
    /// Its process responds, but it is not known to have a quorum.
    Live,
    /// The cluster answers through it.
    Quorum,
}

/// How a scenario ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Outcome {
    Passed,
    /// Something that was expected was not so.
    Unmet,
    /// Something could not be done.
    Broken,
    /// By a signal.
    Interrupted,
}

impl Outcome {
    pub(crate) fn text(self) -> &'static str {
        match self {
            Self::Passed => "passed",
            Self::Unmet => "an expectation was not met",
            Self::Broken => "failed",
            Self::Interrupted => "interrupted",
        }
    }
}
