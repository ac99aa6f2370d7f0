//! Standard output: the result only, and a reader that has gone away is no error.
//!
//! Names of namespaces, devices, containers and rules are anybody's to choose: what would make a terminal do something is
//! printed by nobody but [`afresh`].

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

/// Prints all of `text`. That nobody reads it any more (`| head`) is the reader's choice; a full disk is an error.
pub(super) fn print(text: &str) -> Result<()> {
    print_while_read(text).map(drop)
}

/// The same where a COMMAND runs meanwhile, whose standard output is its own: to standard error then.
pub(super) fn print_beside(command: bool, text: &str) -> Result<()> {
    if !command {
        return print(text);
    }
    written(io::stderr().lock().write_all(plain(text).as_bytes())).map(drop)
}

/// The same as [`print`], and tells whether somebody still reads.
pub(super) fn print_while_read(text: &str) -> Result<bool> {
    let mut out = io::stdout().lock();
    written(out.write_all(plain(text).as_bytes()).and_then(|()| out.flush()))
}

/// Prints what `look` sees, and why it could not see all: once, or with `again` every second while somebody reads it.
pub(super) fn watch(
    again: bool,
    json: bool,
    look: impl Fn() -> Result<(Option<Outcome>, Vec<Error>)>,
) -> Result<ExitCode> {
    loop {
        let (seen, failed) = look()?;
        let is_read = match seen {
            Some(seen) if json => print_while_read(&self::json(&seen.document))?,
            Some(seen) if again => afresh(&seen.text)?,
            Some(seen) => print_while_read(&seen.text)?,
            None => true,
        };
        if !is_read || !again {
            return all_of(failed).map(|()| ExitCode::SUCCESS);
        }
        for failed in failed {
            error(&format!("{failed:#}"));
        }
        sleep(Duration::from_secs(1));
    }
}

/// In place of what a terminal shows by now.
fn afresh(text: &str) -> Result<bool> {
    if io::stdout().is_terminal() {
        // Clear the screen, and to the top of it.
        written(io::stdout().write_all(b"\x1b[2J\x1b[H"))?;
    }
    print_while_read(text)
}

/// Whether somebody still reads what was written there.
pub(super) fn written(result: io::Result<()>) -> Result<bool> {
    match result {
        Err(error) if error.kind() == ErrorKind::BrokenPipe => Ok(false),
        other => other.map(|()| true).context("cannot write the result"),
    }
}

/// Tells the user something beside the result.
pub(super) fn note(text: &str) {
    error(&format!("note: {text}"));
}

pub(super) fn notes(texts: &[String]) {
    for text in texts {
        note(text);
    }
}

/// One line on standard error. Where that cannot be written to, the exit code has to do.
pub(super) fn error(text: &str) {
    let _ = writeln!(io::stderr().lock(), "playdead: {}", record::line(text));
}

/// Prints one JSON document.
pub(super) fn print_json(document: &serde_json::Value) -> Result<()> {
    print(&json(document))
}

/// One JSON document as it is printed.
pub(super) fn json(document: &serde_json::Value) -> String {
    record::json(&document.to_string()) + "\n"
}

/// The rendered result of a subcommand.
pub(super) type Outcome = SessionReport<Value>;

impl Outcome {
    /// As expected, and nothing to add.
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
