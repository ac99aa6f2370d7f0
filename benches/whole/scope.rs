//! What a scoped fault costs another client of the same server.

use anyhow::Result;

use crate::Extent;
use crate::held::HeldFault;
use crate::report::Row;
use crate::traffic::{self, LINKED_SERVER, LOOPBACK_SERVER, Pair, ROUND_TRIP_IN_ONE_THREAD};

const FAULTS: [&str; 8] = [
    "dead-host",
    "dead-process",
    "hung-process",
    "hush",
    "unreachable",
    "rebooted",
    "lossy --percent 50",
    "slow --delay 100ms",
];

pub(crate) fn rows(extent: Extent) -> Result<Vec<Row>> {
    let mut rows = Vec::new();
    for (path, server) in [("across a veth", LINKED_SERVER), ("on loopback", LOOPBACK_SERVER)] {
        let new_pair = |number| Pair::with_server(&format!("scope-{number}"), server);
        // The last pair has no fault.
        let mut pairs = (0..=FAULTS.len()).map(new_pair).collect::<Result<Vec<_>>>()?;
        let inject = |(fault, pair): (&&str, &Pair)| {
            HeldFault::inject(&pair.places, &format!("{fault} {server} --scope command"))
        };
        let _faults = FAULTS.iter().zip(&pairs).map(inject).collect::<Result<Vec<_>>>()?;
        let contest = traffic::compare(extent, &mut pairs)?;
        for (number, fault) in FAULTS.iter().enumerate() {
            let what = format!("scoped {fault}, another program's round trip {path}");
            let added = contest.difference(number, FAULTS.len(), ROUND_TRIP_IN_ONE_THREAD);
            rows.push(
                Row::of(&contest, &what, ROUND_TRIP_IN_ONE_THREAD, number, ("no fault", FAULTS.len())).unit("µs"),
            );
            rows.push(Row::alone(&format!("{what}, time added"), added, "µs").goal(1.0));
        }
    }
    Ok(rows)
}
