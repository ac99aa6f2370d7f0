//! `playdead status`.

use anyhow::Result;

use crate::cli::selection::Selection;
use crate::cli::{out, privileges};
use crate::error::Exit;
use crate::ops::SearchSelector;
use crate::render;

pub(in crate::cli) fn run(selection: &Selection, watch: bool, json: bool) -> Result<Exit> {
    let search = selection.search(SearchSelector::Everywhere);
    let executor = privileges::for_search(&selection.cluster, &search)?;
    out::watch(watch, json, || {
        let report = executor.status(search.clone())?;
        out::notes(&report.notes);
        let has_result = report.errors.is_empty() || !report.faults.is_empty();
        let rendered = if has_result { Some(render::status::render(&report)) } else { None };
        Ok((rendered, report.errors))
    })
}
