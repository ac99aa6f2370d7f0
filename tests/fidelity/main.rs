//! The matrix: every failure is made for real in one set of namespaces, and by playdead in others, from every place
//! where its rules can be written. The client must not be able to tell them apart: by outcome, by time, by packet.
//!
//! A row is a failure and the location of the peer. `scripts/fidelity` runs every row as a test of its own.
//! The slow tier checks a sample concurrently in one test, because nextest runs each of these tests alone.

testkit::require_isolation!();

mod bystanders;
mod cell;
mod compare;
mod delivery;
mod draw;
mod etcd;
mod failures;
mod holder;
mod known;
mod level;
mod log;
mod mutation;
mod pace;
mod peer;
mod places;
mod probes;
mod record;
mod report;
mod row;
mod scoped;
mod wire;

use std::process::ExitCode;

use libtest_mimic::{Arguments, Failed, Trial};
use testkit::{Tier, concurrently};

use crate::failures::Failure;
use crate::level::Level;
use crate::mutation::Mutation;
use crate::places::Location;

/// What is to be done: `all` runs all, nothing a sample, `real` compares each real failure with itself, and
/// `table` and `json` tell what the last run found.
const SCOPE: &str = "PLAYDEAD_FIDELITY";
/// Rows at once: they mostly wait for the kernel's timers, each in up to five sets of namespaces.
const ROWS_AT_ONCE: usize = 4;
/// The rows that the sample also checks with the fallback.
const SAMPLED_FALLBACK_ROWS: [&str; 3] = ["unplugged-segment", "killed-segment", "killed-filtered-segment"];
/// The sample's rows besides the fast ones. With a scope, it has each kind once, and `dead-process` also on localhost.
const SAMPLED_ROWS: [&str; 9] = [
    "unplugged-segment",
    "killed-segment",
    "stopped-segment",
    "scoped-unplugged-segment",
    "scoped-killed-routed",
    "scoped-killed-loopback",
    "scoped-killed-filtered-segment",
    "scoped-stopped-loopback",
    "scoped-rebooted-translated",
];

fn main() -> ExitCode {
    if let Ok(role) = std::env::var(peer::ROLE) {
        peer::run(&role);
        return ExitCode::SUCCESS;
    }
    let scope = std::env::var(SCOPE).unwrap_or_default();
    let level = Level::from_environment();
    if let Some(document) = report::print(&scope, level) {
        return document;
    }
    let mut arguments = Arguments::from_args();
    arguments.test_threads.get_or_insert(ROWS_AT_ONCE);
    let mut trials = if scope.is_empty() { vec![sample(level)] } else { all_rows(level) };
    // The mutations edit rules that the fallback does not have.
    if level == Level::Full {
        trials.push(Trial::test(Tier::Slow.test_name("mutations"), || check_all(mutation::ALL, Mutation::check)));
    }
    trials.push(Trial::test("named-differences-are-about-cells", || {
        let cells: Vec<_> = cell::Cell::all(Level::Full).map(|cell| cell.name()).collect();
        known::check(&cells).map_err(Into::into)
    }));
    libtest_mimic::run(&arguments, trials).exit_code()
}

fn sample(level: Level) -> Trial {
    for name in SAMPLED_ROWS {
        assert!(rows(Level::Full).any(|(failure, location)| failure.row(location) == name), "no row {name}");
    }

    let mut sampled = Vec::new();
    for (failure, location) in rows(level) {
        if failure.fast || SAMPLED_ROWS.contains(&failure.row(location).as_str()) {
            sampled.push((failure, location, level));
        }
    }

    if level == Level::Full {
        for (failure, location) in rows(Level::Fallback) {
            if SAMPLED_FALLBACK_ROWS.contains(&failure.row(location).as_str()) {
                sampled.push((failure, location, Level::Fallback));
            }
        }
    }
    Trial::test(Tier::Slow.test_name("sampled-rows"), move || {
        check_all(&sampled, |&(failure, location, level)| row::check(failure, location, level))
    })
}

fn all_rows(level: Level) -> Vec<Trial> {
    let trial = |(failure, location): (&'static Failure, Location)| {
        Trial::test(failure.row(location), move || row::check(failure, location, level).map_err(Into::into))
    };
    rows(level).map(trial).collect()
}

/// The longest rows come first.
fn rows(level: Level) -> impl Iterator<Item = (&'static Failure, Location)> {
    let mut failures: Vec<_> = failures::at(level).collect();
    failures.sort_by_key(|failure| std::cmp::Reverse(failure.timeout));
    failures.into_iter().flat_map(|failure| failure.locations.iter().map(move |location| (failure, *location)))
}

/// Checks the cases concurrently, unless the CPUs are emulated, and reports all errors.
fn check_all<C: Sync>(cases: &[C], check: impl Fn(&C) -> Result<(), String> + Sync) -> Result<(), Failed> {
    let results = if pace::is_slow() { cases.iter().map(check).collect() } else { concurrently(cases, check) };
    let errors: Vec<_> = results.into_iter().filter_map(Result::err).collect();
    if errors.is_empty() { Ok(()) } else { Err(errors.join("\n").into()) }
}
