//! Classifies the lines of a client as successes and errors.

use std::str::FromStr;

use regex::Regex;

use crate::error::last_line;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stream {
    Stdout,
    Stderr,
}

#[derive(Debug, Clone)]
pub(crate) struct Pattern(Regex);

impl FromStr for Pattern {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if text.is_empty() {
            return Err("the pattern is empty; check for an empty shell variable".into());
        }
        // The other lines of the error draw the position.
        let reason = |error: regex::Error| last_line(&error.to_string()).trim_start_matches("error: ").to_owned();
        Regex::new(text).map(Self).map_err(reason)
    }
}

impl PartialEq for Pattern {
    fn eq(&self, other: &Self) -> bool {
        self.0.as_str() == other.0.as_str()
    }
}

/// Each pattern applies to both streams, and replaces the default for its own class.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Patterns {
    pub(crate) ok: Option<Pattern>,
    pub(crate) error: Option<Pattern>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Class {
    Success,
    Error,
    Ignored,
}

impl Pattern {
    pub(crate) fn is_match(&self, line: &str) -> bool {
        self.0.is_match(line)
    }
}

impl Patterns {
    pub(crate) fn classify(&self, stream: Stream, line: &str) -> Class {
        let matches = |pattern: &Option<Pattern>| pattern.as_ref().map(|pattern| pattern.is_match(line));
        match (matches(&self.ok), matches(&self.error), stream) {
            (_, Some(true), _) => Class::Error,
            (Some(true), ..) | (None, _, Stream::Stdout) => Class::Success,
            (_, None, Stream::Stderr) => Class::Error,
            _ => Class::Ignored,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Class::{Error, Ignored, Success};
    use super::*;

    #[test]
    fn a_pattern_applies_to_both_streams_and_replaces_only_its_own_default() {
        // For each line, the class on stdout and on stderr.
        let lines = ["good", "bad", "good bad", "other"];
        for (ok, error, expected) in [
            (None, None, [[Success, Error]; 4]),
            (Some("good"), None, [[Success; 2], [Ignored, Error], [Success; 2], [Ignored, Error]]),
            (None, Some("bad"), [[Success, Ignored], [Error; 2], [Error; 2], [Success, Ignored]]),
            (Some("good"), Some("bad"), [[Success; 2], [Error; 2], [Error; 2], [Ignored; 2]]),
        ] {
            let parse = |text: &str| text.parse().unwrap();
            let patterns = Patterns { ok: ok.map(parse), error: error.map(parse) };
            let classify = |line| [Stream::Stdout, Stream::Stderr].map(|stream| patterns.classify(stream, line));
            assert_eq!(lines.map(classify), expected, "{patterns:?}");
        }
    }
}
