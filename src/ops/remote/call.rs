//! Sends one operation to remote nodes.

use std::time::Duration;

use anyhow::{Context, Error, Result};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::cluster::{LOGIN_TIMEOUT, Node};
use crate::error::{Missing, is_of};
use crate::fault::Name;
use crate::linux::thread::at_once;
use crate::ops::request::{HealRequest, ProbeRequest, RenewRequest};
use crate::session::{Capability, REPLY_TIMEOUT};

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
    #[serde(default)]
    pub(crate) notes: Vec<String>,
    #[serde(default)]
    pub(crate) code: u8,
}

/// Adds the node's name to notes and errors.
pub(crate) fn call<D: DeserializeOwned>(
    node: &Node,
    operation: &Operation,
    timeout: Duration,
) -> Result<SessionReport<D>> {
    let mut report = exchange(node, operation, timeout).with_context(|| node.name.clone())?;
    report.notes.iter_mut().for_each(|note| *note = format!("{}: {note}", node.name));
    Ok(report)
}

fn exchange<D: DeserializeOwned>(node: &Node, operation: &Operation, timeout: Duration) -> Result<SessionReport<D>> {
    let mut session = node.open_public_session(LOGIN_TIMEOUT)?;
    let mut report: SessionReport<D> = session.call(operation, timeout)?;
    // An old host reports success while a fault that it overlooks stays active.
    if matches!(operation, Operation::Heal(_) | Operation::Status {})
        && let Err(error) = session.require(Capability::UnrecognizedFaults, REPLY_TIMEOUT)
        && is_of::<Missing>(&error)
    {
        report.notes.push(error.to_string());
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
