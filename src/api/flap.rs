//! The schedule of [`Fault::flap`](super::Fault::flap) and [`Partition::flap`](super::Partition::flap).

use std::time::Duration;

use crate::fault::{FlapSchedule, Lifetime};
use crate::inject::apply_flap;

/// When a flapping fault is active. It starts with a down phase, and is active when `inject` returns.
///
/// Set both [`up`](Self::up) and [`down`](Self::down). `inject` rejects invalid options with
/// [`ErrorKind::Usage`](super::ErrorKind::Usage). A thread of this process follows the schedule, so the fault ends
/// with the process. It cannot be renewed or replaced.
///
/// ```
/// use playdead::{Fault, Flap};
/// use std::time::Duration;
///
/// let flap = Flap::new().down(Duration::from_millis(500)).up(Duration::from_secs(1)).cycles(10);
/// let fault = Fault::dead_host("10.0.0.12").flap(flap);
/// ```
#[derive(Debug, Clone, Copy, Default)]
pub struct Flap {
    up: Duration,
    down: Duration,
    jitter: u8,
    seed: Option<u64>,
    cycles: Option<u64>,
}

impl Flap {
    /// Creates a schedule with no options set.
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets how long the peer is healthy in each cycle. The minimum is 1 ms.
    #[must_use]
    pub fn up(self, up: Duration) -> Self {
        Self { up, ..self }
    }

    /// Sets how long the fault is active in each cycle. The minimum is 1 ms.
    #[must_use]
    pub fn down(self, down: Duration) -> Self {
        Self { down, ..self }
    }

    /// Randomly varies each phase by up to `percent`, from 0 to 90.
    #[must_use]
    pub fn jitter(self, percent: u8) -> Self {
        Self { jitter: percent, ..self }
    }

    /// Makes the [jitter](Self::jitter) the same in every run.
    #[must_use]
    pub fn seed(self, seed: u64) -> Self {
        Self { seed: Some(seed), ..self }
    }

    /// Stops after this many cycles. By default, the fault flaps until it is healed.
    #[must_use]
    pub fn cycles(self, cycles: u64) -> Self {
        Self { cycles: Some(cycles), ..self }
    }

    pub(super) fn schedule(self, lifetime: &mut Lifetime) -> anyhow::Result<FlapSchedule> {
        let Self { up, down, jitter, seed, cycles } = self;
        let seed = seed.unwrap_or_else(|| fastrand::u64(..));
        apply_flap(FlapSchedule { up, down, jitter, seed, cycles, total: None }, lifetime)
    }
}
