//! Sends one operation to remote nodes.

use std::time::Duration;

use anyhow::{Context, Error, Result};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::cluster::{LOGIN_TIMEOUT, Node};
use crate::error::Exit;
use crate::fault::Name;
use crate::linux::thread::at_once;
use crate::ops::request::{HealRequest, ProbeRequest, RenewRequest};

#[derive(Serialize)]
#[serde(tag = "do", rename_all = "kebab-case")]
pub(crate) enum Operation<'a> {
    Outcome { key: &'a Name, heal: bool },
    Heal(&'a HealRequest),
    Renew(&'a RenewRequest),
    Status {},
    Probe(&'a ProbeRequest),
}

/// A session's reply to an operation: what the subcommand would print, and its exit code.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct SessionReport<Document> {
    pub(crate) text: String,
    pub(crate) document: Document,
    pub(crate) notes: Vec<String>,
    pub(crate) code: Exit,
}

/// Adds the node's name to notes and errors.
pub(crate) fn call<D: DeserializeOwned>(
    node: &Node,
    operation: &Operation,
    timeout: Duration,
) -> Result<SessionReport<D>> {
    let exchange = || node.open_session(LOGIN_TIMEOUT)?.0.call(operation, timeout);
    let mut report: SessionReport<D> = exchange().with_context(|| node.name.clone())?;
    for note in &mut report.notes {
        *note = format!("{}: {note}", node.name);
    }
    Ok(report)
}

/// Calls all nodes concurrently, and returns the replies and the failures.
pub(crate) fn call_all<D: DeserializeOwned + Send>(
    nodes: &[Node],
    operation: &Operation,
    timeout: Duration,
) -> (Vec<SessionReport<D>>, Vec<Error>) {
    let mut replies = Vec::new();
    let mut errors = Vec::new();
    for result in at_once(nodes.iter().map(|node| || call(node, operation, timeout)).collect()) {
        match result {
            Ok(reply) => replies.push(reply),
            Err(error) => errors.push(error),
        }
    }
    (replies, errors)
}
