//! `playdead renew`.

use anyhow::Result;

use crate::cli::args::RenewArgs;
use crate::cli::selection::Selection;
use crate::cli::{out, privileges, start_time};
use crate::error::Exit;
use crate::ops::{RenewRequest, SearchSelector};
use crate::render;

pub(in crate::cli) fn run(selection: &Selection, args: &RenewArgs, json: bool) -> Result<Exit> {
    let search = selection.search(SearchSelector::Nearby);
    let executor = privileges::for_search(&selection.cluster, &search)?;
    start_time::check_and_wait(args.at)?;
    let report = executor.renew(search, RenewRequest { name: args.name.clone(), lease: args.lease })?;
    out::print_partial(&render::renew::render(&report), !report.places.is_empty(), report.errors, json)
}
