//! How long `drill --etcd` takes for the example agent with and without `--jobs`. Both drills must pass every round.

use anyhow::Result;

use crate::Extent;
use crate::contest::{Contest, Turn};
use crate::process::{self, playdead};
use crate::report::Row;

/// Cargo runs a benchmark in the package's root.
const AGENT: &str = "--every 500ms --request examples/agent/works.sh -- examples/agent/agent.py";
pub(crate) const FEW_ROUNDS: &str = "--kinds dead-process,dead-host,all-refused,all-silent --max-gap 9s --down 10s";

pub(crate) fn rows(extent: Extent) -> Result<Vec<Row>> {
    let options = if extent == Extent::Quick { FEW_ROUNDS } else { "" };
    let mut turns = [4, 1].map(|jobs| -> Turn {
        let words = process::words(&format!("drill --etcd --jobs {jobs} {options} {AGENT}"));
        Box::new(move || Ok(vec![process::output(playdead(), &words)?.1 / 1e3]))
    });
    // A drill takes minutes and mostly waits, so one run of each is enough.
    let contest = Contest::without_warm_up(1, &mut turns)?;
    Ok(vec![Row::of(&contest, "drill --etcd --jobs 4", 0, 0, ("serial drill", 1)).unit("s").goal(0.35)])
}
