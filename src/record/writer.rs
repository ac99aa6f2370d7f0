//! Writes a record during a run. Credentials are masked as events and files enter it, so the views never see them.

use std::fs::File;
use std::io::{Read, Seek, SeekFrom, Write};
use std::path::Path;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, Weak};
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Error, Result, anyhow};
use nix::unistd::User;

use super::event::{Event, RunResult, Stamped};
use super::excerpts::Excerpts;
use super::folder::Folder;
use super::plain::{json, plain};
use super::story::{DrillReport, Story};
use super::timed_output::{OutputSample, timed_lines};
use super::{junit, summary, timeline};
use crate::linux::process::output::check_free_space;
use crate::linux::thread::{lock, start};
use crate::mask::Masked;

/// Minimum interval between updates of the views in the background.
const BETWEEN_VIEWS: Duration = Duration::from_secs(1);

/// How much of a file is searched for a NUL byte, as in Git.
const TEXT_SAMPLE_BYTES: usize = 8000;

/// Renders a drill's report from its events so far, and from its outcome once it has one.
type DrillReporter = Box<dyn Fn(&[Stamped], Option<RunResult>) -> DrillReport + Send + Sync>;

/// A record: in memory, and in a directory if there is one.
#[derive(Clone)]
pub(crate) struct Record {
    shared: Arc<Shared>,
    /// Overrides the current step.
    step: Option<String>,
}

struct Shared {
    folder: Option<Folder>,
    inner: Mutex<Inner>,
    /// The number of events that the views show. It is locked while they are written.
    shown_events: Mutex<usize>,
    /// Asks the background thread to show this many events.
    view_requests: Sender<usize>,
    drill_reporter: OnceLock<DrillReporter>,
}

struct Inner {
    zero: Option<Instant>,
    /// The step that new events belong to.
    step: Option<String>,
    lines: Option<File>,
    events: Vec<Stamped>,
    excerpts: Excerpts,
    /// The write errors, without duplicates.
    failed: Vec<String>,
    listener: Box<dyn FnMut(&Stamped) + Send>,
}

impl Record {
    /// Starts a record. The directory is created if needed, and must be empty. `listener` is called for every event.
    ///
    /// # Errors
    /// When the directory cannot be made, is another user's or is not empty.
    pub(crate) fn open(
        directory: Option<&Path>,
        owner: Option<User>,
        listener: impl FnMut(&Stamped) + Send + 'static,
    ) -> Result<Self> {
        let folder = directory.map(|directory| Folder::begin(directory, owner)).transpose()?;
        let lines = folder.as_ref().map(|folder| folder.create("events.jsonl")).transpose()?;
        let inner = Inner {
            zero: None,
            step: None,
            lines,
            events: Vec::new(),
            excerpts: Excerpts::default(),
            failed: Vec::new(),
            listener: Box::new(listener),
        };
        let (view_requests, requests) = channel();
        let shared = Arc::new(Shared {
            folder,
            inner: Mutex::new(inner),
            shown_events: Mutex::default(),
            view_requests,
            drill_reporter: OnceLock::new(),
        });

        if directory.is_some() {
            let shared = Arc::downgrade(&shared);
            start(move || update_views_in_background(&shared, &requests))?;
        }
        Ok(Self { shared, step: None })
    }

    /// Empties the directory for another record. Call this after [`finish`](Self::finish).
    pub(crate) fn discard(&self) -> Result<()> {
        self.shared.folder.as_ref().map_or(Ok(()), Folder::clear)
    }

    /// Makes this the record of a drill, whose views show the same report as the terminal.
    pub(crate) fn set_drill_reporter(&self, reporter: DrillReporter) {
        self.shared.drill_reporter.get_or_init(|| reporter);
    }

    /// A handle whose events all belong to this step, so that steps can run at the same time.
    pub(crate) fn for_step(&self, id: &str) -> Self {
        Self { shared: Arc::clone(&self.shared), step: Some(id.to_owned()) }
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        lock(&self.shared.inner)
    }

    /// Sets time zero to now. Earlier events also have time zero.
    pub(crate) fn zero(&self) {
        self.lock().zero = Some(Instant::now());
    }

    /// Converts an instant to milliseconds since time zero.
    pub(crate) fn ms(&self, then: Instant) -> f64 {
        ms_since(self.lock().zero, then)
    }

    /// Assigns the events [added](Self::add) from now on to this step, or with `None` to the whole scenario. The views
    /// get the earlier events in the background, because steps can be many and must start on time.
    pub(crate) fn set_step(&self, id: Option<&str>) {
        let mut inner = self.lock();
        inner.step = id.map(str::to_owned);
        // Without a directory, there is no receiver.
        let _ = self.shared.view_requests.send(inner.events.len());
    }

    /// Adds an event. It has been written, but not synced, when this returns.
    pub(crate) fn add(&self, event: Event) {
        let mut inner = self.lock();
        let step = self.step.clone().or_else(|| inner.step.clone());
        inner.add(step, event);
    }

    pub(crate) fn note(&self, text: String) {
        self.add(Event::Note { text });
    }

    /// Like [`add`](Self::add), for an event of a step other than the current one.
    pub(crate) fn add_to(&self, step: Option<&str>, event: Event) {
        self.lock().add(step.map(str::to_owned), event);
    }

    /// Writes a file of the record and returns its name. Without a directory, nothing is written.
    pub(crate) fn file(&self, name: String, content: &[u8]) -> String {
        self.put(&name, &mut Masked::new(content));
        name
    }

    /// Saves the output of a step's command so far. Returns the name of the file.
    pub(crate) fn output(&self, step: &str, printed: &File) -> String {
        let name = output_name(step);
        if let Some(saved) = self.copy(&name, printed, 0) {
            self.add_excerpt(step, &name, &saved);
            if let Err(error) = check_free_space() {
                self.lock().keep(&Error::from(error).context("cannot capture the output of commands in $TMPDIR"));
            }
        }
        name
    }

    /// Like [`output`](Self::output), for output that is in memory.
    pub(crate) fn output_text(&self, step: &str, printed: &str) -> String {
        let name = output_name(step);
        if let Some(saved) = self.put(&name, &mut Masked::new(printed.as_bytes())) {
            self.add_excerpt(step, &name, &saved);
        }
        name
    }

    fn add_excerpt(&self, step: &str, name: &str, saved: &File) {
        let mut inner = self.lock();
        if let Err(error) = inner.excerpts.add(step, name, saved) {
            inner.keep(&Error::from(error).context(format!("cannot read {name}")));
        }
    }

    /// Saves the output of a step's command again, with the time of each line.
    pub(crate) fn timed_output(&self, step: &str, printed: &File, samples: &[OutputSample]) {
        if !self.is_saved() {
            return;
        }
        let name = format!("output/{step}.timed.txt");
        let zero = self.lock().zero;
        match timed_lines(printed, samples, |at| ms_since(zero, at)) {
            Ok(lines) if lines.is_empty() => {}
            Ok(lines) => drop(self.put(&name, &mut &lines[..])),
            Err(error) => self.lock().keep(&Error::from(error).context(format!("cannot copy data to {name}"))),
        }
    }

    /// Copies the first `length` bytes of a file into the record. A binary file is not masked, which would corrupt it.
    pub(crate) fn copy_work_file(&self, name: &str, from: &File, length: u64) -> Result<()> {
        let Some(mut copy) = self.create(name)? else { return Ok(()) };
        let mut content = Vec::new();
        from.take(length).read_to_end(&mut content)?;

        if is_text(&content) {
            std::io::copy(&mut Masked::new(content.as_slice()), &mut copy)?;
        } else {
            copy.write_all(&content)?;
        }
        Ok(())
    }

    /// Whether the record has a directory.
    pub(crate) fn is_saved(&self) -> bool {
        self.shared.folder.is_some()
    }

    /// Copies the current content of a file into the record, starting at the offset `first`. Returns the copy, if any.
    pub(crate) fn copy(&self, name: &str, mut from: &File, first: u64) -> Option<File> {
        match from.seek(SeekFrom::Start(first)).and_then(|_| from.metadata()) {
            Ok(now) => self.put(name, &mut Masked::new(from.take(now.len().saturating_sub(first)))),
            Err(error) => {
                self.lock().keep(&Error::from(error).context(format!("cannot copy data to {name}")));
                None
            }
        }
    }

    /// A new file of the record, open for writing; none without a directory.
    ///
    /// # Errors
    /// Fails if the file exists or cannot be created.
    pub(crate) fn create(&self, name: &str) -> Result<Option<File>> {
        self.shared.folder.as_ref().map(|folder| folder.create(name)).transpose()
    }

    fn put(&self, name: &str, content: &mut (dyn Read + Send)) -> Option<File> {
        self.shared.folder.as_ref()?.put(name, content).inspect_err(|error| self.lock().keep(error)).ok()
    }

    /// The events so far.
    pub(crate) fn events(&self) -> Vec<Stamped> {
        self.lock().events.clone()
    }

    /// Writes the final views.
    ///
    /// # Errors
    /// Reports every write that has failed during the run.
    pub(crate) fn finish(&self) -> Result<()> {
        self.update_views();
        let failed = self.lock().failed.join("; ");
        if failed.is_empty() { Ok(()) } else { Err(anyhow!("the record is incomplete: {failed}")) }
    }

    /// Writes the views before it returns, so that they have all events so far even if the process is killed.
    pub(crate) fn update_views(&self) {
        let count = self.lock().events.len();
        self.write_views(count);
    }

    /// Shows the first `count` events, unless the views already have them.
    fn write_views(&self, count: usize) {
        let mut shown = lock(&self.shared.shown_events);
        if !self.is_saved() || count <= *shown {
            return;
        }
        *shown = count;

        let events = self.lock().events[..count].to_vec();
        let outputs = self.lock().excerpts.by_step.clone();
        let mut story = Story::new(&events);
        if let Some(reporter) = self.shared.drill_reporter.get() {
            story.set_drill(reporter(&events, story.outcome));
        }
        match junit::junit(&story, &outputs) {
            Ok(text) => drop(self.put("junit.xml", &mut plain(&text).as_bytes())),
            Err(error) => self.lock().keep(&error),
        }
        self.put("summary.md", &mut plain(&summary::summary(&story)).as_bytes());
        self.put("timeline.svg", &mut plain(&timeline::svg(&story)).as_bytes());
    }
}

/// Serves the requests of [`Record::set_step`], until the record is dropped.
fn update_views_in_background(shared: &Weak<Shared>, requests: &Receiver<usize>) {
    let mut pause = BETWEEN_VIEWS;
    loop {
        sleep(pause);
        let Ok(first) = requests.recv() else { return };
        let Some(shared) = shared.upgrade() else { return };

        let begun = Instant::now();
        Record { shared, step: None }.write_views(requests.try_iter().last().unwrap_or(first));
        // Large records take long to render, so limit the share of time that this uses.
        pause = BETWEEN_VIEWS.max(begun.elapsed() * 20);
    }
}

impl Inner {
    fn add(&mut self, step: Option<String>, mut event: Event) {
        event.mask_credentials();
        // Both clocks are read under the lock, so that the lines are in chronological order.
        let ms = ms_since(self.zero, Instant::now());
        let wall = format!("{:.6}", jiff::Timestamp::now());
        let stamped = Stamped { ms, wall, step, event };
        if let Err(error) = self.append(&stamped) {
            self.keep(&error);
        }
        (self.listener)(&stamped);
        self.events.push(stamped);
    }

    fn keep(&mut self, error: &Error) {
        let said = format!("{error:#}");
        if !self.failed.contains(&said) {
            self.failed.push(said);
        }
    }

    /// Writes each line with one call, so that a reader never sees a partial line, even after a crash.
    fn append(&mut self, event: &Stamped) -> Result<()> {
        let Some(lines) = &mut self.lines else { return Ok(()) };
        let line = json(&serde_json::to_string(event)?) + "\n";
        let before = lines.metadata()?.len();
        let written = lines.write_all(line.as_bytes());
        if written.is_err() {
            // On a full disk, part of the line may have been written.
            let _ = lines.set_len(before);
        }
        written.context("cannot write events.jsonl")
    }
}

/// Ends the verdict line of a run. `written` is the result of [`Record::finish`].
pub(crate) fn describe_location(directory: Option<&Path>, written: &Result<()>) -> String {
    let Some(directory) = directory else { return String::new() };
    let state = if written.is_ok() { "record saved" } else { "incomplete record" };
    format!("; {state} in {}", directory.display())
}

fn output_name(step: &str) -> String {
    format!("output/{step}.txt")
}

/// A log that was truncated while its writer had it open begins with NUL bytes.
fn is_text(content: &[u8]) -> bool {
    !content.iter().skip_while(|byte| **byte == 0).take(TEXT_SAMPLE_BYTES).any(|byte| *byte == 0)
}

/// Rounded to whole microseconds.
fn ms_since(zero: Option<Instant>, then: Instant) -> f64 {
    let since = zero.map_or(Duration::ZERO, |zero| then.saturating_duration_since(zero));
    (since.as_secs_f64() * 1e6).round() / 1e3
}
