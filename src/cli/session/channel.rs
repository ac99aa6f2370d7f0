//! The stdin and stdout of a session.

use std::io::{BufRead, BufReader, Read};
use std::os::fd::AsFd;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::Duration;

use anyhow::Result;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use serde_json::{Map, Value, json};

use crate::cli::out;
use crate::cluster::protocol::Reply;
use crate::error::Usage;
use crate::linux::thread::start;
use crate::record;

const MAX_LINE_BYTES: u64 = 1 << 24;

pub(super) struct Channel {
    /// `None` marks the end of the input.
    lines: Receiver<Option<Vec<u8>>>,
    sender: SyncSender<Option<Vec<u8>>>,
    is_closed: bool,
    /// The `id` of the last request, which its reply repeats.
    id: Option<Value>,
    exits_with_reader: bool,
}

impl Channel {
    /// Reads on a thread, so that receiving can time out.
    pub(super) fn open() -> Result<Self> {
        let (sender, lines) = sync_channel(16);
        let from_stdin = sender.clone();
        start(move || {
            let mut input = BufReader::new(std::io::stdin());
            let lines = std::iter::from_fn(|| {
                let mut line = Vec::new();
                let length = input.by_ref().take(MAX_LINE_BYTES).read_until(b'\n', &mut line).ok()?;
                (length > 0).then_some(line)
            });
            let requests = lines.filter(|line| !line.trim_ascii().is_empty());
            requests.map(Some).chain([None]).try_for_each(|line| from_stdin.send(line))
        })?;
        Ok(Self { lines, sender, is_closed: false, id: None, exits_with_reader: false })
    }

    /// Returns a function that ends the input, as EOF does.
    pub(super) fn closer(&self) -> impl Fn() + use<> {
        let sender = self.sender.clone();
        move || drop(sender.send(None))
    }

    /// Returns `None` at EOF or on timeout.
    pub(super) fn receive(&mut self, timeout: Option<Duration>) -> Option<Result<Map<String, Value>, Usage>> {
        if self.is_closed {
            return None;
        }
        let Some(line) = self.lines.recv_timeout(timeout.unwrap_or(Duration::MAX)).ok()? else {
            self.is_closed = true;
            return None;
        };
        let mut request = serde_json::from_slice::<Map<String, Value>>(&line).map_err(|error| invalid(&error));
        self.id = request.as_mut().ok().and_then(|request| request.remove("id"));
        Some(request)
    }

    /// Returns whether the client still reads.
    pub(super) fn reply(&self, result: Result<Value>) -> Result<bool> {
        let mut reply = Reply::new(result);
        if let Reply::Failed { error, .. } = &mut reply {
            *error = record::line(error);
        }
        let mut reply = json!(reply);
        if let Some(id) = &self.id {
            reply["id"] = id.clone();
        }
        out::print_while_read(&out::json(&reply))
    }

    /// From now on, the process exits as soon as the client closes stdout. The kernel then removes the held faults.
    pub(super) fn exit_with_reader(&mut self) -> Result<()> {
        if !std::mem::replace(&mut self.exits_with_reader, true) {
            start(|| {
                let stdout = std::io::stdout();
                // `poll` always reports errors and hangups.
                let mut reader = [PollFd::new(stdout.as_fd(), PollFlags::empty())];
                while !matches!(poll(&mut reader, PollTimeout::NONE), Ok(1..)) {}
                std::process::exit(0);
            })?;
        }
        Ok(())
    }
}

pub(super) fn invalid(error: &serde_json::Error) -> Usage {
    Usage(format!("invalid request: {error}"))
}
