//! The lines that the record saves for a round, in bounded memory.
//!
//! A transcript that outgrows its limit keeps the lines that are nearest to its start, its end or a mark. Each source
//! measures that distance in its own output, so a flood on one stream does not displace the lines of a quiet one.

use std::collections::BTreeSet;
use std::fmt::{self, Display, Formatter};
use std::mem::take;
use std::time::Duration;

const MAX_TRANSCRIPT_BYTES: usize = 4 << 20;
/// Trimming reads all lines, so it frees enough for many new ones.
const TRIMMED_BYTES: usize = MAX_TRANSCRIPT_BYTES / 4 * 3;
/// Reserved for each line, because a notice of omitted lines may precede it.
const NOTICE_BYTES: usize = 32;
/// This many times as much is kept after a mark as before it.
const AFTER_TO_BEFORE: usize = 2;

pub(super) struct Transcript {
    lines: Vec<Line>,
    bytes: usize,
    /// Includes the omitted lines.
    line_count: usize,
    sources: Vec<String>,
    /// The sources that have exited since the last call of [`add_mark`](Self::add_mark).
    exited: BTreeSet<String>,
    /// Trimming omits the lines from this distance on, in bytes.
    reach: usize,
}

struct Line {
    number: usize,
    /// An index of [`Transcript::sources`].
    source: usize,
    is_mark: bool,
    text: Box<str>,
}

impl Line {
    fn bytes(&self) -> usize {
        self.text.len() + NOTICE_BYTES
    }
}

impl Transcript {
    pub(super) fn new() -> Self {
        Self {
            lines: Vec::new(),
            bytes: 0,
            line_count: 0,
            sources: Vec::new(),
            exited: BTreeSet::new(),
            reach: MAX_TRANSCRIPT_BYTES,
        }
    }

    pub(super) fn add(&mut self, at: Duration, source: &str, text: &str) {
        self.push(at, source, text, false);
    }

    pub(super) fn add_mark(&mut self, at: Duration, source: &str, text: &str) {
        self.exited.clear();
        self.push(at, source, text, true);
    }

    /// Only the first exit in a phase is a mark, because a command or a crash loop exits many times a second.
    pub(super) fn add_exit(&mut self, at: Duration, source: &str, text: &str) {
        let is_first = self.exited.insert(source.to_owned());
        self.push(at, source, text, is_first);
    }

    fn push(&mut self, at: Duration, source: &str, text: &str, is_mark: bool) {
        let text = format!("{:8.3} {source}: {text}\n", at.as_secs_f64()).into();
        let line = Line { number: self.line_count, source: self.index_of(source), is_mark, text };
        if self.bytes + line.bytes() > MAX_TRANSCRIPT_BYTES {
            self.trim();
        }

        self.line_count += 1;
        self.bytes += line.bytes();
        self.lines.push(line);
    }

    fn index_of(&mut self, source: &str) -> usize {
        if let Some(index) = self.sources.iter().position(|known| known == source) {
            return index;
        }
        self.sources.push(source.to_owned());
        self.sources.len() - 1
    }

    fn trim(&mut self) {
        let after = self.distances(self.lines.iter());
        let before = self.distances(self.lines.iter().rev());
        let mut lines = Vec::new();
        for ((line, after), before) in take(&mut self.lines).into_iter().zip(after).zip(before.into_iter().rev()) {
            lines.push((line, after.min(before * AFTER_TO_BEFORE)));
        }

        loop {
            lines.retain(|(_, distance)| *distance < self.reach);
            self.bytes = lines.iter().map(|(line, _)| line.bytes()).sum();
            if self.bytes <= TRIMMED_BYTES {
                break;
            }
            self.reach = self.reach * 3 / 4;
        }
        self.lines = lines.into_iter().map(|(line, _)| line).collect();
    }

    /// For each line, the bytes of its source since the previous mark, or since the first line.
    fn distances<'a>(&self, lines: impl Iterator<Item = &'a Line>) -> Vec<usize> {
        let mut by_source = vec![0; self.sources.len()];
        let mut distances = Vec::new();
        for line in lines {
            if line.is_mark {
                by_source.fill(0);
            }
            distances.push(by_source[line.source]);
            by_source[line.source] += line.bytes();
        }
        distances
    }
}

impl Display for Transcript {
    fn fmt(&self, formatter: &mut Formatter) -> fmt::Result {
        let mut next = 0;
        for line in &self.lines {
            match line.number - next {
                0 => {}
                1 => writeln!(formatter, "[1 line omitted]")?,
                omitted => writeln!(formatter, "[{omitted} lines omitted]")?,
            }
            formatter.write_str(&line.text)?;
            next = line.number + 1;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const AT: Duration = Duration::ZERO;

    /// Adds `count` numbered lines of 1 KB.
    fn flood(transcript: &mut Transcript, name: &str, count: usize) {
        for number in 0..count {
            transcript.add(AT, "stdout", &format!("{name} {number} {:1000}", ""));
        }
    }

    /// Also checks the size, and that the notices account for each missing line.
    fn saved(transcript: &Transcript, added: usize) -> String {
        let text = transcript.to_string();
        let mut count = 0;
        for line in text.lines() {
            count += line.strip_prefix('[').map_or(1, |notice| notice.split(' ').next().unwrap().parse().unwrap());
        }
        assert_eq!(count, added);
        assert!(text.len() <= MAX_TRANSCRIPT_BYTES && transcript.bytes <= MAX_TRANSCRIPT_BYTES);
        text
    }

    #[test]
    fn nothing_is_omitted_below_the_limit() {
        let mut transcript = Transcript::new();
        flood(&mut transcript, "line", 3900);
        assert_eq!(saved(&transcript, 3900).lines().count(), 3900);
    }

    #[test]
    fn a_flood_leaves_the_start_the_end_and_the_lines_around_each_mark() {
        let mut transcript = Transcript::new();
        flood(&mut transcript, "healthy", 6000);
        transcript.add_mark(AT, "playdead", "fault");
        flood(&mut transcript, "failing", 6000);
        transcript.add_exit(AT, "exit", "code 2");
        flood(&mut transcript, "restarted", 6000);

        let text = saved(&transcript, 18_002);
        assert!(text.contains("playdead: fault\n") && text.contains("exit: code 2\n"));
        for name in ["healthy", "failing", "restarted"] {
            for number in [0, 400, 5800, 5999] {
                assert!(text.contains(&format!("{name} {number} ")), "{name} {number}");
            }
            assert!(!text.contains(&format!("{name} 2000 ")), "{name}");
        }
    }

    #[test]
    fn a_flood_does_not_displace_a_quiet_source() {
        let mut transcript = Transcript::new();
        for _ in 0..100 {
            flood(&mut transcript, "noise", 100);
            transcript.add(AT, "request", "timed out");
        }
        assert_eq!(saved(&transcript, 10_100).matches("request: timed out").count(), 100);
    }

    #[test]
    fn a_crash_loop_does_not_displace_the_marks() {
        let mut transcript = Transcript::new();
        for phase in ["fault", "heal"] {
            transcript.add_mark(AT, "playdead", phase);
            for _ in 0..80_000 {
                transcript.add_exit(AT, "exit", "code 1");
            }
        }
        let text = saved(&transcript, 160_002);
        assert!(text.contains("playdead: fault\n") && text.contains("playdead: heal\n"));
    }
}
