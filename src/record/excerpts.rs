//! The ends of command outputs that `junit.xml` shows.

use std::collections::{HashMap, VecDeque};
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::sync::Arc;

/// Maximum size of the excerpt of one step.
const MAX_EXCERPT_BYTES: u64 = 1 << 16;
/// Maximum size of all excerpts. The oldest ones are dropped first, because a failure is usually at the end of a run.
const MAX_TOTAL_BYTES: usize = 8 << 20;

#[derive(Default)]
pub(super) struct Excerpts {
    pub(super) by_step: HashMap<String, Arc<str>>,
    /// The steps that still have their excerpt, oldest first, with its size and the name of the output file.
    kept: VecDeque<(String, usize, String)>,
    total_bytes: usize,
}

impl Excerpts {
    /// Reads the end of `saved`, which is the file `name` of the record.
    pub(super) fn add(&mut self, step: &str, name: &str, mut saved: &File) -> io::Result<()> {
        let omitted = saved.metadata()?.len().saturating_sub(MAX_EXCERPT_BYTES);
        let mut end = Vec::new();
        saved.seek(SeekFrom::Start(omitted))?;
        saved.take(MAX_EXCERPT_BYTES).read_to_end(&mut end)?;
        let notice = if omitted > 0 { format!("[first {omitted} bytes omitted; see {name}]\n") } else { String::new() };
        let text = notice + &String::from_utf8_lossy(&end);

        // A `wait` step saves the output of each attempt.
        if self.kept.back().is_some_and(|(last, ..)| last == step)
            && let Some((_, bytes, _)) = self.kept.pop_back()
        {
            self.total_bytes -= bytes;
        }
        self.total_bytes += text.len();
        self.kept.push_back((step.to_owned(), text.len(), name.to_owned()));
        self.by_step.insert(step.to_owned(), text.into());
        while self.total_bytes > MAX_TOTAL_BYTES
            && let Some((oldest, bytes, name)) = self.kept.pop_front()
        {
            self.total_bytes -= bytes;
            self.by_step.insert(oldest, format!("[output omitted; see {name}]\n").into());
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;
    use crate::linux::process::output::unnamed_file;

    #[test]
    fn only_the_latest_excerpts_are_kept_and_attempts_count_once() {
        let mut saved = unnamed_file().unwrap();
        let mut excerpts = Excerpts::default();
        saved.write_all(&vec![b'x'; 1 << 16]).unwrap();
        for step in (1..=129).chain([129; 200]) {
            excerpts.add(&step.to_string(), &format!("output/{step}.txt"), &saved).unwrap();
        }
        assert_eq!(&*excerpts.by_step["1"], "[output omitted; see output/1.txt]\n");
        assert_eq!(["2", "129"].map(|step| excerpts.by_step[step].len()), [1 << 16; 2]);
    }
}
