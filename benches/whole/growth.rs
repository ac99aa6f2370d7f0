//! How the cost grows with the input: a large input beside one that is ten times smaller.
//!
//! The rows with many faults include a cost that grows with their square. Each fault has its own tables, and the kernel
//! searches all tables of the namespace for each rule that it adds.

use std::fmt::Write;
use std::net::TcpStream;
use std::process::Child;

use anyhow::Result;

use crate::Extent;
use crate::connections::start_server;
use crate::contest::{Contest, Turn};
use crate::one::tempfile;
use crate::places::{Places, wait_for_cleanup};
use crate::process::{self, playdead, words};
use crate::report::Row;
use crate::session::{Session, cpu_ms_of_children};

const FACTOR: usize = 10;
/// Linear growth gives a ratio of at most 10, and quadratic growth up to 100.
const GOAL: f64 = 15.0;
const CPU_GOAL: f64 = 12.0;

/// The connections that no fault affects. Each has one socket in the target.
const BYSTANDERS: usize = 1000;

/// Sets up an input of the given size, and returns the milliseconds that playdead needs for it.
type Measure = fn(usize) -> Result<f64>;

/// What is counted, the small size, and the measurement.
const CASES: [(&str, usize, Measure); 3] = [
    ("written-out steps", 2000, steps),
    ("nodes in a file", 200, nodes),
    ("faults added to one namespace", 30, faults),
];

/// Like [`CASES`], for user and system time.
const CPU_CASES: [(&str, usize, Measure); 6] = [
    ("active faults in a scenario", 15, active_faults),
    ("peers of dead-process", 3000, |count| process_peers("dead-process", count)),
    ("peers of hung-process", 3000, |count| process_peers("hung-process", count)),
    ("addresses in --except", 500, exceptions),
    ("peers, beside a socket for every ten", 1000, peers_beside_sockets),
    ("faults in a session", 25, |count| Ok(session(count, 0)?.cpu_ms)),
];

pub(crate) fn rows(extent: Extent) -> Result<Vec<Row>> {
    let mut rows = Vec::new();
    for (what, small, measure) in CASES {
        let contest = compare(extent, small, &|size| Ok(vec![measure(size)?]))?;
        rows.push(row(&contest, what, small, 0).goal(GOAL));
    }
    for (what, small, measure) in CPU_CASES {
        let contest = compare(extent, small, &|size| Ok(vec![measure(size)?]))?;
        rows.push(row(&contest, &format!("{what}, CPU time"), small, 0).goal(CPU_GOAL));
    }

    let what = format!("faults in a session beside {BYSTANDERS} sockets");
    let contest = compare(extent, 25, &|size| session(size, BYSTANDERS).map(|cost| vec![cost.cpu_ms, cost.mib]))?;
    rows.push(row(&contest, &format!("{what}, CPU time"), 25, 0).goal(CPU_GOAL));
    rows.push(row(&contest, &format!("{what}, peak memory"), 25, 1).unit("MiB"));
    Ok(rows)
}

/// The large input is the first contestant.
fn compare(extent: Extent, small: usize, measure: &dyn Fn(usize) -> Result<Vec<f64>>) -> Result<Contest> {
    let mut turns = [small * FACTOR, small].map(|size| -> Turn { Box::new(move || measure(size)) });
    Contest::hold(extent.rounds(15), &mut turns)
}

fn row(contest: &Contest, what: &str, small: usize, figure: usize) -> Row {
    Row::of(contest, &format!("{} {what}", small * FACTOR), figure, 0, (&format!("{small} of them"), 1))
}

/// A different one in 10.100.0.0/16 for each number.
fn address(number: usize) -> String {
    format!("10.100.{}.{}", number / 250, number % 250 + 1)
}

const STEP: &str = "[[steps]]\nsleep = \"0s\"\n";

fn node(number: usize) -> String {
    format!("[nodes.n{number}]\naddresses = [\"{}\"]\n", address(number))
}

fn steps(count: usize) -> Result<f64> {
    run_scenario(&(node(0) + &STEP.repeat(count)))
}

fn nodes(count: usize) -> Result<f64> {
    run_scenario(&((0..count).map(node).collect::<String>() + STEP))
}

/// Starts one process per fault, as a script would.
fn faults(count: usize) -> Result<f64> {
    let places = Places::pair("growth")?;
    let inject = |number: usize| {
        let line = format!("dead-host {} --for 1h --netns {}", address(number), places.name(0));
        Ok(process::line(playdead(), &line)?.ms)
    };
    (0..count).map(inject).sum()
}

/// Each step injects a fault, and all last until the end.
fn active_faults(count: usize) -> Result<f64> {
    let places = Places::pair("growth")?;
    let mut text = format!("require-hits = false\n{}", node(0));
    for number in 1..=count {
        writeln!(text, "[[steps]]\nfault = \"dead-host {} --netns {}\"", address(number), places.name(0))?;
    }
    let file = tempfile("growth.toml", &text)?;
    let took = cpu_ms(&places, &["run", &file, "--seed", "1"].map(str::to_owned));
    std::fs::remove_file(&file)?;
    took
}

fn process_peers(kind: &str, count: usize) -> Result<f64> {
    let mut arguments = words(kind);
    for number in 0..count {
        arguments.push(format!("{}:80", address(number)));
    }
    cpu_ms(&Places::pair("growth")?, &arguments)
}

/// No two exceptions are adjacent, so each splits the prefix further.
fn exceptions(count: usize) -> Result<f64> {
    let excepted: Vec<_> = (0..count).map(|number| address(3 * number)).collect();
    cpu_ms(&Places::pair("growth")?, &words(&format!("dead-host 10.100.0.0/16 --except {}", excepted.join(","))))
}

fn peers_beside_sockets(count: usize) -> Result<f64> {
    let places = Places::pair("growth")?;
    let _bystanders = Bystanders::connect(&places, count / 10)?;
    let peers: Vec<_> = (0..count).map(address).collect();
    cpu_ms(&places, &words(&format!("dead-host {} --no-require-hits -- true", peers.join(" "))))
}

/// Runs playdead in the client's namespace.
fn cpu_ms(places: &Places, arguments: &[String]) -> Result<f64> {
    let client = places.open(0)?;
    let before = cpu_ms_of_children()?;
    client.run(|| process::output(playdead(), arguments))??;
    let took = cpu_ms_of_children()? - before;
    wait_for_cleanup(&client)?;
    Ok(took)
}

struct SessionCost {
    cpu_ms: f64,
    mib: f64,
}

/// Injects all faults, and then heals them one by one.
fn session(count: usize, sockets: usize) -> Result<SessionCost> {
    let places = Places::pair("growth")?;
    let _bystanders = Bystanders::connect(&places, sockets)?;
    let before = cpu_ms_of_children()?;
    let mut session = Session::start(&places.open(0)?)?;
    for number in 0..count {
        session.inject("dead-host", &address(number), &format!("fault{number}"))?;
    }
    for number in 0..count {
        session.heal(&format!("fault{number}"))?;
    }
    let mib = session.peak_mib()?;
    session.end()?;
    Ok(SessionCost { cpu_ms: cpu_ms_of_children()? - before, mib })
}

/// Idle connections from the client's namespace to the server's.
struct Bystanders {
    server: Child,
    _clients: Vec<TcpStream>,
}

impl Bystanders {
    fn connect(places: &Places, count: usize) -> Result<Self> {
        let ns = places.open(1)?;
        let (server, clients) = places.open(0)?.run(|| start_server(&ns, count))??;
        Ok(Self { server, _clients: clients })
    }
}

impl Drop for Bystanders {
    fn drop(&mut self) {
        let _ = self.server.kill();
        let _ = self.server.wait();
    }
}

fn run_scenario(text: &str) -> Result<f64> {
    let file = tempfile("growth.toml", text)?;
    let took = process::run(playdead(), &["run", &file, "--seed", "1"].map(str::to_owned));
    std::fs::remove_file(&file)?;
    Ok(took?.ms)
}
