//! The processes that a `pid:` scope starts with.

use std::collections::HashMap;
use std::path::Path;

use crate::linux::process::{self, Stat};

/// The process first. playdead's sessions are left out, so that their health checks neither fail nor count as hits.
pub(super) fn with_descendants(pid: u32) -> Vec<u32> {
    let mut children = HashMap::<_, Vec<_>>::new();
    for (child, stat) in process::all().filter_map(|pid| Some((pid, Stat::of(pid)?))) {
        children.entry(stat.parent).or_default().extend((!stat.has_exited()).then_some(child));
    }
    let (mut found, mut next) = (vec![pid], 0);
    while let Some(parent) = found.get(next) {
        found.extend(children.remove(parent).into_iter().flatten().filter(|child| !is_session(*child)));
        next += 1;
    }
    found
}

fn is_session(pid: u32) -> bool {
    let line = String::from_utf8_lossy(&process::read(pid, "cmdline").unwrap_or_default()).into_owned();
    let arguments: Vec<_> = line.split('\0').collect();
    arguments.windows(2).any(|pair| Path::new(pair[0]).ends_with("playdead") && pair[1] == "session")
}
