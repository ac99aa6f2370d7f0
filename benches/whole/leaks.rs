//! What the leak check adds to a fault. The same fault for UDP has the same rules, and nothing to check.
//!
//! This measures CPU time, because the check can overlap with a wait for the kernel and so vanish from the elapsed time.
//!
//! The result includes other work that only TCP needs. It is the difference of two times of about 50 ms, so it is
//! noisy.

use anyhow::Result;
use playdead::linux::netns::NetNs;
use serde_json::json;

use crate::Extent;
use crate::connections::{SERVER, start_server};
use crate::contest::{Contest, Turn};
use crate::places::Places;
use crate::report::Row;
use crate::session::{Session, cpu_ms_of_children};

const SOCKETS: usize = 100;
const CYCLES: u32 = 10;

pub(crate) fn rows(extent: Extent) -> Result<Vec<Row>> {
    let places = Places::pair("leaks")?;
    let client = places.open(0)?;
    let server = places.open(1)?;
    let (mut process, _connections) = client.run(|| start_server(&server, SOCKETS))??;

    let rows = [(&client, "client"), (&server, "server")].map(|(ns, place)| compare(ns, place, extent));
    process.kill()?;
    process.wait()?;
    Ok(rows.into_iter().collect::<Result<Vec<_>>>()?.into_iter().flatten().collect())
}

fn compare(ns: &NetNs, place: &str, extent: Extent) -> Result<[Row; 2]> {
    let mut turns = ["tcp", "udp"].map(|proto| -> Turn { Box::new(move || Ok(vec![cpu_ms_per_cycle(ns, proto)?])) });
    let contest = Contest::hold(extent.rounds(30), &mut turns)?;
    let what = format!("leak check, {SOCKETS} sockets, on the {place}");
    Ok([
        Row::of(&contest, &format!("{what}, CPU time"), 0, 0, ("without the check", 1)),
        Row::alone(&format!("{what}, added CPU time"), contest.difference(0, 1, 0), "ms"),
    ])
}

fn cpu_ms_per_cycle(ns: &NetNs, proto: &str) -> Result<f64> {
    let before = cpu_ms_of_children()?;
    let mut session = Session::start(ns)?;
    // Another fault keeps the server in its cgroup, because the time for moving it varies more than the check takes.
    session.request(&json!({ "do": "inject", "kind": "hush", "peers": [SERVER], "name": "other" }))?;

    let inject = json!({ "do": "inject", "kind": "hung-process", "peers": [SERVER], "proto": proto, "name": "cycle" });
    for _ in 0..CYCLES {
        session.request(&inject)?;
        session.heal("cycle")?;
    }
    session.end()?;
    Ok((cpu_ms_of_children()? - before) / f64::from(CYCLES))
}
