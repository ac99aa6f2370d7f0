//! Parses a command line, and turns clap's errors into one line.

use std::ffi::OsString;
use std::io::Write;

use clap::error::ErrorKind;
use clap::{Arg, Command, CommandFactory, FromArgMatches};

use super::groups::with_grouped_help;
use super::suggest::Mistake;
use super::{Cli, long_help, reject_trailing_comma, separator};
use crate::cli::out;
use crate::error::{Exit, invisible_character};

pub(in crate::cli) fn parse(arguments: impl IntoIterator<Item = OsString>) -> Result<Cli, clap::Error> {
    let arguments = move_subcommand_first(arguments.into_iter().collect());
    let mut matches = with_grouped_help(Cli::command()).try_get_matches_from(arguments)?;
    reject_trailing_comma(&matches)?;
    let cli = Cli::from_arg_matches_mut(&mut matches)?;
    if let Some(option) = cli.verb.fault().and_then(|fault| fault.args.option_hiding_peer()) {
        let text = format!("no PEER; put the peers before {option}, or separate the values of {option} with commas");
        return Err(clap::Error::raw(ErrorKind::MissingRequiredArgument, text));
    }
    Ok(cli)
}

/// Rewrites `flap KIND` as `KIND --flap`, and `help flap KIND` as `help KIND`. The subcommand also moves ahead of the
/// global options.
fn move_subcommand_first(mut args: Vec<OsString>) -> Vec<OsString> {
    if matches!(&args[..], [_, help, flap, _] if help == "help" && flap == "flap") {
        args.remove(2);
    }

    let is_global = |arg: &OsString| ["--json", "-v", "--verbose", "--strict"].iter().any(|global| arg == global);
    let Some(mut command) = (1..args.len()).find(|index| !is_global(&args[*index])) else { return args };
    let is_option = |arg: &OsString| arg.as_encoded_bytes().starts_with(b"-");
    if args[command] == "flap" && args.get(command + 1).is_some_and(|kind| !is_option(kind)) {
        args[command] = "--flap".into();
        command += 1;
    }
    args[1..=command].rotate_right(1);
    args
}

/// Detects `--` with no command after it. Clap ignores that, so `-- $CMD` with an empty variable would inject a
/// permanent fault.
pub(in crate::cli) fn has_empty_command(args: impl ExactSizeIterator<Item = OsString>) -> bool {
    let last = args.len().checked_sub(1);
    args.enumerate().find(|(_, arg)| arg == "--").is_some_and(|(index, _)| Some(index) == last)
}

/// Prints help and version output, and errors as one line like all other playdead errors.
pub(in crate::cli) fn wrong_usage(error: &clap::Error) -> Exit {
    let arguments: Vec<_> = std::env::args_os().collect();
    if matches!(
        error.kind(),
        ErrorKind::DisplayHelp | ErrorKind::DisplayVersion | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand
    ) {
        let printed = print_help(error, &arguments).and_then(|()| std::io::stdout().flush());
        return match out::written(printed) {
            Ok(_) if error.use_stderr() => Exit::Usage,
            Ok(_) => Exit::Success,
            Err(error) => {
                out::error(&format!("{error:#}"));
                Exit::Failure
            }
        };
    }
    let InvalidLine { message, command } = InvalidLine::new(error, &arguments);
    out::error(&format!("{message} (see {command} --help)"));
    Exit::Usage
}

fn print_help(help: &clap::Error, arguments: &[OsString]) -> std::io::Result<()> {
    if help.kind() != ErrorKind::DisplayHelp || !arguments.iter().any(|argument| argument == "--help") {
        return help.print();
    }

    // clap would stop at the option again.
    let others: Vec<_> = arguments.iter().filter(|argument| *argument != "--help").cloned().collect();
    let Recognized { subcommand, path, .. } = Recognized::new(&others);
    if path.len() == 1 {
        return help.print();
    }
    long_help::summarized(subcommand, &path[1..].join(" ")).print_help()
}

/// What to append to an error about an argument that is really a COMMAND without its `--`. Empty for other errors.
pub(in crate::cli) fn separator_advice(message: &str) -> String {
    let program = Recognized::new(&std::env::args_os().collect::<Vec<_>>()).stray_program();
    let is_cause = program.is_some_and(|program| message.split([' ', '"', ':']).any(|word| word == program));
    if is_cause { format!("; {}", separator::ADVICE) } else { String::new() }
}

/// The part of a command line that clap understands, even if the rest is invalid.
struct Recognized {
    /// The innermost subcommand.
    subcommand: Command,
    /// Such as `playdead`, `lab`, `up`.
    path: Vec<String>,
    /// The whole line, with the subcommand first.
    arguments: Vec<OsString>,
}

impl Recognized {
    fn new(arguments: &[OsString]) -> Self {
        let arguments = move_subcommand_first(arguments.to_vec());
        let mut root = Cli::command().ignore_errors(true);
        let matches = root.try_get_matches_from_mut(&arguments).unwrap_or_default();

        let levels = std::iter::successors(Some(("playdead", &matches)), |(_, matches)| matches.subcommand());
        let path: Vec<_> = levels.map(|(name, _)| name.to_owned()).collect();
        let subcommand = path[1..].iter().try_fold(&root, |parent, name| parent.find_subcommand(name));
        Self { subcommand: subcommand.unwrap_or(&root).clone(), path, arguments }
    }

    /// Whether the error names a positional argument, such as PEER, and not only an option.
    fn is_about_positional(&self, message: &str) -> bool {
        let mut names = self.subcommand.get_positionals().filter_map(Arg::get_value_names).flatten();
        names.any(|name| message.contains(name.as_str()))
    }

    fn stray_program(&self) -> Option<String> {
        separator::stray_program(&self.subcommand, self.arguments.get(self.path.len()..)?)
    }
}

/// What is wrong with a command line.
pub(in crate::cli) struct InvalidLine {
    /// The error, with a suggestion if there is one.
    pub(in crate::cli) message: String,
    /// The subcommand that was recognized, such as `playdead lab up`.
    command: String,
}

impl InvalidLine {
    pub(super) fn new(error: &clap::Error, arguments: &[OsString]) -> Self {
        Self::describe(error, arguments, false)
    }

    /// For a step of a scenario, which has fewer alternatives.
    pub(in crate::cli) fn in_step(error: &clap::Error, arguments: &[OsString]) -> Self {
        Self::describe(error, arguments, true)
    }

    fn describe(error: &clap::Error, arguments: &[OsString], is_step: bool) -> Self {
        let recognized = Recognized::new(arguments);
        let words: Vec<_> = recognized.arguments.iter().map(|word| word.to_string_lossy().into_owned()).collect();
        let mistake = Mistake { error, command: &recognized.subcommand, arguments: &words, is_step };
        let suggestion = mistake.suggestion();
        let message = one_line(error);
        let invisible = words.iter().take_while(|word| *word != "--").find_map(|word| invisible_character(word));

        let has_stray_program =
            !is_step && recognized.is_about_positional(&message) && recognized.stray_program().is_some();
        let lacks_separator =
            invisible.is_none() && (has_stray_program || mistake.may_lack_separator(suggestion.is_some()));

        let mut parts = vec![message];
        parts.extend(invisible);
        parts.extend(suggestion);
        if lacks_separator {
            parts.push(separator::ADVICE.into());
        }
        Self { message: parts.join("; "), command: recognized.path.join(" ") }
    }
}

/// Joins clap's error message into one line, without the usage text and tips.
fn one_line(error: &clap::Error) -> String {
    let text = error.to_string();
    let lines = text.lines().map(str::trim).filter(|line| !line.is_empty());
    let message: Vec<_> =
        lines.take_while(|line| !["Usage:", "For more", "tip:"].iter().any(|end| line.starts_with(end))).collect();
    message.join(" ").trim_start_matches("error: ").to_owned()
}
