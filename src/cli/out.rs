//! Output helpers. Stdout carries only results, and a broken pipe is not an error.
//!
//! Names of namespaces, devices, containers and rules are untrusted, so all text is sanitized. Only [`redraw`] emits
//! terminal control sequences.

use std::io::{self, ErrorKind, IsTerminal, Write};
use std::process::ExitCode;
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Context, Error, Result};
use serde::Serialize;
use serde_json::Value;

use crate::error::all_of;
use crate::ops::SessionReport;
use crate::record::{self, plain};

/// The version of the JSON documents. It increases when a field is removed or changes its meaning.
pub(super) const FORMAT: u32 = 1;

/// Prints to stdout. Ignores a broken pipe (`| head`), but fails on other errors such as a full disk.
pub(super) fn print(text: &str) -> Result<()> {
    print_while_read(text).map(drop)
}

/// Like [`print`], but uses stderr if `command` is set, because stdout then belongs to COMMAND.
pub(super) fn print_beside(command: bool, text: &str) -> Result<()> {
    if !command {
        return print(text);
    }
    written(io::stderr().lock().write_all(plain(text).as_bytes())).map(drop)
}

/// Like [`print`], but returns false if the reader has closed the pipe.
pub(super) fn print_while_read(text: &str) -> Result<bool> {
    let mut out = io::stdout().lock();
    written(out.write_all(plain(text).as_bytes()).and_then(|()| out.flush()))
}

/// Prints the outcome of `query` and reports its errors. With `repeat`, does so every second until stdout is closed.
pub(super) fn watch(
    repeat: bool,
    json: bool,
    mut query: impl FnMut() -> Result<(Option<Outcome>, Vec<Error>)>,
) -> Result<ExitCode> {
    loop {
        let (outcome, failed) = query()?;
        let is_open = match outcome {
            Some(outcome) if json => print_while_read(&self::json(&outcome.document))?,
            Some(outcome) if repeat => redraw(&outcome.text)?,
            Some(outcome) => print_while_read(&outcome.text)?,
            None => true,
        };
        if !is_open || !repeat {
            return all_of(failed).map(|()| ExitCode::SUCCESS);
        }
        for failed in failed {
            error(&format!("{failed:#}"));
        }
        sleep(Duration::from_secs(1));
    }
}

/// Prints `text`, replacing the screen contents if stdout is a terminal.
fn redraw(text: &str) -> Result<bool> {
    if io::stdout().is_terminal() {
        // Clear the screen and move the cursor to the top left.
        written(io::stdout().write_all(b"\x1b[2J\x1b[H"))?;
    }
    print_while_read(text)
}

/// Maps a successful write to true and a broken pipe to false.
pub(super) fn written(result: io::Result<()>) -> Result<bool> {
    match result {
        Err(error) if error.kind() == ErrorKind::BrokenPipe => Ok(false),
        other => other.map(|()| true).context("cannot write the result"),
    }
}

/// Prints a note to stderr.
pub(super) fn note(text: &str) {
    error(&format!("note: {text}"));
}

pub(super) fn notes(texts: &[String]) {
    for text in texts {
        note(text);
    }
}

/// Prints one line to stderr. If that fails, only the exit code reports the error.
pub(super) fn error(text: &str) {
    let _ = writeln!(io::stderr().lock(), "playdead: {}", record::line(text));
}

/// Prints one JSON document.
pub(super) fn print_json(document: &serde_json::Value) -> Result<()> {
    print(&json(document))
}

/// Formats a JSON document as one line of output.
pub(super) fn json(document: &serde_json::Value) -> String {
    record::json(&document.to_string()) + "\n"
}

/// The rendered result of a subcommand.
pub(super) type Outcome = SessionReport<Value>;

impl Outcome {
    /// Creates a successful outcome without notes.
    pub(super) fn new(text: String, document: Value) -> Self {
        Self { text, document, notes: Vec::new(), code: 0 }
    }

    pub(super) fn print(&self, json: bool) -> Result<ExitCode> {
        if json {
            print_json(&self.document)?;
        } else {
            print(&self.text)?;
        }
        notes(&self.notes);
        Ok(self.code.into())
    }
}

/// A report with the `format` field added.
pub(super) fn document(report: &impl Serialize) -> Value {
    let mut document = serde_json::json!(report);
    document["format"] = FORMAT.into();
    document
}

/// Prints the result of an operation that may have failed in some namespaces, and then fails with those errors. An
/// empty result is not printed beside errors, since it would look like success.
pub(super) fn print_partial(outcome: &Outcome, has_content: bool, errors: Vec<Error>, json: bool) -> Result<ExitCode> {
    if has_content || errors.is_empty() {
        outcome.print(json)?;
    }
    all_of(errors).map(|()| outcome.code.into())
}
