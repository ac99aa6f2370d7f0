//! Keeps the lines of a process that may explain a failure: the first one after the injection, and the last ones. The
//! line that explains a crash can be followed by a long stack trace.

use std::collections::VecDeque;
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use regex::Regex;

const MAX_LINES: usize = 3;
/// A process that prints or runs for longer after such a line has not died of it.
const CRASH_DURATION: Duration = Duration::from_secs(2);

/// How Go, Rust, Java, Python and JavaScript report a crash.
static CRASH: LazyLock<Regex> = LazyLock::new(|| {
    let pattern = r"^(panic: |fatal error: |thread '.* panicked at|Exception in thread |[A-Za-z0-9_.]*(Error|Exception)(:|$| \[))";
    Regex::new(pattern).expect("the pattern is valid")
});

#[derive(Default)]
pub(crate) struct Messages {
    /// The first line since the injection.
    pub(super) first: Option<String>,
    pub(super) is_after_injection: bool,
    recent: VecDeque<String>,
    /// The recent lines as they were at the latest line that looks like a crash.
    at_crash: Option<(Instant, VecDeque<String>)>,
}

impl Messages {
    pub(super) fn add(&mut self, line: &str) {
        if self.is_after_injection && self.first.is_none() {
            self.first = Some(line.to_owned());
        }

        // Rust prints the message of a panic on the next line.
        let first_part = self.recent.back().filter(|last| last.ends_with(':') && last.starts_with("thread '"));
        let line = first_part.map_or_else(|| line.to_owned(), |first| format!("{first} {line}"));
        let is_crash = CRASH.is_match(&line);

        self.recent.retain(|earlier| *earlier != line);
        self.recent.push_back(line);
        if self.recent.len() > MAX_LINES {
            self.recent.pop_front();
        }
        if is_crash {
            self.at_crash = Some((Instant::now(), self.recent.clone()));
        }
    }

    /// If the process that has just exited has crashed, drops its later lines and returns the cause.
    pub(super) fn end_at_crash(&mut self) -> Option<String> {
        let (_, lines) = self.at_crash.take().filter(|(at, _)| at.elapsed() < CRASH_DURATION)?;
        self.recent = lines;
        self.recent.back().cloned()
    }

    pub(super) fn lines(&self) -> impl Iterator<Item = &str> {
        self.recent.iter().map(String::as_str)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_message_of_a_crash_is_its_cause() {
        for (output, last) in [
            ("up\npanic: deadlock\ngoroutine 1 [running]:\nmain.main()\n\tmain.go:7\nexit status 2", "panic: deadlock"),
            ("fatal error: concurrent map writes\ngoroutine 1", "fatal error: concurrent map writes"),
            ("Traceback (most recent call last):\n  File \"a\"\nKeyError: 'TTL'", "KeyError: 'TTL'"),
            (
                "Exception in thread \"main\" a.B: lost\n\tat a.C.run(C.java:1)",
                "Exception in thread \"main\" a.B: lost",
            ),
            ("Error: 14 UNAVAILABLE\n    at call (a.js:1)\nNode.js v20", "Error: 14 UNAVAILABLE"),
            ("thread 'main' panicked at a.rs:1:1:\nlost\nnote: run with", "thread 'main' panicked at a.rs:1:1: lost"),
            ("retrying after Error: refused\nlost etcd", "lost etcd"),
        ] {
            let mut messages = Messages::default();
            for line in output.lines() {
                messages.add(line);
            }
            messages.end_at_crash();
            assert_eq!(messages.lines().last().unwrap(), last);
        }
    }
}
