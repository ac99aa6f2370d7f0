//! Keeps `--help` readable. clap has only two levels of help, and with its long one a fault has hundreds of lines.
//!
//! `-h` lists the common options, `--help` every option with its summary, and `playdead help SUBCOMMAND` all details.

use clap::builder::Resettable;
use clap::{Arg, Command};

/// Extends the subcommand's short help to its whole description and every option. `path` is its name, e.g. `lab up`.
pub(super) fn summarized(subcommand: Command, path: &str) -> Command {
    let about = subcommand.get_long_about().or(subcommand.get_about()).cloned().unwrap_or_default();
    let examples = subcommand.get_after_long_help().or(subcommand.get_after_help()).cloned().unwrap_or_default();
    let footer = format!("{examples}\n\nFor the details of each option, run `playdead help {path}`.");
    subcommand.about(about).after_help(footer).mut_args(summarized_argument)
}

fn summarized_argument(argument: Arg) -> Arg {
    let argument = argument.hide_short_help(false);
    if argument.get_id() == "help" {
        return argument.help("Print help").long_help(Resettable::Reset);
    }
    // The details of a positional argument are its syntax, which a summary cannot replace.
    match argument.get_long_help().cloned() {
        Some(syntax) if argument.is_positional() && !argument.is_last_set() => argument.help(syntax),
        _ => argument,
    }
}
