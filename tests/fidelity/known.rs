//! The differences that `docs/evidence/fidelity.md` names: the first column of its table is the name, the second has
//! the cells. Those below a heading of another kernel show on that one only, and those of the fallback only at that
//! level.

use crate::compare::Difference;
use crate::level::Level;

/// The document, as it was when the tests were built.
const DOCUMENT: &str = include_str!("../../docs/evidence/fidelity.md");
const HEADING: &str = "## Known differences";
/// What stands before the release of another kernel.
const OTHER: &str = "### On Linux ";
const FALLBACK: &str = "### With the fallback";
/// An explanation with this sentence does not excuse a different outcome or error queue.
const CAPTURE_ONLY: &str = "Only a capture shows this.";

/// A difference with a name.
pub(crate) struct Known {
    pub(crate) name: String,
    patterns: Vec<String>,
    is_capture_only: bool,
    /// The heading above its table.
    heading: &'static str,
}

impl Known {
    /// Whether it lists this cell and can explain such a difference.
    pub(crate) fn covers(&self, cell: &str, difference: &Difference) -> bool {
        let has_same_outcome = difference.is_none() || difference.perhaps_chance;
        (has_same_outcome || !self.is_capture_only) && self.patterns.iter().any(|pattern| matches(pattern, cell))
    }
}

/// Those of this kernel and level.
pub(crate) fn all(level: Level) -> Vec<Known> {
    let running = nix::sys::utsname::uname().unwrap().release().to_string_lossy().into_owned();
    let is_here = |known: &Known| match known.heading.strip_prefix(OTHER) {
        Some(release) => running.starts_with(&format!("{release}.")),
        None => known.heading != FALLBACK || level == Level::Fallback,
    };
    on_any_kernel().into_iter().filter(is_here).collect()
}

fn on_any_kernel() -> Vec<Known> {
    let (_, section) =
        DOCUMENT.split_once(HEADING).expect("docs/evidence/fidelity.md has its table of known differences");
    let mut heading = HEADING;
    let mut known = Vec::new();
    for line in section.lines() {
        if line.starts_with('#') {
            heading = line;
        }
        known.extend(row(line, heading));
    }
    known
}

/// Every pattern is about some cell, or it is a slip of the pen.
pub(crate) fn check(cells: &[String]) -> Result<(), String> {
    let all = on_any_kernel();
    let patterns = all.iter().flat_map(|known| &known.patterns);
    let idle: Vec<_> = patterns.filter(|pattern| !cells.iter().any(|cell| matches(pattern, cell))).collect();
    if idle.is_empty() {
        Ok(())
    } else {
        Err(format!("no cell of the matrix is meant in docs/evidence/fidelity.md by {idle:?}"))
    }
}

/// A row that has patterns of cells, each in backticks.
fn row(line: &str, heading: &'static str) -> Option<Known> {
    let mut columns = line.strip_prefix('|')?.split('|');
    let name = columns.next()?.trim().to_owned();
    let patterns: Vec<_> = columns.next()?.split('`').filter(|text| text.contains('/')).map(str::to_owned).collect();
    (!patterns.is_empty()).then_some(Known { name, patterns, is_capture_only: line.contains(CAPTURE_ONLY), heading })
}

/// Part for part: `*` is any, a comma stands between alternatives.
fn matches(pattern: &str, cell: &str) -> bool {
    let parts: Vec<_> = pattern.split('/').collect();
    let of_cell: Vec<_> = cell.split('/').collect();
    assert_eq!(
        parts.len(),
        of_cell.len(),
        "{pattern} in docs/evidence/fidelity.md does not have the parts of a cell's name"
    );
    parts.iter().zip(of_cell).all(|(part, of_cell)| *part == "*" || part.split(',').any(|name| name == of_cell))
}
