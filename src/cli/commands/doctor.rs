//! `playdead doctor`.

use anyhow::Result;

use crate::cli::privileges;
use crate::cli::selection::Selection;
use crate::error::Exit;
use crate::ops::Credentials;
use crate::render;

pub(in crate::cli) fn run(Selection { cluster, selectors, .. }: &Selection, json: bool) -> Result<Exit> {
    let findings = privileges::if_available(cluster, selectors, Credentials::default())?.doctor(selectors.clone())?;
    render::doctor::render(&findings).print(json)
}
