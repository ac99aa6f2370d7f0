//! The stdin and stdout of a session.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind, Write};
use std::os::fd::AsFd;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, SyncSender, TrySendError, channel, sync_channel};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::value::{RawValue, to_raw_value};
use serde_json::{Map, Value, json};

use super::line::{Line, RawRequest, invalid, read_line};
use crate::error::{Exit, Usage};
use crate::linux::container::engine_proxy;
use crate::linux::process::child::poll_until;
use crate::linux::process::signals::{Signals, is_terminating};
use crate::linux::thread::{lock, start};
use crate::record;
use crate::session::engines::{EngineAnswer, EngineCall};
use crate::session::protocol::Reply;

/// Less than the default time that `playdead heal` waits for a holder.
const INTERRUPT_TIMEOUT: Duration = Duration::from_secs(5);
const FULL_QUEUE_DELAY: Duration = Duration::from_micros(500);

/// What a session waits for. The reader thread sends requests as lines.
pub(super) enum Input<Request = Result<Map<String, Value>, Usage>> {
    Request(Request),
    /// A wake signal has arrived.
    Woken,
    /// A terminating signal has arrived, and is caught.
    Interrupted,
    TimedOut,
    Closed,
}

#[derive(PartialEq, Eq)]
enum ErrorFormat {
    /// The fields of docs/json.md.
    Public,
    WithRemedy,
}

pub(super) struct Channel {
    inputs: Receiver<Input<Line>>,
    sender: SyncSender<Input<Line>>,
    shared: Arc<Shared>,
    is_closed: bool,
    /// The `id` of the last request, which its reply repeats.
    id: Option<Box<RawValue>>,
    exits_with_reader: bool,
    error_format: ErrorFormat,
    catches_terminating_signals: bool,
}

/// What the session shares with the threads that read stdin and signals.
struct Shared {
    /// The client's answers to engine calls. They can cross with its next request.
    answers: Mutex<Receiver<Line>>,
    awaits_answer: AtomicBool,
    is_at_eof: AtomicBool,
    exits_at_eof: AtomicBool,
    has_pending_interrupt: AtomicBool,
}

impl Shared {
    fn exit_if_abandoned(&self) {
        if self.is_at_eof.load(Ordering::SeqCst) && self.exits_at_eof.load(Ordering::SeqCst) {
            Exit::Success.now();
        }
    }
}

impl Channel {
    /// Reads on a thread, so that receiving can time out.
    pub(super) fn open() -> Result<Self> {
        let (sender, inputs) = sync_channel(16);
        let (answer, lines) = channel();
        let shared = Arc::new(Shared {
            answers: Mutex::new(lines),
            awaits_answer: false.into(),
            is_at_eof: false.into(),
            exits_at_eof: false.into(),
            has_pending_interrupt: false.into(),
        });
        let from_stdin = sender.clone();
        let of_reader = Arc::clone(&shared);
        start(move || read_stdin(&from_stdin, answer, &of_reader))?;
        Ok(Self {
            inputs,
            sender,
            shared,
            is_closed: false,
            id: None,
            exits_with_reader: false,
            error_format: ErrorFormat::Public,
            catches_terminating_signals: false,
        })
    }

    /// Returns a function that ends the input, as EOF does.
    pub(super) fn closer(&self) -> impl Fn() + use<> {
        let sender = self.sender.clone();
        move || drop(sender.send(Input::Closed))
    }

    pub(super) fn catch_wake_signals(&self) -> Result<()> {
        let signals = Signals::catch_wake()?;
        let sender = self.sender.clone();
        start(move || signals.each(|_| drop(sender.send(Input::Woken)))).map(drop)
    }

    /// From now on, a terminating signal is an input. It ends the process only if a request keeps the session busy.
    pub(super) fn catch_terminating_signals(&mut self) -> Result<()> {
        if std::mem::replace(&mut self.catches_terminating_signals, true) {
            return Ok(());
        }
        let signals = Signals::catch()?;
        let sender = self.sender.clone();
        let shared = Arc::clone(&self.shared);
        let interrupt = move |origin: &_| {
            if is_terminating(origin) {
                shared.has_pending_interrupt.store(true, Ordering::SeqCst);
                let _ = sender.try_send(Input::Interrupted);
                let is_handled = || !shared.has_pending_interrupt.load(Ordering::SeqCst);
                if !poll_until(Instant::now() + INTERRUPT_TIMEOUT, is_handled) {
                    Exit::Failure.now();
                }
            }
        };
        start(move || signals.each(interrupt)).map(drop)
    }

    /// While this is set, the process exits at EOF. sudo's I/O logging hides from stdout that the client is gone.
    pub(super) fn exit_at_eof(&self, exits: bool) {
        self.shared.exits_at_eof.store(exits, Ordering::SeqCst);
        self.shared.exit_if_abandoned();
    }

    /// From now on, the client runs the container engines.
    pub(super) fn leave_engines_to_client(&self) {
        let shared = Arc::clone(&self.shared);
        engine_proxy::set(move |command| {
            let lines = lock(&shared.answers);
            shared.awaits_answer.store(true, Ordering::SeqCst);
            print(&EngineCall::from(command)).map_err(io::Error::other)?;
            let answer = lines.recv().map_err(|_| io::Error::other("the caller has exited"))?;
            let answer = serde_json::from_slice::<EngineAnswer>(&answer.map_err(io::Error::other)?);
            answer.map_err(io::Error::from)?.into_output(command)
        });
    }

    pub(super) fn next(&mut self, deadline: Option<Instant>) -> Input {
        if self.is_closed {
            return Input::Closed;
        }
        let timeout = deadline.map_or(Duration::MAX, |deadline| deadline.saturating_duration_since(Instant::now()));
        match self.inputs.recv_timeout(timeout) {
            Ok(Input::Request(line)) => Input::Request(self.parse_line(line)),
            Ok(Input::Woken) => Input::Woken,
            Ok(Input::Interrupted) => {
                self.shared.has_pending_interrupt.store(false, Ordering::SeqCst);
                Input::Interrupted
            }
            Ok(Input::TimedOut) | Err(RecvTimeoutError::Timeout) => Input::TimedOut,
            Ok(Input::Closed) | Err(RecvTimeoutError::Disconnected) => {
                self.is_closed = true;
                Input::Closed
            }
        }
    }

    fn parse_line(&mut self, line: Line) -> Result<Map<String, Value>, Usage> {
        self.id = None;
        let line = line?;
        let mut request = RawRequest::split(&line)?;
        self.id = request.take_id();
        request.parse()
    }

    /// Waits only for a request. Returns `None` at EOF or at the deadline.
    pub(super) fn receive(&mut self, deadline: Option<Instant>) -> Option<Result<Map<String, Value>, Usage>> {
        loop {
            match self.next(deadline) {
                Input::Request(request) => return Some(request),
                Input::Woken => {}
                Input::Interrupted | Input::TimedOut | Input::Closed => return None,
            }
        }
    }

    /// From now on, errors include their remedy as a value. Only for a playdead on this host.
    pub(super) fn send_remedies(&mut self) {
        self.error_format = ErrorFormat::WithRemedy;
    }

    /// Returns whether the client still reads.
    pub(super) fn reply(&self, result: Result<Value>) -> Result<bool> {
        let mut reply = Reply::new(result);
        if let Reply::Failed(report) = &mut reply {
            report.edit_text(record::line);
            if self.error_format == ErrorFormat::Public {
                report.flatten();
            }
        }
        let reply = json!(reply);
        let mut fields = BTreeMap::new();
        for (field, value) in reply.as_object().into_iter().flatten() {
            fields.insert(field.as_str(), to_raw_value(value)?);
        }
        if let Some(id) = &self.id {
            fields.insert("id", id.clone());
        }
        print(&fields)
    }

    /// From now on, the process exits as soon as the client closes stdout. The kernel then removes the held faults.
    pub(super) fn exit_with_reader(&mut self) -> Result<()> {
        if !std::mem::replace(&mut self.exits_with_reader, true) {
            start(|| {
                let stdout = std::io::stdout();
                // `poll` always reports errors and hangups.
                let mut reader = [PollFd::new(stdout.as_fd(), PollFlags::empty())];
                while !matches!(poll(&mut reader, PollTimeout::NONE), Ok(1..)) {}
                Exit::Success.now();
            })?;
        }
        Ok(())
    }
}

/// Writes one line. Returns whether the client still reads.
pub(super) fn print(message: &impl Serialize) -> Result<bool> {
    let line = record::json(&serde_json::to_string(message)?) + "\n";
    let mut stdout = io::stdout().lock();
    match stdout.write_all(line.as_bytes()).and_then(|()| stdout.flush()) {
        Err(error) if error.kind() == ErrorKind::BrokenPipe => Ok(false),
        written => written.map(|()| true).context("cannot write the result"),
    }
}

fn read_stdin(inputs: &SyncSender<Input<Line>>, answers: Sender<Line>, shared: &Shared) {
    let answer = |line: Line| {
        shared.awaits_answer.store(false, Ordering::SeqCst);
        let _ = answers.send(line);
    };
    let mut stdin = io::stdin().lock();
    let awaits_answer = || shared.awaits_answer.load(Ordering::SeqCst);
    while let Some(line) = read_line(&mut stdin) {
        if awaits_answer() && line.as_ref().map_or(true, |line| serde_json::from_slice::<EngineAnswer>(line).is_ok()) {
            answer(line);
        } else if !line.as_ref().is_ok_and(|line| line.trim_ascii().is_empty()) {
            let mut request = Input::Request(line);
            while let Err(TrySendError::Full(unsent)) = inputs.try_send(request) {
                // The session would wait for ever for an answer behind this request.
                if awaits_answer() {
                    answer(Err(Usage("expected the answer to an engine call, got more requests".into())));
                }
                request = unsent;
                std::thread::sleep(FULL_QUEUE_DELAY);
            }
        }
    }
    drop(answers);
    shared.is_at_eof.store(true, Ordering::SeqCst);
    shared.exit_if_abandoned();
    let _ = inputs.send(Input::Closed);
}

pub(super) fn parse<T: DeserializeOwned>(request: impl Into<Value>) -> Result<T, Usage> {
    serde_json::from_value(request.into()).map_err(|error| invalid(&error))
}
