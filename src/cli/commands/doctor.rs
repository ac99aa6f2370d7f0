//! `playdead doctor`.

use std::process::ExitCode;

use anyhow::Result;

use crate::cli::privileges;
use crate::cli::selection::Selection;
use crate::render;

pub(in crate::cli) fn run(Selection { cluster, places, .. }: &Selection, json: bool) -> Result<ExitCode> {
    let findings = privileges::for_doctor(cluster, places)?.doctor(places.clone())?;
    render::doctor::render(&findings).print(json)
}
