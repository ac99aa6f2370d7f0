//! The unprivileged side of a session. It passes each request to `sudo playdead session`, and does whatever needs the
//! caller's files, environment or programs. The root session ends when this process does, because its pipes close.

use std::io::BufRead;
use std::process::{Command, ExitCode};
use std::sync::mpsc::{Receiver, channel};

use anyhow::Result;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::channel::Channel;
use super::engines::EngineCall;
use super::quorum::{self, Dispatch};
use crate::cli::inject::RootSession;
use crate::cluster::protocol::{Reply, Request};
use crate::error::shell_code;
use crate::linux::container::EngineEnvironment;
use crate::linux::thread::start;

#[derive(Serialize, Deserialize)]
#[serde(tag = "do", rename = "relay")]
pub(super) struct RelayRequest {
    /// For error messages.
    pub(super) engines: EngineEnvironment,
}

/// A line from the root session.
#[derive(Deserialize)]
#[serde(untagged)]
enum Message {
    Call(EngineCall),
    Reply(Reply<Value>),
}

struct Relay {
    client: Channel,
    root: RootSession,
    messages: Receiver<Message>,
}

/// `sudo` starts the root session. Returns its exit code.
pub(super) fn run(sudo: Command) -> Result<ExitCode> {
    let (client, (root, output)) = (Channel::open()?, RootSession::spawn(sudo)?);
    let ((sender, messages), close) = (channel(), client.closer());
    start(move || {
        // PAM modules may print to stdout before the session starts.
        let lines = output.split(b'\n').map_while(Result::ok);
        let _ = lines.filter_map(|line| serde_json::from_slice(&line).ok()).try_for_each(|one| sender.send(one));
        drop(sender);
        close();
    })?;
    let mut relay = Relay { client, root, messages };
    // An older playdead rejects this request, and then also those that need a relay.
    relay.forward(&RelayRequest { engines: EngineEnvironment::current() });
    while let Some(request) = relay.client.receive(None) {
        let Some(reply) = request.map_or_else(|error| Some(Err(error.into())), |request| relay.handle(request)) else {
            break;
        };
        if !relay.client.reply(reply)? {
            break;
        }
    }
    let status = relay.root.close()?;
    // `prepare` and `hold` reply once more when their input ends.
    for message in relay.messages {
        if let Message::Reply(reply) = message {
            relay.client.reply(reply.into_result())?;
        }
    }
    Ok(shell_code(status).into())
}

impl Relay {
    /// Returns `None` if the root session has exited.
    fn handle(&mut self, request: Map<String, Value>) -> Option<Result<Value>> {
        match self.dispatch(request) {
            Ok(Dispatch::Root(request)) => self.forward(&request),
            Ok(Dispatch::Done(outcome)) => Some(Ok(json!(outcome))),
            Err(error) => Some(Err(error)),
        }
    }

    fn dispatch(&mut self, request: Map<String, Value>) -> Result<Dispatch> {
        let Ok(kind) = Request::deserialize(&request) else { return Ok(Dispatch::Root(request)) };
        if kind.ends_with_caller() {
            self.client.exit_with_reader()?;
        }
        if let Request::Quorum {} = kind { quorum::dispatch(request) } else { Ok(Dispatch::Root(request)) }
    }

    fn forward(&mut self, request: &impl Serialize) -> Option<Result<Value>> {
        self.root.send(request).ok()?;
        loop {
            match self.messages.recv().ok()? {
                Message::Call(call) => self.root.send(&call.run()).ok()?,
                Message::Reply(reply) => return Some(reply.into_result()),
            }
        }
    }
}
