//! Starts a run. The record comes first, so that it also shows a run that could not start.

use anyhow::Result;

use crate::cleanup::guard::Guard;
use crate::record::{Event, FORMAT, Record};

/// Describes a run at the top of its record.
pub(crate) struct Header {
    pub(crate) name: String,
    pub(crate) about: String,
    pub(crate) seed: u64,
    /// The shell command that repeats the run.
    pub(crate) replay: Option<String>,
    /// The timeline has a row for each of them.
    pub(crate) nodes: Vec<String>,
    /// The number and the description of each step.
    pub(crate) plan: Vec<[String; 2]>,
}

/// Starts the record and the cleanup process.
pub(crate) fn begin(record: &Record, header: Header) -> Result<Guard> {
    let Header { name, about, seed, replay, nodes, plan } = header;
    record.add(Event::Start { format: FORMAT.into(), scenario: name, about, seed, replay, nodes, plan });
    // Writes a first junit.xml, which reports an error until the run has finished.
    record.update_views();

    Guard::start()
}
