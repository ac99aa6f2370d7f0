//! `playdead renew`.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::Result;

use super::args::RenewArgs;
use super::moment;
use super::out::{self, Outcome};
use super::selection::Selection;
use crate::fault::{in_place, time};
use crate::ops::{self, RenewReport, RenewRequest, Scope};

pub(super) fn run(selection: &Selection, args: &RenewArgs, json: bool) -> Result<ExitCode> {
    moment::check_and_wait(args.at)?;
    let report =
        ops::renew(selection.scope(Scope::Nearby)?, &RenewRequest { name: args.name.clone(), lease: args.lease })?;
    out::print_partial(&render(&report), !report.places.is_empty(), report.errors, json)
}

pub(super) fn render(report: &RenewReport) -> Outcome {
    let lease = time::text(Duration::from_millis(report.left_ms));
    let line = |place: &String| format!("renewed {} {}: expires in {lease}\n", report.name, in_place(place));
    Outcome::new(report.places.iter().map(line).collect(), out::document(report))
}
