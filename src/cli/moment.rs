//! `--at TIME`: a moment of the wall clock, so that any engine can have many machines change at once.

use std::time::Duration;

use anyhow::Result;
use jiff::Timestamp;

use super::out;
use crate::error::Usage;
use crate::linux::timer::{is_synchronized, wait_for_wall_clock};

/// Checks it before anything is planned.
pub(super) fn check(at: Option<Timestamp>) -> Result<()> {
    let Some(at) = at else { return Ok(()) };
    let now = Timestamp::now();
    if at <= now {
        return Err(Usage(format!("--at {at} is in the past; the current time is {now}")).into());
    }
    if !is_synchronized() {
        out::note("this host's clock is not synchronized, so --at may fire at a different time than on other hosts");
    }
    Ok(())
}

/// Checks it, and waits for it, if there is one.
pub(super) fn check_and_wait(at: Option<Timestamp>) -> Result<()> {
    check(at)?;
    at.map_or(Ok(()), wait)
}

pub(super) fn wait(at: Timestamp) -> Result<()> {
    wait_for_wall_clock(Duration::try_from(at.duration_since(Timestamp::UNIX_EPOCH)).unwrap_or_default())
}
