//! Comma-separated lists, on the command line and in JSON.

use std::fmt::Display;
use std::str::FromStr;

use serde::de::Error;
use serde::{Deserialize, Deserializer};

pub(crate) const EMPTY_ENTRY: &str = "the value is empty or has an extra comma; check for an unset variable";
/// Maximum number of items listed in a note.
const MAX_LISTED: usize = 6;

/// Parses a list whose entries cannot contain commas. Spaces around the entries are ignored.
pub(crate) fn parse_list<T: FromStr<Err = String>>(text: &str) -> Result<Vec<T>, String> {
    // An error about one entry could quote part of a password.
    if text.contains("://") {
        return Err("expected a comma-separated list, not a URL".into());
    }
    text.split(',')
        .map(str::trim)
        .map(|entry| if entry.is_empty() { Err(EMPTY_ENTRY.into()) } else { entry.parse() })
        .collect()
}

/// Unlike `serde_with::OneOrMany`, this does not quote the input in its error. That may have a password.
#[derive(Deserialize)]
#[serde(untagged, expecting = "expected a string or a list of strings")]
pub(crate) enum Texts {
    One(String),
    Many(Vec<String>),
}

impl Texts {
    pub(crate) fn into_list(self) -> Vec<String> {
        match self {
            Self::One(text) => vec![text],
            Self::Many(texts) => texts,
        }
    }
}

/// Deserializes a string or an array of strings, each of which `parse` reads as a list.
pub(crate) fn deserialize_list<'de, D: Deserializer<'de>, T>(
    deserializer: D,
    parse: impl Fn(&str) -> Result<Vec<T>, String>,
) -> Result<Vec<T>, D::Error> {
    let texts = Texts::deserialize(deserializer)?.into_list();
    let lists = texts.iter().map(|text| parse(text)).collect::<Result<Vec<_>, _>>().map_err(D::Error::custom)?;
    Ok(lists.into_iter().flatten().collect())
}

/// Displays the items with `separator` between them.
pub(crate) fn joined(items: impl IntoIterator<Item = impl Display>, separator: &str) -> String {
    let texts: Vec<_> = items.into_iter().map(|item| item.to_string()).collect();
    texts.join(separator)
}

/// Joins ports or endpoints for a note, in the syntax of a list option.
pub(crate) fn short_list(items: impl IntoIterator<Item = impl Display>) -> String {
    list_at_most(MAX_LISTED, items, ",")
}

/// Joins the first `limit` items, and counts the rest.
pub(crate) fn list_at_most(limit: usize, items: impl IntoIterator<Item = impl Display>, separator: &str) -> String {
    let items = Vec::from_iter(items);
    match items.split_at_checked(limit) {
        Some((listed, rest @ [_, ..])) => format!("{} and {} more", joined(listed, separator), rest.len()),
        _ => joined(&items, separator),
    }
}
