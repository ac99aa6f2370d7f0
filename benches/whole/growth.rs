//! How the cost grows with the input: a large input beside one that is ten times smaller.

use anyhow::Result;

use crate::Extent;
use crate::contest::{Contest, Turn};
use crate::one::tempfile;
use crate::places::Places;
use crate::process::{self, playdead};
use crate::report::Row;

const FACTOR: usize = 10;
/// Linear growth gives a ratio of at most 10, and quadratic growth up to 100.
const GOAL: f64 = 15.0;

/// Sets up an input of the given size, and returns the milliseconds that playdead needs for it.
type Measure = fn(usize) -> Result<f64>;

/// What is counted, the small size, and the measurement.
const CASES: [(&str, usize, Measure); 3] = [
    ("written-out steps", 2000, steps),
    ("nodes in a file", 200, nodes),
    ("faults added to one namespace", 30, faults),
];

pub(crate) fn rows(extent: Extent) -> Result<Vec<Row>> {
    let row = |(what, small, measure): (&str, usize, Measure)| {
        let large = small * FACTOR;
        let mut turns = [large, small].map(|size| -> Turn { Box::new(move || Ok(vec![measure(size)?])) });
        let contest = Contest::hold(extent.rounds(15), &mut turns)?;
        Ok(Row::of(&contest, &format!("{large} {what}"), 0, 0, (&format!("{small} {what}"), 1)).goal(GOAL))
    };
    CASES.into_iter().map(row).collect()
}

const STEP: &str = "[[steps]]\nsleep = \"0s\"\n";

fn node(number: usize) -> String {
    format!("[nodes.n{number}]\naddresses = [\"10.100.{}.{}\"]\n", number / 250, number % 250 + 1)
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
        let (netns, high, low) = (places.name(0), number / 250, number % 250 + 1);
        Ok(process::line(playdead(), &format!("dead-host 10.100.{high}.{low} --for 1h --netns {netns}"))?.ms)
    };
    (0..count).map(inject).sum()
}

fn run_scenario(text: &str) -> Result<f64> {
    let file = tempfile("growth.toml", text)?;
    let took = process::run(playdead(), &["run", &file, "--seed", "1"].map(str::to_owned));
    std::fs::remove_file(&file)?;
    Ok(took?.ms)
}
