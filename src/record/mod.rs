//! What a scenario leaves behind: a directory that is written as things happen.
//!
//! `events.jsonl` is the truth and is appended to, one line an event; the other views are made of the same events and
//! replaced as a whole, so that none of them is ever seen half written.

mod event;
mod excerpts;
mod folder;
mod junit;
mod markdown;
mod plain;
mod round;
mod story;
mod summary;
mod timeline;
mod writer;

pub(crate) use event::{Event, FORMAT, Outcome, Stamped, State};
pub(crate) use folder::Owner;
pub(crate) use plain::{json, line, plain};
pub(crate) use round::{RoundReport, RoundResult};
pub(crate) use story::background_failure;
pub(crate) use timeline::{truncate, wrapped};
pub(crate) use writer::Record;
