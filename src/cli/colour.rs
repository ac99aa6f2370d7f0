//! Colours the verdicts in a report.
//!
//! Reports are built as plain text, because sessions and records share them and because [`plain`](crate::record::plain)
//! must remove every control sequence from user text. Colour is therefore added last, to the verdicts that fill a table
//! cell or follow a colon.

use std::fmt::Write;

use anstream::stream::RawStream;
use anstream::{AutoStream, ColorChoice};
use clap::builder::styling::AnsiColor::{self, Green, Red, Yellow};

const VERDICTS: [(&str, AnsiColor); 15] = [
    ("ok", Green),
    ("yes", Green),
    ("passed", Green),
    ("tested", Green),
    ("as expected", Green),
    ("no", Red),
    ("missing", Red),
    ("failed", Red),
    ("FAILED", Red),
    ("NOT as expected", Red),
    ("an expectation was not met", Red),
    ("unknown", Yellow),
    ("limited", Yellow),
    ("warning", Yellow),
    ("UNTESTED", Yellow),
];

/// What separates a verdict from the text before it.
const BEFORE_VERDICT: [&str; 3] = ["\n", "  ", ": "];
/// What separates a verdict from the text after it. In upper case, a space is enough.
const AFTER_VERDICT: [&str; 6] = ["\n", "  ", ":", ",", ";", " ["];

/// Whether the stream is a terminal that shows colours, and `NO_COLOR` is not set.
pub(super) fn is_wanted(stream: &impl RawStream) -> bool {
    AutoStream::choice(stream) != ColorChoice::Never
}

pub(super) fn paint(text: &str) -> String {
    let mut painted = String::new();
    let mut copied = 0;
    for (start, _) in text.char_indices() {
        if let Some((verdict, colour)) = verdict_at(text, start) {
            let style = colour.on_default();
            let _ = write!(painted, "{}{style}{verdict}{style:#}", &text[copied..start]);
            copied = start + verdict.len();
        }
    }
    painted + &text[copied..]
}

fn verdict_at(text: &str, start: usize) -> Option<(&'static str, AnsiColor)> {
    let (before, rest) = text.split_at(start);
    if !before.is_empty() && !BEFORE_VERDICT.iter().any(|separator| before.ends_with(separator)) {
        return None;
    }

    let (verdict, colour) = VERDICTS.into_iter().find(|(verdict, _)| rest.starts_with(verdict))?;
    let after = &rest[verdict.len()..];
    let stands_alone = after.is_empty() || AFTER_VERDICT.iter().any(|separator| after.starts_with(separator));
    let starts_sentence = verdict.starts_with(char::is_uppercase) && after.starts_with(' ');
    (stands_alone || starts_sentence).then_some((verdict, colour))
}

#[cfg(test)]
mod tests {
    use super::paint;

    #[test]
    fn only_verdicts_are_coloured() {
        for (text, expected) in [
            (
                "etcd1  yes  no: reaches 0 of 2  unknown\n",
                "etcd1  <32>yes<0>  <31>no<0>: reaches 0 of 2  <33>unknown<0>\n",
            ),
            ("no fault  none  ok, failover", "no fault  none  <32>ok<0>, failover"),
            ("FAILED step 2: no quorum\né: passed [1 s]", "<31>FAILED<0> step 2: no quorum\né: <32>passed<0> [1 s]"),
            ("FAILED_TESTS: UNTESTEDNESS", "FAILED_TESTS: UNTESTEDNESS"),
            ("hush: NOT as expected\n", "hush: <31>NOT as expected<0>\n"),
            ("playdead: unknown node \"yes\"", "playdead: unknown node \"yes\""),
        ] {
            assert_eq!(paint(text), expected.replace('<', "\x1b[").replace('>', "m"));
        }
    }
}
