//! The record of a scenario: a directory that is written during the run.
//!
//! `events.jsonl` is the primary data, with one line appended per event. The other views are generated from the same
//! events and replaced atomically, so a reader never sees a partial file.

#[cfg(test)]
mod drill_tests;
mod event;
mod excerpts;
mod folder;
mod junit;
mod markdown;
pub(crate) mod outcome;
mod plain;
mod printable;
mod round;
mod round_text;
mod story;
mod summary;
mod timed_output;
mod timeline;
mod writer;

pub(crate) use event::{CopySpans, Event, FORMAT, HealthEvidence, Mark, MemberState, Observed, RunResult, Stamped};
pub(crate) use plain::{cut, json, line, plain};
pub(crate) use printable::printable;
pub(crate) use round::{
    CopyReport, EtcdRound, EvidenceKind, MemberRoles, PairReport, RoundReport, RoundResult, StuckConnection,
};
pub(crate) use round_text::INSIDE_RECORD;
pub(crate) use story::{DrillReport, background_failure, step_order};
pub(crate) use timed_output::OutputSample;
pub(crate) use timeline::{truncate, wrapped};
pub(crate) use writer::{Record, describe_location};
