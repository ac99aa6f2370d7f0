//! `playdead doctor`.

use std::process::ExitCode;

use anyhow::Result;

use super::privileges;
use super::selection::Selection;
use crate::render;

pub(super) fn run(Selection { cluster, places, .. }: &Selection, json: bool) -> Result<ExitCode> {
    let findings = privileges::for_doctor(cluster, places)?.doctor(places.clone())?;
    render::doctor::render(&findings).print(json)
}
