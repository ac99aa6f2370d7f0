//! The tables of docs/evidence/bench.md.

use std::fmt::Write;

use anyhow::{Context, Result};

use crate::report::{Row, number};

/// The task and baseline in the table, followed by their names in the full results.
type Table = &'static [[&'static str; 4]];

pub(crate) const MAIN: Table = &[
    ["`dead-process`, 1 connection", "`kill -9`", "dead-process, until the last EOF of 1", "kill -9"],
    ["`dead-process`, 100 connections", "`kill -9`", "dead-process, until the last EOF of 100", "kill -9"],
    ["`dead-process`, 2,000 connections", "`kill -9`", "dead-process, until the last EOF of 2000", "kill -9"],
    ["Inject, 1 peer", "nft", "one fault, applied", NFT],
    ["Inject/heal, 1 peer", "nft", "one fault, applied and healed", NFT],
    ["Inject/heal, 1 peer", "iptables-legacy", "one fault, applied and healed", "iptables (legacy), four times"],
    ["Inject/heal, 50 times", "nft", "one fault, 50 cycles back to back", NFT],
    ["Session inject/heal, `dead-host`", "nft", "session, inject and heal dead-host", NFT],
    ["The same, `require-hits: false`", "nft", "session, inject and heal dead-host, hits optional", NFT],
    [
        "Session inject/heal, `dead-process`",
        "nft",
        "session, inject and heal dead-process on a server that must move",
        NFT,
    ],
    ["Session inject/heal, `slow`", "nft", "session, inject and heal slow:delay=10ms", NFT],
    ["Session CPU time, 250 faults", "25 faults", "250 faults in a session, CPU time", "25 of them"],
    [
        "The same, beside 1,000 sockets",
        "25 faults",
        "250 faults in a session beside 1000 sockets, CPU time",
        "25 of them",
    ],
    [
        "Peak memory of that session",
        "25 faults",
        "250 faults in a session beside 1000 sockets, peak memory",
        "25 of them",
    ],
    ["Scenario CPU time, 150 active faults", "15 faults", "150 active faults in a scenario, CPU time", "15 of them"],
    ["`dead-process` CPU time, 30,000 peers", "3,000 peers", "30000 peers of dead-process, CPU time", "3000 of them"],
    ["`hung-process` CPU time, 30,000 peers", "3,000 peers", "30000 peers of hung-process, CPU time", "3000 of them"],
    ["`--except` CPU time, 5,000 addresses", "500 addresses", "5000 addresses in --except, CPU time", "500 of them"],
    ["Leak check, 100 sockets, on the client", "", "leak check, 100 sockets, on the client, added CPU time", ""],
    ["Leak check, 100 sockets, on the server", "", "leak check, 100 sockets, on the server, added CPU time", ""],
    ["Inject/heal, 10,000 peers", "nft", "10000 addresses, applied and healed", NFT],
    ["Inject/heal, 100,000 peers", "nft", "100000 addresses, applied and healed", NFT],
    ["The same, until freed", "nft", "100000 addresses, applied, healed and freed", NFT],
    ["Peak memory, 100,000 peers", "nft", "100000 addresses, memory to apply", "nft -f"],
    ["Partition spread, 30 namespaces", "nft in each", "30 namespaces, first to last cut", "nft -f in each"],
    ["Unaffected round trip", "No rules", "a round trip within one thread, beside 100000 cut peers", "no rules"],
    [
        "Round trip beside a scoped fault",
        "No rules",
        "scoped dead-process, another program's round trip on loopback",
        "no fault",
    ],
    ["`slow --rate 10mbit`", "tbf", "slow --rate 10mbit, TCP throughput", "tbf"],
    ["`slow --delay 10ms` error", "", "slow --delay 10ms, error to the peer", ""],
    ["`drill --etcd --leads`", "`--jobs 1`", "drill --etcd --leads", "one job"],
    ["`drill --server --leads`", "`--jobs 1`", "drill --server --leads", "one job"],
];
pub(crate) const JOBS: Table = &[
    ["`drill PEER --jobs 5`", "`--jobs 1`", "drill --jobs 5", "one job"],
    ["`drill --etcd --jobs 6`", "`--jobs 1`", "drill --etcd --jobs 6", "one job"],
    ["`drill --server --jobs 7`", "`--jobs 1`", "drill --server --jobs 7", "one job"],
];
pub(crate) const NFT: &str = "nft -f, nft delete table";

/// Fails if `rows` lacks one of the results.
pub(crate) fn markdown(table: Table, rows: &[Row]) -> Result<String> {
    let mut text = "| Task | Compared with | playdead | Baseline | Ratio |\n|---|---|--:|--:|--:|\n".to_owned();
    for &[task, baseline, full_task, full_baseline] in table {
        let is_wanted =
            |row: &&Row| row.what == full_task && row.beside.as_ref().map_or("", |(name, ..)| name) == full_baseline;
        let row = rows.iter().find(is_wanted).with_context(|| format!("no result for {full_task:?}"))?;
        let figure = |value: f64| format!("{} {}", number(value), row.unit);
        let comparison =
            row.beside.as_ref().map(|(_, theirs, ratio)| (figure(theirs.median), ratio_text(ratio.median)));
        let (theirs, ratio) = comparison.unwrap_or_default();
        writeln!(text, "| {task} | {baseline} | {} | {theirs} | {ratio} |", figure(row.ours.median))?;
    }
    Ok(text)
}

fn ratio_text(ratio: f64) -> String {
    if ratio < 0.01 { "<0.01".into() } else { format!("{ratio:.2}") }
}
