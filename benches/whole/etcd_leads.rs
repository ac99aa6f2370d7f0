//! How long `drill --leads` takes for the example agent with and without `--jobs`. Both drills must pass every round.

use anyhow::Result;

use crate::Extent;
use crate::contest::{Contest, Turn};
use crate::process::{self, playdead};
use crate::report::Row;

/// Cargo runs a benchmark in the package's root.
const AGENT: &str = "--leads examples/agent/is-leader.sh -- examples/agent/agent.py";
/// One round for each job.
const KINDS: &str = "leader-cut-off,leader-no-quorum,leader-frozen,standby-cut-off,both-alone,leader-blips";

pub(crate) fn rows(extent: Extent) -> Result<Vec<Row>> {
    let ttl = if extent == Extent::Quick { 4 } else { 10 };
    let mut turns = [6, 1].map(|jobs| -> Turn {
        let words = process::words(&format!("drill --etcd --jobs {jobs} --kinds {KINDS} {AGENT} --ttl {ttl}"));
        Box::new(move || Ok(vec![process::output(playdead(), &words)?.1 / 1e3]))
    });
    // A drill takes minutes and mostly waits, so one run of each is enough.
    let contest = Contest::without_warm_up(1, &mut turns)?;
    Ok(vec![Row::of(&contest, "drill --leads --jobs 6", 0, 0, ("serial drill", 1)).unit("s").goal(0.35)])
}
