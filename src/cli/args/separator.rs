//! Recognizes a COMMAND that lacks its `--`. Its words are then taken for peers or groups, so the error is about a host
//! named `make`, or about the port 5 in `sleep 5`.

use std::ffi::OsString;
use std::path::Path;

use clap::{Arg, Command};

pub(super) const ADVICE: &str = "to run a command, put `--` before it";

/// The first argument that names a program, if the subcommand takes a COMMAND and has none. `arguments` are those after
/// the subcommand.
pub(super) fn stray_program(subcommand: &Command, arguments: &[OsString]) -> Option<String> {
    if !subcommand.get_arguments().any(Arg::is_last_set) || arguments.iter().any(|argument| argument == "--") {
        return None;
    }

    let words = positional_words(subcommand, arguments);
    // A host can have the name of a program, as in `dead-host etcd`.
    let is_program = |word: &&String| is_path(word) || (words.len() > 1 && which::which(word).is_ok());
    words.iter().find(is_program).cloned()
}

/// Leaves out the options, each with its first value.
fn positional_words(subcommand: &Command, arguments: &[OsString]) -> Vec<String> {
    let mut words = Vec::new();
    let mut rest = arguments.iter().map(|argument| argument.to_string_lossy());
    while let Some(word) = rest.next() {
        if !word.starts_with('-') {
            words.push(word.into_owned());
        } else if takes_value(subcommand, &word) {
            rest.next();
        }
    }
    words
}

fn takes_value(subcommand: &Command, option: &str) -> bool {
    let name = option.trim_start_matches('-');
    let mut with_values = subcommand.get_arguments().filter(|known| known.get_action().takes_values());
    with_values.any(|known| known.get_long_and_visible_aliases().is_some_and(|names| names.contains(&name)))
}

fn is_path(word: &str) -> bool {
    word.starts_with("./") || word.starts_with("../") || (word.contains('/') && Path::new(word).is_file())
}
