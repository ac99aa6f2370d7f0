//! Sends a few packets, spread over the timeout.

use std::time::Instant;

use anyhow::Result;

use super::trace::Trace;
use super::{Options, Outcome};

/// The number of packets. ICMP errors are limited to a burst of six and then one per second and peer. Spreading several
/// packets over the timeout gets an error even if other clients compete for them.
const PACKETS: u32 = 4;

/// Sends at even intervals until an outcome is known, or the time is over.
///
/// `send` receives the packet's number, starting at 1, and returns an outcome if it fails. `answer` waits until the
/// given time.
pub(super) fn exchange(
    trace: &mut Trace,
    how: &Options,
    send: impl Fn(&mut Trace, u32) -> Result<Option<Outcome>>,
    answer: impl Fn(&mut Trace, Instant) -> Result<Option<Outcome>>,
) -> Result<Outcome> {
    let start = Instant::now();
    for turn in 1..=PACKETS {
        if let Some(failed) = send(trace, turn)? {
            return Ok(failed);
        }
        trace.sent();
        let until = start + how.timeout * turn / PACKETS;
        if let Some(outcome) = answer(trace, until)? {
            return Ok(outcome);
        }
    }
    Ok(Outcome::Silence)
}
