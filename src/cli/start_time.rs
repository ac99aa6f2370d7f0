//! `--at TIME`: a time of the wall clock, at which several hosts can change together.

use anyhow::Result;
use jiff::Timestamp;

use super::out;
use crate::error::Usage;
use crate::linux::timer::is_synchronized;
use crate::ops::wait_until;

/// Rejects a time in the past, and warns about an unsynchronized clock.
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

pub(super) fn check_and_wait(at: Option<Timestamp>) -> Result<()> {
    check(at)?;
    at.map_or(Ok(()), wait_until)
}
