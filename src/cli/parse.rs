//! Parses a command line, and turns clap's errors into one line.

use std::ffi::OsString;
use std::io::Write;
use std::process::ExitCode;

use clap::Parser;
use clap::error::{ContextKind, ContextValue, ErrorKind};

use super::args::Cli;
use super::out;

pub(super) fn parse(arguments: impl IntoIterator<Item = OsString>) -> Result<Cli, clap::Error> {
    Cli::try_parse_from(command_first(arguments.into_iter().collect()))
}

/// Options of a command may stand before it, where clap does not know them: they are moved behind it. So is the word `flap`,
/// as an option of the kind that follows it.
fn command_first(mut words: Vec<OsString>) -> Vec<OsString> {
    let mut command = 1;
    while let Some(word) = words.get(command).and_then(|word| word.to_str()) {
        let (name, has_value) = word.split_once('=').map_or((word, false), |(name, _)| (name, true));
        command += match name {
            "--json" | "-v" | "--verbose" => 1,
            "--netns" | "--pid" | "--container" | "--pod" | "--node" | "--nodes" | "--compose" | "--seed" => {
                2 - usize::from(has_value)
            }
            "flap" if words.get(command + 1).is_some_and(|next| next != "-h" && next != "--help") => {
                words[command] = "--flap".into();
                1
            }
            _ => break,
        };
    }
    if command < words.len() {
        words[1..=command].rotate_right(1);
    }
    words
}

/// Clap takes `--` with nothing behind it for no `--` at all, and a fault that was to last as long as `$CMD` would stay.
pub(super) fn has_empty_command(words: impl ExactSizeIterator<Item = OsString>) -> bool {
    let last = words.len().checked_sub(1);
    words.enumerate().find(|(_, word)| word == "--").is_some_and(|(index, _)| Some(index) == last)
}

/// Help goes to standard output as clap prints it; an error is one line, as all of ours are.
pub(super) fn wrong_usage(error: &clap::Error) -> ExitCode {
    if matches!(
        error.kind(),
        ErrorKind::DisplayHelp | ErrorKind::DisplayVersion | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand
    ) {
        let printed = error.print().and_then(|()| std::io::stdout().flush());
        return match out::written(printed) {
            Ok(_) => ExitCode::from(if error.use_stderr() { 2 } else { 0 }),
            Err(error) => {
                out::error(&format!("{error:#}"));
                ExitCode::FAILURE
            }
        };
    }
    out::error(&format!("{}{} (see playdead --help)", one_line(error), suggestion(error)));
    ExitCode::from(2)
}

/// What clap takes a mistyped word for.
fn suggestion(error: &clap::Error) -> String {
    let kinds = [ContextKind::SuggestedSubcommand, ContextKind::SuggestedArg, ContextKind::SuggestedValue];
    let meant = kinds.into_iter().find_map(|kind| match error.get(kind)? {
        ContextValue::String(meant) => Some(meant),
        // The best comes last.
        ContextValue::Strings(all) => all.last(),
        _ => None,
    });
    meant.map_or_else(String::new, |meant| format!(": did you mean {meant}?"))
}

/// What clap has to say, without what it says about the usage.
pub(super) fn one_line(error: &clap::Error) -> String {
    let text = error.to_string();
    let lines = text.lines().map(str::trim).filter(|line| !line.is_empty());
    let said: Vec<_> =
        lines.take_while(|line| !["Usage:", "For more", "tip:"].iter().any(|end| line.starts_with(end))).collect();
    said.join(" ").trim_start_matches("error: ").to_owned()
}
