//! How long a drill takes with several jobs, and with one. Both must pass every round.
//!
//! Cargo runs a benchmark in the package's root, so the paths start there.

use anyhow::{Context, Result};

use crate::contest::{Contest, Turn};
use crate::process::{self, playdead};
use crate::report::Row;
use crate::{Extent, peer_drill};

pub(crate) const FEW_ROUNDS: &str = "--kinds dead-process,dead-host,all-refused,all-silent --max-gap 9s --down 10s";
const REDIS: &str = "--server 'redis-server --protected-mode no --dir $PLAYDEAD_WORK'";
const CHOSEN_JOBS: &str = "";
const GOAL: f64 = 0.2;

/// The drills with one copy, which have several jobs only with `--jobs`.
pub(crate) fn given(extent: Extent) -> Result<Vec<Row>> {
    let (rounds, down) = if extent == Extent::Quick { (FEW_ROUNDS, "--down 3s") } else { ("", "") };
    let agent = "--every 500ms --request examples/agent/works.sh -- examples/agent/agent.py";
    let client = "-- tests/etcd/drills/redis_clients.py sound";
    Ok(vec![
        peer_drill::row(extent)?,
        compare("drill --etcd --jobs 6", "--jobs 6", &format!("--etcd {rounds} {agent}"))?,
        compare("drill --server --jobs 7", "--jobs 7", &format!("{REDIS} {down} {client}"))?,
    ])
}

/// The drills of `--leads`, which choose their jobs.
pub(crate) fn chosen(extent: Extent) -> Result<Vec<Row>> {
    let ttl = if extent == Extent::Quick { 4 } else { 10 };
    let agent = format!("--leads examples/agent/is-leader.sh -- examples/agent/agent.py --ttl {ttl}");
    let pair = format!(
        "--ttl {ttl}s --leads examples/servers/redis/is-leader.sh -- \
         env FIXED=1 TTL={ttl} /usr/bin/python3 examples/servers/redis/redis_leader.py"
    );
    Ok(vec![
        compare("drill --etcd --leads", CHOSEN_JOBS, &format!("--etcd {agent}"))?.goal(GOAL),
        compare("drill --server --leads", CHOSEN_JOBS, &format!("{REDIS} {pair}"))?,
    ])
}

fn compare(name: &str, several_jobs: &str, arguments: &str) -> Result<Row> {
    let mut turns = [several_jobs, "--jobs 1"].map(|jobs| -> Turn {
        let words = shlex::split(&format!("drill {jobs} {arguments}"));
        Box::new(move || Ok(vec![process::output(playdead(), words.as_ref().context("unbalanced quotes")?)?.1 / 1e3]))
    });
    // A drill takes minutes and mostly waits, so one run of each is enough.
    let contest = Contest::without_warm_up(1, &mut turns)?;
    Ok(Row::of(&contest, name, 0, 0, ("one job", 1)).unit("s"))
}
