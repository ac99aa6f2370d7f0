//! Runs the client of a round, reruns it when it exits, and traces its successes and errors.

use std::fs::File;
use std::io::Write;
use std::os::fd::OwnedFd;
use std::os::unix::fs::fchown;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};

use super::output;
use super::trace::{Observed, Trace};
use crate::error::Missing;
use crate::linux::netns::NetNs;
use crate::linux::process::output::unnamed_file;
use crate::linux::process::pty;
use crate::linux::thread::{lock, start};
use crate::mask::mask;
use crate::ops::Place;
use crate::record::plain;
use crate::scenario::cleanup::job::Job;
use crate::scenario::drill::{Class, Drill, Judge, Pattern, Patterns, Stream};
use crate::scenario::state::Runner;

/// The time between the exit of the client and its next start.
const RERUN_PAUSE: Duration = Duration::from_millis(100);
const MAX_MESSAGE_CHARS: usize = 300;
/// Limits the output that is saved for one round.
const MAX_TRANSCRIPT_BYTES: usize = 4 << 20;

pub(super) struct Client<'a> {
    runner: &'a Runner<'a>,
    drill: &'a Drill,
    /// The client's namespace. `None` means playdead's own.
    namespace: Option<NetNs>,
    log: Arc<Mutex<Log>>,
    run: Option<Run>,
    next_start: Instant,
}

/// One process of the client.
struct Run {
    job: Job,
    reader: JoinHandle<()>,
    stop_reading: Arc<AtomicBool>,
}

/// What the client has done in this round.
pub(super) struct Log {
    pub(super) start: Instant,
    /// While this is `None`, lines are judged. An exit then shows that the client is a command.
    pub(super) judge: Option<Judge>,
    patterns: Patterns,
    pub(super) trace: Trace,
    /// Describes the last exit that was an error.
    pub(super) last_exit: Option<String>,
    last_success: Option<String>,
    /// The first line that [`Patterns::may_miss_error`] has flagged.
    pub(super) missed_error: Option<String>,
    output: RunOutput,
    pub(super) transcript: File,
    transcript_bytes: usize,
}

/// What the current run has printed.
#[derive(Default)]
struct RunOutput {
    last_line: Option<(Stream, String)>,
    has_ok_match: bool,
    error_match: Option<String>,
}

impl<'a> Client<'a> {
    /// The first [`poll`](Self::poll) starts the process.
    pub(super) fn new(runner: &'a Runner<'a>, drill: &'a Drill, judge: Option<Judge>) -> Result<Self> {
        let open = |place: &Place| match place {
            Place::Node(name) => runner.context.with_node_names(Some(name)),
            Place::Namespace(selector) => Ok(selector.open()?.ns),
        };
        let namespace = drill.places.first().filter(|_| drill.is_inside).map(open).transpose()?;
        let log = Log {
            start: Instant::now(),
            judge,
            patterns: drill.patterns.clone(),
            trace: Trace::default(),
            last_exit: None,
            last_success: None,
            missed_error: None,
            output: RunOutput::default(),
            transcript: unnamed_file().context("cannot create a temporary file for the client's output")?,
            transcript_bytes: 0,
        };
        Ok(Self { runner, drill, namespace, next_start: log.start, log: Arc::new(Mutex::new(log)), run: None })
    }

    pub(super) fn log(&self) -> MutexGuard<'_, Log> {
        lock(&self.log)
    }

    pub(super) fn now(&self) -> Duration {
        self.log().start.elapsed()
    }

    /// Notices an exit, or starts the client again. No run starts between calls, so a command cannot be in the middle
    /// of an operation right after its success.
    pub(super) fn poll(&mut self) -> Result<()> {
        let Some(run) = &mut self.run else {
            if Instant::now() >= self.next_start {
                self.run = Some(self.spawn()?);
            }
            return Ok(());
        };
        if let Some(code) = run.job.has_ended()?.then_some(run.job.exit).flatten() {
            self.end()?;
            self.log().add_exit(code);
            self.next_start = Instant::now() + RERUN_PAUSE;
        }
        Ok(())
    }

    /// Ends the client's process group, and reads the rest of its output.
    pub(super) fn end(&mut self) -> Result<()> {
        let Some(Run { mut job, reader, stop_reading }) = self.run.take() else { return Ok(()) };
        let ended = job.end();
        stop_reading.store(true, Ordering::Relaxed);
        reader.join().ok().context("a thread panicked")?;
        ended
    }

    fn spawn(&self) -> Result<Run> {
        let Runner { context, guard, .. } = self.runner;
        // Most programs buffer their stdout unless it is a terminal.
        let (stdout, terminal) = pty::open().map_err(|error| {
            Missing(format!("cannot open a pseudo-terminal for the client: {error}; check that /dev/pts is mounted"))
        })?;
        let (stderr, pipe) = std::io::pipe()?;
        if let Some(user) = context.privilege.user() {
            // Otherwise the client could not open /dev/stdout and /dev/stderr.
            fchown(&terminal, Some(user.uid.as_raw()), None)?;
            fchown(&pipe, Some(user.uid.as_raw()), None)?;
        }
        let mut script = context.script(&format!("exec {}", self.drill.command), None)?;
        // A pager would wait for a key.
        script.env.insert("PAGER".into(), "cat".into());
        self.log().output = RunOutput::default();
        let job = Job::start_step(script, guard, |shell| {
            context.privilege.apply(shell.stdout(terminal).stderr(pipe));
            let child = match &self.namespace {
                Some(ns) => ns.run_with_etc(|| shell.spawn())?,
                None => shell.spawn(),
            }?;
            // The shell is still waiting for its command.
            self.drill.request.scope.iter().try_for_each(|scope| context.executor.add_to_scope(scope, child.id()))?;
            Ok(child)
        })?;
        let (log, stop_reading) = (Arc::clone(&self.log), Arc::new(AtomicBool::new(false)));
        let (stderr, stop) = (OwnedFd::from(stderr).into(), Arc::clone(&stop_reading));
        let on_line = move |stream, line: &str, is_complete| lock(&log).add_line(stream, line, is_complete);
        Ok(Run { job, reader: start(move || output::read(stdout, stderr, &stop, on_line))?, stop_reading })
    }
}

impl Log {
    fn add_line(&mut self, stream: Stream, line: &str, is_complete: bool) {
        let is_judged = is_complete && self.judge != Some(Judge::ExitCode);
        match self.patterns.classify(stream, line) {
            Class::Success if is_judged => {
                self.trace.add(self.start.elapsed(), Observed::Success);
                line.clone_into(self.last_success.get_or_insert_default());
            }
            Class::Error if is_judged => self.trace.add(self.start.elapsed(), Observed::Error(message(line))),
            _ => {}
        }
        if is_judged && self.missed_error.is_none() && self.patterns.may_miss_error(stream, line) {
            self.missed_error = Some(message(line));
        }
        self.write(if stream == Stream::Stdout { "stdout" } else { "stderr" }, line);
        let matches = |pattern: &Option<Pattern>| pattern.as_ref().is_some_and(|pattern| pattern.is_match(line));
        self.output.has_ok_match |= matches(&self.patterns.ok);
        if matches(&self.patterns.error) {
            self.output.error_match.get_or_insert_with(|| message(line));
        }
        // A failing command explains itself on stderr, and the two streams are not read in order.
        let keeps_stderr =
            self.judge == Some(Judge::ExitCode) && matches!(self.output.last_line, Some((Stream::Stderr, _)));
        if stream == Stream::Stderr || !keeps_stderr {
            self.output.last_line = Some((stream, line.to_owned()));
        }
    }

    fn add_exit(&mut self, code: u8) {
        self.write("exit", &format!("code {code}"));
        if self.judge.is_none() {
            (self.judge, self.trace) = (Some(Judge::ExitCode), Trace::default());
        }
        let lacks_ok = code == 0 && self.patterns.ok.is_some() && !self.output.has_ok_match;
        let line = self.output.error_match.clone().or_else(|| self.last_line());
        let line = line.map(|line| format!(": {line}")).unwrap_or_default();
        let is_command = self.judge == Some(Judge::ExitCode);
        let details = if is_command && lacks_ok { format!(" without a match for --ok{line}") } else { line };
        let exited = format!("exited with code {code}{details}");
        let observed = match (is_command, code) {
            (true, 0) if !lacks_ok && self.output.error_match.is_none() => Observed::Success,
            (true, _) => Observed::Error(format!("exit {code}{details}")),
            _ => Observed::Exit(exited.clone()),
        };
        if observed != Observed::Success {
            self.last_exit = Some(exited);
        }
        self.trace.add(self.start.elapsed(), observed);
    }

    pub(super) fn last_line(&self) -> Option<String> {
        self.output.last_line.as_ref().map(|(_, line)| message(line))
    }

    pub(super) fn last_success(&self) -> Option<String> {
        self.last_success.as_deref().map(message)
    }

    /// Adds a line to the transcript. The verdict does not depend on it, so errors are ignored.
    pub(super) fn write(&mut self, source: &str, text: &str) {
        if self.transcript_bytes <= MAX_TRANSCRIPT_BYTES {
            let line = format!("{:8.3} {source}: {text}\n", self.start.elapsed().as_secs_f64());
            self.transcript_bytes += line.len();
            let end = if self.transcript_bytes > MAX_TRANSCRIPT_BYTES { "[further output omitted]\n" } else { "" };
            let _ = self.transcript.write_all((line + end).as_bytes());
        }
    }
}

/// Masks before it truncates, because a truncated credential may not be recognized.
fn message(line: &str) -> String {
    plain(&mask(line.trim())).replace('\t', " ").chars().take(MAX_MESSAGE_CHARS).collect()
}
