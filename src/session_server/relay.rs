//! The unprivileged side of a session. It passes each request to `sudo playdead session`, and does whatever needs the
//! caller's files, environment or programs. The root session ends when this process does, because its pipes close.

use std::process::Command;
use std::sync::Arc;

use anyhow::Result;
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::channel::Channel;
use super::quorum;
use super::target::take_selector;
use crate::error::{Exit, shell_code};
use crate::session::protocol::Request;
use crate::session::sudo::RootSession;

/// `sudo` starts the root session. Returns its exit code.
pub(super) fn run(sudo: Command, mut is_strict: bool) -> Result<Exit> {
    let mut client = Channel::open()?;
    let root = RootSession::spawn(sudo, is_strict, client.closer())?;
    while let Some(request) = client.receive(None) {
        let reply = request.map_err(Into::into).and_then(|request| handle(request, &mut client, &root, &mut is_strict));
        if (reply.is_err() && root.has_exited()) || !client.reply(reply)? {
            break;
        }
    }
    // `prepare` replies once more when its input ends.
    let (status, last_replies) = root.close()?;
    for reply in last_replies {
        client.reply(reply.into_result())?;
    }
    Ok(Exit::PassedOn(shell_code(status)))
}

fn handle(
    mut request: Map<String, Value>,
    client: &mut Channel,
    root: &Arc<RootSession>,
    is_strict: &mut bool,
) -> Result<Value> {
    let kind = Request::deserialize(&request).ok();
    if kind.as_ref().is_some_and(Request::ends_with_caller) {
        client.exit_with_reader()?;
    }
    if let Some(Request::Quorum {}) = kind {
        let observer = take_selector(&mut request)?;
        return Ok(json!(quorum::run(request, observer, Some(root), *is_strict)?));
    }
    let reply = root.call(&request)?;
    // This process judges `quorum` itself.
    if let Some(Request::Strict {}) = kind {
        *is_strict = true;
    }
    Ok(reply)
}
