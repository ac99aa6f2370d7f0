//! Output helpers. Stdout carries only results, and a broken pipe is not an error.
//!
//! Names of namespaces, devices, containers and rules are untrusted, so all text is sanitized. Only [`redraw`] and
//! the colours of verdicts emit terminal control sequences.

use std::io::{self, ErrorKind, IsTerminal, Write};
use std::os::fd::AsFd;
use std::thread::sleep;
use std::time::Duration;

use anstream::stream::RawStream;
use anyhow::{Context, Error, Result};
use nix::sys::termios::{OutputFlags, tcgetattr};

use super::colour;
use crate::error::{Exit, all_of};
use crate::record::{self, printable};
use crate::render::{self, Rendered};

/// Prints to stdout. Ignores a broken pipe (`| head`), but fails on other errors such as a full disk.
pub(super) fn print(text: &str) -> Result<()> {
    print_while_read(text).map(drop)
}

/// Like [`print`], but uses stderr if `command` is set, because stdout then belongs to COMMAND.
pub(super) fn print_beside(command: bool, text: &str) -> Result<()> {
    if !command {
        return print(text);
    }
    written(write(io::stderr().lock(), &printable(text))).map(drop)
}

/// Like [`print_beside`], for text with verdicts to colour. Not for JSON.
pub(super) fn print_verdicts(command: bool, text: &str) -> Result<()> {
    let result =
        if command { write_verdicts(io::stderr().lock(), text) } else { write_verdicts(io::stdout().lock(), text) };
    written(result).map(drop)
}

/// Like [`print`], but returns false if the reader has closed the pipe.
pub(super) fn print_while_read(text: &str) -> Result<bool> {
    written(write(io::stdout().lock(), &printable(text)))
}

fn write_verdicts(stream: impl RawStream + AsFd, text: &str) -> io::Result<()> {
    let mut text = printable(text);
    if colour::is_wanted(&stream) {
        text = colour::paint(&text);
    }
    write(stream, &text)
}

/// While COMMAND runs, sudo or an editor may have the terminal in raw mode, where a newline does not return the cursor.
fn write(mut stream: impl Write + AsFd, text: &str) -> io::Result<()> {
    let is_raw = tcgetattr(&stream).is_ok_and(|terminal| !terminal.output_flags.contains(OutputFlags::OPOST));
    if is_raw {
        stream.write_all(text.replace('\n', "\r\n").as_bytes())?;
    } else {
        stream.write_all(text.as_bytes())?;
    }
    stream.flush()
}

/// Prints the result of `query` and reports its errors. With `repeat`, does so every second until stdout is closed.
pub(super) fn watch(
    repeat: bool,
    json: bool,
    mut query: impl FnMut() -> Result<(Option<Rendered>, Vec<Error>)>,
) -> Result<Exit> {
    loop {
        let (rendered, failed) = query()?;
        let exit = rendered.as_ref().map_or(Exit::Success, |rendered| rendered.code);
        let is_open = match rendered {
            Some(rendered) if json => print_while_read(&render::json(&rendered.document))?,
            Some(rendered) if repeat => redraw(&rendered.text)?,
            Some(rendered) => written(write_verdicts(io::stdout().lock(), &rendered.text))?,
            None => true,
        };
        if !is_open || !repeat {
            return all_of(failed).map(|()| exit);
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
    written(write_verdicts(io::stdout().lock(), text))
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

pub(super) fn notes(notes: &[impl std::fmt::Display]) {
    for text in notes {
        note(&text.to_string());
    }
}

pub(super) fn warnings(texts: &[String]) {
    for text in texts {
        error(&format!("warning: {text}"));
    }
}

/// Prints one line to stderr. If that fails, only the exit code reports the error.
pub(super) fn error(text: &str) {
    let _ = write_verdicts(io::stderr().lock(), &format!("playdead: {}\n", record::line(text)));
}

/// Prints one JSON document.
pub(super) fn print_json(document: &serde_json::Value) -> Result<()> {
    print(&render::json(document))
}

impl Rendered {
    pub(super) fn print(&self, json: bool) -> Result<Exit> {
        if json {
            print_json(&self.document)?;
        } else {
            print_verdicts(false, &self.text)?;
        }
        notes(&self.notes);
        Ok(self.code)
    }
}

/// Prints the result of an operation that may have failed in some namespaces, and then fails with those errors. An
/// empty result is not printed beside errors, since it would look like success.
pub(super) fn print_partial(rendered: &Rendered, has_content: bool, errors: Vec<Error>, json: bool) -> Result<Exit> {
    if has_content || errors.is_empty() {
        rendered.print(json)?;
    }
    all_of(errors).map(|()| rendered.code)
}
