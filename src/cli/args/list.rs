//! Arguments that take comma-separated lists.

use std::ffi::OsStr;

use clap::builder::{PossibleValue, StringValueParser, TypedValueParser};
use clap::error::ErrorKind;
use clap::{Arg, ArgMatches, Command, Error};

use crate::fault::EMPTY_ENTRY;

/// The entries of one argument.
#[derive(Debug, Clone)]
pub(crate) struct List<T>(Box<[T]>);

/// The entries of all arguments.
pub(crate) fn entries<T: Clone>(lists: &[List<T>]) -> Vec<T> {
    lists.iter().flat_map(|list| &list.0).cloned().collect()
}

/// Replaces clap's `value_delimiter`, which would split URLs. Unlike clap's errors, those of this parser do not quote
/// the argument, because it may contain a password.
#[derive(Clone)]
pub(super) struct ListParser<T>(pub(super) fn(&str) -> Result<Vec<T>, String>);

impl<T: Clone + Send + Sync + 'static> TypedValueParser for ListParser<T> {
    type Value = List<T>;

    fn parse_ref(&self, command: &Command, arg: Option<&Arg>, value: &OsStr) -> Result<List<T>, Error> {
        let text = StringValueParser::new().parse_ref(command, arg, value)?;
        // The shell splits an unquoted `a, b` after the comma.
        let entries = self.0(text.trim_end().strip_suffix(',').unwrap_or(&text));
        entries.map(|entries| List(entries.into())).map_err(|reason| {
            let name = arg.map_or_default(ToString::to_string);
            Error::raw(ErrorKind::ValueValidation, format!("invalid value for '{name}': {reason}"))
        })
    }
}

/// Parses an entry of a list that clap splits, for names that cannot contain a comma.
pub(super) fn name(entry: &str) -> Result<String, &'static str> {
    Some(entry.trim()).filter(|name| !name.is_empty()).map(str::to_owned).ok_or(EMPTY_ENTRY)
}

/// Lets a parser accept the spaces around an entry of a list that clap splits.
#[derive(Clone)]
pub(super) struct Trimmed<P>(pub(super) P);

impl<P: TypedValueParser> TypedValueParser for Trimmed<P> {
    type Value = P::Value;

    fn parse_ref(&self, command: &Command, arg: Option<&Arg>, value: &OsStr) -> Result<P::Value, Error> {
        let text = StringValueParser::new().parse_ref(command, arg, value)?;
        self.0.parse_ref(command, arg, text.trim().as_ref())
    }

    fn possible_values(&self) -> Option<Box<dyn Iterator<Item = PossibleValue> + '_>> {
        self.0.possible_values()
    }
}

/// Rejects a list that ends in a comma, so that `$A,$B` with an unset variable does not silently lose an entry.
pub(crate) fn reject_trailing_comma(matches: &ArgMatches) -> Result<(), Error> {
    let Some((_, matches)) = matches.subcommand() else { return Ok(()) };
    for id in ["peers", "names", "endpoints", "with", "except", "connects_to", "only"] {
        let last = matches.try_get_raw(id).ok().flatten().and_then(|mut values| values.next_back());
        if last.is_some_and(|last| last.to_string_lossy().trim_end().ends_with(',')) {
            return Err(Error::raw(
                ErrorKind::ValueValidation,
                "a list ends with a comma; check for an unset variable",
            ));
        }
    }
    Ok(())
}
