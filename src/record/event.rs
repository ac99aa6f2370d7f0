//! The events of a record. Their fields are documented in `docs/json.md`.

use serde::Serialize;
use serde_json::Value;

use super::round::RoundReport;
use crate::id::ProcessId;
use crate::mask::{mask, remember_assignments};

/// The version of the record. It increases when a field is removed or changes its meaning.
pub(crate) const FORMAT: &str = "playdead-record/1";

/// An event with its times.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub(crate) struct Stamped {
    /// Milliseconds since the start of the first step, by the monotonic clock.
    pub(crate) ms: f64,
    /// RFC 3339 in UTC, by the wall clock.
    pub(crate) wall: String,
    /// The number of its step, or `None` if it belongs to the whole scenario.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) step: Option<String>,
    #[serde(flatten)]
    pub(crate) event: Event,
}

/// What happened. `docs/json.md` says what each field means; those in `_ms` are milliseconds.
#[derive(Debug, Clone, PartialEq, Serialize)]
#[serde(tag = "event", rename_all = "kebab-case")]
pub(crate) enum Event {
    Start {
        format: String,
        scenario: String,
        about: String,
        seed: u64,
        /// Only for a storm.
        #[serde(skip_serializing_if = "Option::is_none")]
        replay: Option<String>,
        nodes: Vec<String>,
        plan: Vec<[String; 2]>,
    },
    Begin {
        text: String,
        late_ms: Option<f64>,
    },
    End {
        took_ms: f64,
        failed: Option<String>,
    },
    Fault {
        name: String,
        text: String,
        nodes: Vec<String>,
        rules: Vec<String>,
        faults: Vec<Value>,
    },
    Edge {
        name: String,
        down: bool,
        planned_ms: f64,
        done_ms: f64,
    },
    Over {
        name: String,
    },
    Healed {
        name: String,
        packets: Option<[u64; 2]>,
    },
    Node {
        node: String,
        did: String,
        pid: Option<ProcessId>,
    },
    Command {
        command: String,
        node: Option<String>,
        exit: Option<u8>,
        took_ms: f64,
        said: String,
        output: String,
    },
    Probe {
        from: String,
        text: String,
        report: Value,
    },
    Member {
        node: String,
        from: Option<String>,
        state: MemberState,
        #[serde(flatten)]
        observed: Observed,
        able: Option<bool>,
        why: Option<String>,
    },
    Leader {
        leader: Option<String>,
        term: Option<u64>,
        #[serde(flatten)]
        observed: Observed,
    },
    Picked {
        name: String,
        value: String,
    },
    Expect {
        what: String,
        met: bool,
        seen: String,
        took_ms: f64,
    },
    Note {
        text: String,
    },
    Jobs {
        count: usize,
    },
    Phase {
        text: String,
    },
    Client {
        begin_ms: f64,
        successes: Vec<[f64; 2]>,
        errors: Vec<[f64; 2]>,
        gaps: Vec<[f64; 2]>,
        marks: Vec<Mark>,
        /// Only in a round with two copies.
        #[serde(skip_serializing_if = "Vec::is_empty")]
        copies: Vec<CopySpans>,
        output: String,
    },
    Round(Box<RoundReport>),
    Finish {
        outcome: RunResult,
        failed: Vec<String>,
    },
}

/// A labelled point on the timeline of a drill.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub(crate) struct Mark {
    pub(crate) ms: f64,
    pub(crate) text: &'static str,
}

/// When a copy of a service has led.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub(crate) struct CopySpans {
    pub(crate) name: String,
    pub(crate) leads: Vec<[f64; 2]>,
}

impl Event {
    /// Whether it records a fault or an action on a node.
    pub(crate) fn is_disruption(&self) -> bool {
        matches!(self, Self::Fault { .. } | Self::Node { .. })
    }

    /// Masks credentials in every field that can hold a command, its output or an error.
    pub(super) fn mask_credentials(&mut self) {
        let texts: Vec<&mut String> = match self {
            Self::Start { scenario, about, replay, plan, .. } => {
                for [_, step] in plan.iter() {
                    remember_assignments(step);
                }
                [scenario, about].into_iter().chain(replay).chain(plan.iter_mut().flatten()).collect()
            }
            Self::Begin { text, .. }
            | Self::Phase { text }
            | Self::Note { text }
            | Self::Picked { value: text, .. } => vec![text],
            Self::End { failed: reason, .. } | Self::Member { why: reason, .. } => reason.iter_mut().collect(),
            Self::Fault { text, faults, .. } => faults.iter_mut().flat_map(strings).chain([text]).collect(),
            Self::Command { command, said, .. } => vec![command, said],
            Self::Probe { text, report, .. } => strings(report).into_iter().chain([text]).collect(),
            Self::Expect { what, seen, .. } => vec![what, seen],
            Self::Round(report) => report.texts(),
            Self::Finish { failed, .. } => failed.iter_mut().collect(),
            Self::Client { .. }
            | Self::Edge { .. }
            | Self::Jobs { .. }
            | Self::Over { .. }
            | Self::Healed { .. }
            | Self::Node { .. }
            | Self::Leader { .. } => Vec::new(),
        };
        for text in texts {
            *text = mask(text);
        }
    }
}

fn strings(value: &mut Value) -> Vec<&mut String> {
    match value {
        Value::String(text) => vec![text],
        Value::Array(items) => items.iter_mut().flat_map(strings).collect(),
        Value::Object(fields) => fields.values_mut().flat_map(strings).collect(),
        Value::Null | Value::Bool(_) | Value::Number(_) => Vec::new(),
    }
}

/// The health check that found a change. The change happened between `unchanged_ms` and the time of the event.
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
pub(crate) struct Observed {
    /// When this check started.
    pub(crate) asked_ms: f64,
    /// When the last check started that found the earlier state. `None` for the initial state.
    pub(crate) unchanged_ms: Option<f64>,
    pub(crate) evidence: HealthEvidence,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum HealthEvidence {
    /// A request that may take part in the cluster's protocol.
    Active,
    /// The member's own report.
    Passive,
}

/// The health of a member, from worst to best.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum MemberState {
    /// The check could not be made.
    Unknown,
    Silent,
    /// Its process responds, but it is not known to have a quorum.
    Live,
    /// It has a quorum, according to the [`HealthEvidence`].
    Quorum,
}

/// How a scenario ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum RunResult {
    Passed,
    /// An expectation was not met.
    Unmet,
    /// A step could not be carried out.
    Broken,
    /// A signal ended the run.
    Interrupted,
}

impl RunResult {
    pub(crate) fn text(self) -> &'static str {
        match self {
            Self::Passed => "passed",
            Self::Unmet => "an expectation was not met",
            Self::Broken => "failed",
            Self::Interrupted => "interrupted",
        }
    }
}
