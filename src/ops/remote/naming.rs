//! Finds a free name for a fault on remote hosts.

use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};

use super::host::Host;
use crate::error::{NameTaken, is_of};
use crate::fault::Name;

/// How long to keep starting again while other controllers take the chosen names.
const RETRY_TIMEOUT: Duration = Duration::from_secs(30);
/// The delay is random, so that two controllers do not each win on some hosts again.
const MAX_RETRY_DELAY: Duration = Duration::from_millis(200);

/// The derived name of a partition, with a suffix if one of the hosts has a share of that name.
pub(super) fn free_name(derived: &Name, hosts: &[Host]) -> Result<Name> {
    let is_free = |name: &Name| hosts.iter().flat_map(|host| &host.hello.partitions).all(|(taken, _)| taken != name);
    let free = std::iter::successors(Some(derived.clone()), Name::next_twin).find(is_free);
    free.with_context(|| format!("too many partitions like {derived} are active; use --name"))
}

/// Retries `attempt` while another fault takes the name between its choice and the commit.
pub(super) fn retry_while_taken<T>(mut attempt: impl FnMut() -> Result<T>) -> Result<T> {
    let deadline = Instant::now() + RETRY_TIMEOUT;
    loop {
        match attempt() {
            Err(error) if is_of::<NameTaken>(&error) && Instant::now() < deadline => {
                log::debug!("starting again: {error:#}");
            }
            other => return other,
        }
        sleep(MAX_RETRY_DELAY.mul_f64(fastrand::f64()));
    }
}
