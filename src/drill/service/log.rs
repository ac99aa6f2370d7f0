//! Turns the lines, exits and responses of a client into its trace and transcript.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use super::messages::Messages;
use super::resources::Resources;
use super::transcript::Transcript;
use crate::drill::evidence::{Activity, Observed, Trace};
use crate::drill::options::{Class, Judge, Pattern, Patterns, Stream};
use crate::linux::thread::lock;
use crate::mask::mask;
use crate::record::{cut, plain};

const MAX_MESSAGE_CHARS: usize = 300;

/// What the client has done in this round.
pub(crate) struct Log {
    pub(crate) start: Instant,
    /// While this is `None`, lines are judged. An exit then shows that the client is a command.
    pub(crate) judge: Option<Judge>,
    patterns: Patterns,
    pub(crate) trace: Trace,
    pub(crate) sockets: Activity,
    /// Describes the last exit that was an error.
    pub(crate) last_exit: Option<String>,
    /// Whether the service is a container that has restarted with another address.
    pub(crate) has_new_address: bool,
    last_success: Option<String>,
    /// Whether a redirect is a success.
    pub(crate) accepts_redirects: bool,
    pub(crate) last_redirect: Option<Duration>,
    /// The first line that [`Patterns::may_miss_error`] has flagged.
    pub(crate) missed_error: Option<String>,
    /// Only with `--etcd`.
    pub(crate) messages: Option<Messages>,
    /// Empty without `--etcd`.
    pub(crate) resources: Resources,
    transcript: Arc<Mutex<Transcript>>,
    /// Starts the source of each line, if two copies share the transcript.
    prefix: String,
}

/// What one process has printed, or the body of one response.
#[derive(Default)]
pub(crate) struct Printed {
    pub(super) last_line: Option<String>,
    last_on_stderr: Option<String>,
    has_ok_match: bool,
    error_match: Option<String>,
}

impl Printed {
    pub(super) fn add(&mut self, patterns: &Patterns, stream: Stream, line: &str) {
        let matches = |pattern: &Option<Pattern>| pattern.as_ref().is_some_and(|pattern| pattern.is_match(line));
        self.has_ok_match |= matches(&patterns.ok);
        if matches(&patterns.error) {
            self.error_match.get_or_insert_with(|| line.to_owned());
        }
        line.clone_into(self.last_line.get_or_insert_default());
        if stream == Stream::Stderr {
            line.clone_into(self.last_on_stderr.get_or_insert_default());
        }
    }

    /// Why an operation with this output has failed, as a suffix for its status. `None` if it has succeeded.
    pub(super) fn failure(&self, patterns: &Patterns, has_good_status: bool) -> Option<String> {
        let lacks_ok = has_good_status && patterns.ok.is_some() && !self.has_ok_match;
        // A failing command explains itself on stderr, and the two streams are not read in order.
        let line = suffix(self.error_match.as_ref().or(self.last_on_stderr.as_ref()).or(self.last_line.as_ref()));
        let details = if lacks_ok { format!(" without a match for --ok{line}") } else { line };
        let has_failed = !has_good_status || lacks_ok || self.error_match.is_some();
        has_failed.then_some(details)
    }
}

impl Log {
    pub(super) fn new(start: Instant, judge: Option<Judge>, patterns: Patterns) -> Self {
        Self {
            start,
            judge,
            patterns,
            trace: Trace::default(),
            sockets: Activity::default(),
            last_exit: None,
            has_new_address: false,
            last_success: None,
            accepts_redirects: true,
            last_redirect: None,
            missed_error: None,
            messages: None,
            resources: Resources::default(),
            transcript: Arc::new(Mutex::new(Transcript::new())),
            prefix: String::new(),
        }
    }

    /// The log of a round with two copies. It judges no lines.
    pub(crate) fn of_pair() -> Self {
        Self::new(Instant::now(), Some(Judge::Requests), Patterns::default())
    }

    /// A log that shares the start and the transcript of this one.
    pub(crate) fn for_copy(&self, name: &str) -> Self {
        Self {
            start: self.start,
            messages: Some(Messages::default()),
            transcript: Arc::clone(&self.transcript),
            prefix: format!("{name} "),
            ..Self::of_pair()
        }
    }

    pub(super) fn forget_observations(&mut self) {
        self.trace = Trace::default();
        self.sockets = Activity::default();
        self.last_exit = None;
        self.messages = Some(Messages::default());
    }

    pub(crate) fn add_line(&mut self, at: Duration, stream: Stream, line: &str, is_complete: bool) {
        self.write(if stream == Stream::Stdout { "stdout" } else { "stderr" }, line);
        if let Some(messages) = &mut self.messages {
            messages.add(line);
        }
        if !is_complete || !matches!(self.judge, None | Some(Judge::Lines)) {
            return;
        }
        match self.patterns.classify(stream, line) {
            Class::Success => {
                self.trace.add(at, Observed::Success);
                line.clone_into(self.last_success.get_or_insert_default());
            }
            Class::Error => self.trace.add(at, Observed::Error(message(line))),
            Class::Ignored => {}
        }
        if self.missed_error.is_none() && self.patterns.may_miss_error(stream, line) {
            self.missed_error = Some(message(line));
        }
    }

    pub(crate) fn add_exit(&mut self, at: Duration, code: u8, printed: &Printed) {
        lock(&self.transcript).add_exit(self.start.elapsed(), &self.source("exit"), &format!("code {code}"));
        if self.judge.is_none() {
            self.judge = Some(Judge::ExitCode);
            self.trace.clear_events();
        }
        let is_command = self.judge == Some(Judge::ExitCode);
        let crash = self.messages.as_mut().and_then(Messages::end_at_crash);
        let last_line_suffix =
            || Some(suffix(crash.as_ref().or(printed.error_match.as_ref()).or(printed.last_line.as_ref())));
        let failure = if is_command { printed.failure(&self.patterns, code == 0) } else { last_line_suffix() };
        let observed = failure.map_or(Observed::Success, |details| {
            let exited = self.last_exit.insert(format!("exited with code {code}{details}"));
            if is_command { Observed::Error(format!("exit {code}{details}")) } else { Observed::Exit(exited.clone()) }
        });
        // The exit of a long-running client must follow its last lines, which may have been read after it.
        self.trace.add(if is_command { at } else { self.start.elapsed() }, observed);
    }

    /// Call this just before the injection, and before each start under a fault.
    pub(crate) fn keep_next_message(&mut self) {
        let messages = self.messages.get_or_insert_default();
        messages.first = None;
        messages.is_after_injection = true;
    }

    pub(crate) fn first_message(&self) -> Option<String> {
        self.messages.as_ref()?.first.as_deref().map(message)
    }

    pub(crate) fn last_messages(&self) -> Vec<String> {
        self.messages.iter().flat_map(Messages::lines).map(message).collect()
    }

    pub(crate) fn last_success(&self) -> Option<String> {
        self.last_success.as_deref().map(message)
    }

    /// Adds a line to the transcript.
    pub(crate) fn write(&self, source: &str, text: &str) {
        lock(&self.transcript).add(self.start.elapsed(), &self.source(source), text);
    }

    /// Adds a step of drill to the transcript, which keeps the lines around it.
    pub(crate) fn mark(&self, text: &str) {
        lock(&self.transcript).add_mark(self.start.elapsed(), &self.source("playdead"), text);
    }

    fn source(&self, name: &str) -> String {
        format!("{}{name}", self.prefix)
    }

    pub(crate) fn share_transcript_of(&mut self, other: &Self) {
        self.transcript = Arc::clone(&other.transcript);
    }

    pub(crate) fn transcript(&self) -> String {
        lock(&self.transcript).to_string()
    }
}

fn suffix(line: Option<&String>) -> String {
    line.map_or_default(|line| format!(": {}", message(line)))
}

/// Masks before it truncates, because a truncated credential may not be recognized.
pub(super) fn message(line: &str) -> String {
    cut(&plain(&mask(line.trim())).replace('\t', " "), MAX_MESSAGE_CHARS)
}
