//! The matrix: every failure is made for real in one set of namespaces, and by playdead in others, from every place
//! where its rules can be written. The client must not be able to tell them apart: by outcome, by time, by packet.
//!
//! A row is a failure and the location of the peer. `scripts/fidelity` runs every row as a test of its own.
//! `scripts/test` runs the quick rows concurrently in one test, because nextest runs each of these tests alone.

mod cell;
mod compare;
mod draw;
mod etcd;
mod failures;
mod known;
mod log;
mod mutation;
mod pace;
mod peer;
mod places;
mod probes;
mod record;
mod report;
mod row;
mod wire;

use std::process::ExitCode;

use libtest_mimic::{Arguments, Failed, Trial};
use testkit::concurrently;

use crate::failures::Failure;
use crate::mutation::Mutation;
use crate::places::Location;

/// What is to be done: `all` runs all, nothing what is quick, `real` compares each real failure with itself, and
/// `table` and `json` tell what the last run found.
const SCOPE: &str = "PLAYDEAD_FIDELITY";
/// Rows at once: they mostly wait for the kernel's timers, each in up to five sets of namespaces.
const ROWS_AT_ONCE: usize = 4;

fn main() -> ExitCode {
    if std::env::var_os(peer::ROLE).is_some() {
        peer::run();
    }
    let scope = std::env::var(SCOPE).unwrap_or_default();
    if let Some(document) = report::print(&scope) {
        return document;
    }
    let mut arguments = Arguments::from_args();
    arguments.test_threads.get_or_insert(ROWS_AT_ONCE);
    let mut trials = if scope.is_empty() { vec![quick_rows()] } else { all_rows() };
    trials.push(Trial::test("mutations", || check_all(mutation::ALL, Mutation::check)));
    trials.push(Trial::test("named-differences-are-about-cells", || {
        let cells: Vec<_> = cell::Cell::all().map(|cell| cell.name()).collect();
        known::check(&cells).map_err(Into::into)
    }));
    libtest_mimic::run(&arguments, trials).exit_code()
}

fn quick_rows() -> Trial {
    let quick: Vec<_> = rows().filter(|(failure, _)| failure.fast).collect();
    Trial::test("quick-rows", move || check_all(&quick, |(failure, location)| row::check(failure, *location)))
}

fn all_rows() -> Vec<Trial> {
    let trial = |(failure, location): (&'static Failure, Location)| {
        Trial::test(failure.row(location), move || row::check(failure, location).map_err(Into::into))
    };
    rows().map(trial).collect()
}

/// The longest rows come first.
fn rows() -> impl Iterator<Item = (&'static Failure, Location)> {
    let mut failures: Vec<_> = failures::ALL.iter().collect();
    failures.sort_by_key(|failure| std::cmp::Reverse(failure.timeout));
    failures.into_iter().flat_map(|failure| failure.locations.iter().map(move |location| (failure, *location)))
}

/// Checks the cases concurrently, unless the CPUs are emulated, and reports all errors.
fn check_all<C: Sync>(cases: &[C], check: impl Fn(&C) -> Result<(), String> + Sync) -> Result<(), Failed> {
    let results = if pace::is_slow() { cases.iter().map(check).collect() } else { concurrently(cases, check) };
    let errors: Vec<_> = results.into_iter().filter_map(Result::err).collect();
    if errors.is_empty() { Ok(()) } else { Err(errors.join("\n").into()) }
}
