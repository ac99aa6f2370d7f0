//! playdead beside what a user would type, whole processes, side by side in one run: `scripts/bench` runs it.
//!
//! The contestants of a row take turns, and the ratio of a row is the median of the ratios of its rounds: what disturbs
//! the machine for longer than a round disturbs both.

mod connections;
mod contest;
mod edges;
mod etcd_image;
mod growth;
mod held;
mod inside;
mod jobs;
mod leaks;
mod many;
mod one;
mod peer_drill;
mod peers;
mod places;
mod process;
mod reaction;
mod report;
mod scope;
mod session;
mod slow;
mod start;
mod summary;
mod traffic;

use std::path::PathBuf;

use anyhow::{Context, Result};

use report::Row;

/// How much is done.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Extent {
    /// All rounds and sizes.
    Full,
    /// Fewer rounds and no more than 10,000 peers and 30 namespaces.
    Quick,
}

impl Extent {
    fn rounds(self, full: usize) -> usize {
        match self {
            Self::Full => full,
            Self::Quick => (full / 5).max(3),
        }
    }
}

/// This part needs Docker, so it runs only by name.
const IMAGE: &str = "image";
/// This part has a table of its own, and also runs only by name.
const JOBS: &str = "jobs";

type Part = fn(Extent) -> Result<Vec<Row>>;

const PARTS: [(&str, Part); 17] = [
    ("connections", connections::rows),
    ("one fault", one::rows),
    ("session", session::rows),
    ("leaks", leaks::rows),
    ("inside", inside::rows),
    ("peers", peers::rows),
    ("namespaces", many::rows),
    ("edges", edges::rows),
    ("reaction", reaction::rows),
    ("traffic", traffic::rows),
    ("slow", slow::rows),
    ("scope", scope::rows),
    ("growth", growth::rows),
    ("start", start::rows),
    ("leads", jobs::chosen),
    (JOBS, jobs::given),
    (IMAGE, etcd_image::rows),
];

fn main() -> Result<()> {
    if process::tell_peak()? {
        return Ok(());
    }
    // What cargo bench says by itself is not meant for us.
    let words: Vec<_> = std::env::args().skip(1).filter(|word| word != "--bench").collect();
    let extent = if words.iter().any(|word| word == "--quick") { Extent::Quick } else { Extent::Full };
    let named: Vec<_> = words.iter().filter(|word| !word.starts_with("--")).collect();

    let mut rows = Vec::new();
    for (name, part) in PARTS {
        if (named.is_empty() && name != IMAGE && name != JOBS) || named.iter().any(|word| name.contains(word.as_str()))
        {
            eprintln!("bench: {name}");
            rows.extend(part(extent).with_context(|| format!("in the part {name:?}"))?);
        }
    }
    print!("{}", report::text(&rows));
    if let Some(file) = std::env::var_os("PLAYDEAD_BENCH_TABLE").map(PathBuf::from) {
        let table = if named == [JOBS] { summary::JOBS } else { summary::MAIN };
        let text = format!("{}\n{}", summary::markdown(table, &rows)?, report::markdown(&rows));
        std::fs::write(&file, text).with_context(|| format!("cannot write {}", file.display()))?;
    }
    Ok(())
}
