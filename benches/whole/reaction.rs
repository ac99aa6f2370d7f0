//! How quickly playdead gives up a health check, exits after a signal, writes a long record, and commits on several
//! hosts.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::Extent;
use crate::contest::{Contest, Turn};
use crate::one::tempfile;
use crate::places::Places;
use crate::process::{self, playdead};
use crate::report::Row;

/// Returns a time in milliseconds.
type Measurement<'a> = &'a (dyn Fn() -> Result<f64> + Sync);

pub(crate) fn rows(extent: Extent) -> Result<Vec<Row>> {
    let places = Places::pair("reaction")?;
    let client = places.open(0)?;
    let compare = |what: &str, ours: Measurement, baseline: &str, theirs: Measurement| -> Result<Row> {
        let client = &client;
        let mut turns = [ours, theirs].map(|measure| -> Turn { Box::new(move || Ok(vec![client.run(measure)??])) });
        Ok(Row::of(&Contest::hold(extent.rounds(20), &mut turns)?, what, 0, 0, (baseline, 1)))
    };
    let hung_node =
        |name| format!("nodes.{name} = {{ netns = \"{}\", check.command = \"sleep 60\" }}\n", places.name(0));
    let nodes = tempfile("reaction-nodes", &["a", "b", "c"].map(hung_node).concat())?;
    let steps = "steps = [{ sleep = \"1ms\" }, { run.command = \"sleep 60\" }]";
    let scenario = tempfile("reaction-scenario", &format!("nodes.a.netns = \"{}\"\n{steps}\n", places.name(0)))?;
    let repeat = "steps = [{ repeat = { times = 20000, steps = [{ sleep = \"0s\" }] } }]";
    let long = tempfile("reaction-long", &format!("seed = 1\nnodes.a.netns = \"{}\"\n{repeat}\n", places.name(0)))?;
    let directory = Path::new(playdead()).parent().context("playdead has no directory")?.display();
    let sleeper = |signal| time_to_exit("sh", &["-c", "echo; exec sleep 60"], signal);
    let rows = vec![
        compare(
            "quorum of 3 hung nodes, timeout 300 ms",
            &|| Ok(process::line(playdead(), &format!("quorum --nodes {nodes} --timeout 300ms"))?.ms),
            "sleep 0.3",
            &|| Ok(process::line("sleep", "0.3")?.ms),
        )?,
        compare(
            "--hold, exit after SIGKILL",
            &|| time_to_exit(playdead(), &["dead-host", "10.99.0.2", "--hold"], Signal::SIGKILL),
            "sleep",
            &|| sleeper(Signal::SIGKILL),
        )?,
        compare(
            "run, exit after SIGTERM",
            &|| time_to_exit(playdead(), &["run", &scenario], Signal::SIGTERM),
            "sleep",
            &|| sleeper(Signal::SIGTERM),
        )?,
        compare("run of 20,000 steps with --out", &|| time_with_record(&long), "without --out", &|| {
            Ok(process::line(playdead(), &format!("run {long}"))?.ms)
        })?,
        compare(
            "2 remote nodes, first to last cut",
            &|| {
                partition_spread(&places, |name| {
                    format!("via = \"ip netns exec {name} env PATH={directory}:/usr/bin\"")
                })
            },
            "2 local nodes",
            &|| partition_spread(&places, |name| format!("netns = \"{name}\"")),
        )?,
    ];
    for file in [nodes, scenario, long] {
        std::fs::remove_file(file)?;
    }
    Ok(rows)
}

/// Signals a program after its first line of output, and measures until it has exited.
fn time_to_exit(program: &str, arguments: &[&str], signal: Signal) -> Result<f64> {
    let mut child = Command::new(program).args(arguments).stdout(Stdio::piped()).stderr(Stdio::null()).spawn()?;
    let mut output = BufReader::new(child.stdout.take().context("no output")?);
    ensure!(output.read_line(&mut String::new())? > 0, "{program} {arguments:?} printed nothing");
    let start = Instant::now();
    kill(Pid::from_raw(child.id().cast_signed()), signal)?;
    child.wait()?;
    Ok(start.elapsed().as_secs_f64() * 1e3)
}

fn time_with_record(scenario: &str) -> Result<f64> {
    let record = format!("{scenario}.record");
    let took = process::line(playdead(), &format!("run {scenario} --out {record}"))?;
    std::fs::remove_dir_all(record)?;
    Ok(took.ms)
}

/// The `spread_ms` of a partition between two namespaces. `selector` returns a node's entry for a namespace name.
fn partition_spread(places: &Places, selector: impl Fn(&str) -> String) -> Result<f64> {
    let nodes = tempfile(
        "reaction-spread",
        &format!("nodes.a.{}\nnodes.b.{}\n", selector(places.name(0)), selector(places.name(1))),
    )?;
    let (report, _) =
        process::output(playdead(), &process::words(&format!("partition --json --nodes {nodes} a b --for 1m")))?;
    process::line(playdead(), &format!("heal --nodes {nodes}"))?;
    std::fs::remove_file(nodes)?;
    serde_json::from_str::<serde_json::Value>(&report)?["spread_ms"].as_f64().context("no spread_ms")
}
