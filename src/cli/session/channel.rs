//! The stdin and stdout of a session.

use std::io::{BufRead, Read};
use std::os::fd::AsFd;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Result, bail};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use serde_json::{Map, Value, json};

use crate::cli::out;
use crate::cluster::protocol::Reply;
use crate::error::Usage;
use crate::linux::thread::{lock, start};
use crate::record;

/// Maximum length of a request, without its newline.
const MAX_LINE_MIB: u64 = 16;

/// A line of input, or the error for one that is too long.
type Line = Result<Vec<u8>, Usage>;

pub(super) struct Channel {
    /// `None` marks the end of the input.
    lines: Arc<Mutex<Receiver<Option<Line>>>>,
    sender: SyncSender<Option<Line>>,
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
            let mut input = std::io::stdin().lock();
            let lines = std::iter::from_fn(|| read_line(&mut input));
            let requests = lines.filter(|line| !line.as_ref().is_ok_and(|line| line.trim_ascii().is_empty()));
            requests.map(Some).chain([None]).try_for_each(|line| from_stdin.send(line))
        })?;
        Ok(Self { lines: Arc::new(Mutex::new(lines)), sender, is_closed: false, id: None, exits_with_reader: false })
    }

    /// Returns a function that ends the input, as EOF does.
    pub(super) fn closer(&self) -> impl Fn() + use<> {
        let sender = self.sender.clone();
        move || drop(sender.send(None))
    }

    /// Returns a function that sends a question in the middle of a request, and returns the next line as its answer.
    /// Only a relay can be asked, because it sends no request before it has the previous reply.
    pub(super) fn asker(&self) -> impl Fn(&Value) -> Result<Vec<u8>> + use<> {
        let (lines, close) = (Arc::clone(&self.lines), self.closer());
        move |question| {
            let lines = lock(&lines);
            out::print(&out::json(question))?;
            let Ok(Some(answer)) = lines.recv() else {
                close();
                bail!("the caller has exited");
            };
            Ok(answer?)
        }
    }

    /// Returns `None` at EOF or on timeout.
    pub(super) fn receive(&mut self, timeout: Option<Duration>) -> Option<Result<Map<String, Value>, Usage>> {
        if self.is_closed {
            return None;
        }
        let Some(line) = lock(&self.lines).recv_timeout(timeout.unwrap_or(Duration::MAX)).ok()? else {
            self.is_closed = true;
            return None;
        };
        let mut request = line.and_then(|line| parse_request(&line));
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

/// Returns `None` at EOF. A line that is too long is discarded up to its newline.
fn read_line(input: &mut impl BufRead) -> Option<Line> {
    let (mut line, limit) = (Vec::new(), (MAX_LINE_MIB << 20) + 1);
    let length = input.take(limit).read_until(b'\n', &mut line).ok()?;
    if length as u64 == limit && !line.ends_with(b"\n") {
        input.skip_until(b'\n').ok()?;
        return Some(Err(Usage(format!("invalid request: the line is longer than the limit of {MAX_LINE_MIB} MiB"))));
    }
    (length > 0).then_some(Ok(line))
}

/// Does not deserialize into a map directly, because serde's type error would quote a string with its credentials.
fn parse_request(line: &[u8]) -> Result<Map<String, Value>, Usage> {
    match serde_json::from_slice(line).map_err(|error| invalid(&error))? {
        Value::Object(request) => Ok(request),
        _ => Err(Usage("invalid request: expected a JSON object".into())),
    }
}

pub(super) fn invalid(error: &serde_json::Error) -> Usage {
    Usage(format!("invalid request: {error}"))
}
