//! `playdead heal`.

use anyhow::Result;

use crate::cli::args::{HealArgs, entries};
use crate::cli::selection::Selection;
use crate::cli::{out, privileges, start_time};
use crate::error::Exit;
use crate::ops::{HealRequest, SearchSelector};
use crate::render;

pub(in crate::cli) fn run(selection: &Selection, args: &HealArgs, json: bool) -> Result<Exit> {
    // With remote nodes, `--everywhere` must not heal this host instead.
    let is_everywhere = args.everywhere && !selection.selectors.iter().any(|place| place.is_remote(&selection.cluster));
    let search = if is_everywhere { SearchSelector::Everywhere } else { selection.search(SearchSelector::Nearby) };
    let executor = privileges::for_search(&selection.cluster, &search)?;
    start_time::check_and_wait(args.at)?;
    let request = HealRequest {
        names: entries(&args.names),
        wait: args.wait,
        require_hits: args.hits.setting(),
        strict: args.strict,
        ..HealRequest::default()
    };
    let mut report = executor.heal(search, request)?;
    if let Some(socket) = report.socket.take() {
        socket.close_in_background();
    }
    let rendered = render::heal::render(&report, args.names.is_empty());
    out::print_partial(&rendered, !report.healed.is_empty(), report.errors, json)
}
