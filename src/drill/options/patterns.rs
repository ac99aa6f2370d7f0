//! Classifies the lines of a client as successes and errors.

use std::str::FromStr;
use std::sync::LazyLock;

use regex::Regex;

use crate::error::last_line;

/// Words that suggest an error. "failed over" does not.
static ERROR_WORDS: LazyLock<Option<Regex>> = LazyLock::new(|| {
    Regex::new(r"(?i)(error|exception|fatal|refused|timed? ?out|failure)\b|\bfail(ed)?\b( *$|[^ -]| [^o]| o[^v])").ok()
});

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
        // Keep only the last line of the regex error. The other lines only mark its position.
        let reason = |error: regex::Error| last_line(&error.to_string()).trim_start_matches("error: ").to_owned();
        Regex::new(text).map(Self).map_err(reason)
    }
}

/// Each pattern applies to both streams, and replaces the default for its own class.
#[derive(Debug, Clone, Default)]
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

    /// Whether the line looks like an error, but does not count as one, and no pattern says that this is intended.
    pub(crate) fn may_miss_error(&self, stream: Stream, line: &str) -> bool {
        let is_intended = self.error.is_some() || self.ok.as_ref().is_some_and(|ok| ok.is_match(line));
        stream == Stream::Stdout && !is_intended && ERROR_WORDS.as_ref().is_some_and(|words| words.is_match(line))
    }
}

#[cfg(test)]
mod tests {
    use super::Class::{Error, Ignored, Success};
    use super::*;

    #[test]
    fn an_error_on_stdout_is_suspected_until_a_pattern_classifies_it() {
        let is_suspected = |line| Patterns::default().may_miss_error(Stream::Stdout, line);
        for line in ["error closed", "ConnectionError: x", "read timed out", "GET failed: 5", "FAIL", "failed on a"] {
            assert!(is_suspected(line), "{line}");
        }
        for line in ["ok", "failed over to b", "failover to b", "ok errors=0"] {
            assert!(!is_suspected(line), "{line}");
        }
        let with_ok = Patterns { ok: "^ok".parse().ok(), error: None };
        assert_eq!(
            ["ok after timeout", "timeout"].map(|line| with_ok.may_miss_error(Stream::Stdout, line)),
            [false, true]
        );
    }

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
