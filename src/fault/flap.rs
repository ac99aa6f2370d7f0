//! The schedule of a flapping fault.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::time::{MAX_DURATION, MIN_DURATION};

/// When a flapping fault is active. It starts active and ends inactive.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FlapSchedule {
    /// How long the fault is inactive in each cycle.
    pub up: Duration,
    /// How long the fault is active in each cycle.
    pub down: Duration,
    /// Random variation of `up` and `down`, in percent, at most 90.
    pub jitter: u8,
    /// The seed for the jitter.
    pub seed: u64,
    /// The number of cycles, or `None` for no limit.
    pub cycles: Option<u64>,
    /// The total duration, or `None` for no limit.
    pub total: Option<Duration>,
}

/// A transition between active and inactive.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Edge {
    /// The time since the start.
    pub at: Duration,
    /// Whether the fault becomes active.
    pub down: bool,
}

impl FlapSchedule {
    pub(crate) const MAX_JITTER: u8 = 90;

    /// Applies the limits of the command line's options.
    pub(crate) fn check(&self) -> Result<(), String> {
        let is_valid = |time: &Duration| (MIN_DURATION..=MAX_DURATION).contains(time);
        if ![self.up, self.down].iter().chain(&self.total).all(is_valid) {
            return Err("a flap needs up and down times, and each of its times must be from 1ms to one year".into());
        }
        if self.jitter > Self::MAX_JITTER {
            return Err(format!("the jitter of a flap must be from 0 to {} percent", Self::MAX_JITTER));
        }
        if self.cycles == Some(0) {
            return Err("a flap needs at least one cycle".into());
        }
        Ok(())
    }

    /// Returns every transition in order. Times count from the start, so that delays do not accumulate.
    pub fn edges(&self) -> impl Iterator<Item = Edge> {
        let schedule = *self;
        let mut rng = fastrand::Rng::with_seed(self.seed);
        let mut vary = move |time: Duration| {
            let share = f64::from(schedule.jitter) / 100.0;
            time.mul_f64(1.0 + share * (2.0 * rng.f64() - 1.0))
        };
        let mut at = Duration::ZERO;
        let mut cycle = 0;
        let end = self.total.unwrap_or(Duration::MAX);
        std::iter::from_fn(move || {
            if at >= end || schedule.cycles.is_some_and(|cycles| cycle >= cycles) {
                return None;
            }
            let down = Edge { at, down: true };
            let up = Edge { at: at.saturating_add(vary(schedule.down)).min(end), down: false };
            at = up.at.saturating_add(vary(schedule.up));
            cycle += 1;
            Some([down, up])
        })
        .flatten()
    }

    /// The longest time for which the fault can be continuously active.
    pub fn longest_down(&self) -> Duration {
        self.down.mul_f64(1.0 + f64::from(self.jitter) / 100.0)
    }
}

/// A summary of measured delays.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct LatencyStats {
    /// The median delay.
    pub median: Duration,
    /// The longest delay.
    pub max: Duration,
}

impl LatencyStats {
    /// Both values are zero if `times` is empty.
    pub fn of(times: impl Iterator<Item = Duration>) -> Self {
        let mut times: Vec<_> = times.collect();
        times.sort_unstable();
        let median = times.get(times.len() / 2).copied().unwrap_or_default();
        Self { median, max: times.last().copied().unwrap_or_default() }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn schedule(up: u64, down: u64) -> FlapSchedule {
        let ms = Duration::from_millis;
        FlapSchedule { up: ms(up), down: ms(down), jitter: 0, seed: 1, cycles: None, total: None }
    }

    #[test]
    fn it_comes_first_and_goes_last() {
        let at =
            |schedule: FlapSchedule| schedule.edges().map(|edge| (edge.at.as_millis(), edge.down)).collect::<Vec<_>>();
        let three = [(0, true), (30, false), (100, true), (130, false)];
        assert_eq!(at(FlapSchedule { cycles: Some(2), ..schedule(70, 30) }), three);
        let total = Some(Duration::from_millis(110));
        assert_eq!(at(FlapSchedule { total, ..schedule(70, 30) }), [(0, true), (30, false), (100, true), (110, false)]);
        assert_eq!(at(FlapSchedule { total: Some(Duration::from_millis(100)), ..schedule(70, 30) }), three[..2]);
        assert_eq!(schedule(50, 50).edges().nth(599).unwrap().at, Duration::from_millis(29_950));
    }

    #[test]
    fn of_many_times_the_middle_and_the_last_count() {
        let of = |ms: &[u64]| LatencyStats::of(ms.iter().map(|ms| Duration::from_millis(*ms)));
        assert_eq!(of(&[9, 1, 5]), LatencyStats { median: Duration::from_millis(5), max: Duration::from_millis(9) });
        assert_eq!(of(&[]), LatencyStats::default());
    }

    proptest! {
        #[test]
        fn each_time_stays_within_the_jitter_and_the_seed_repeats_it(seed: u64, jitter in 0u8..=90) {
            let schedule = FlapSchedule { jitter, seed, cycles: Some(50), ..schedule(70, 30) };
            let edges: Vec<_> = schedule.edges().collect();
            prop_assert_eq!(&schedule.edges().collect::<Vec<_>>(), &edges);
            for pair in edges.windows(2) {
                let planned = if pair[0].down { schedule.down } else { schedule.up };
                let lasted = pair[1].at.saturating_sub(pair[0].at);
                let share = lasted.as_secs_f64() / planned.as_secs_f64();
                prop_assert!((share - 1.0).abs() <= f64::from(jitter) / 100.0 + 1e-6, "{}", share);
                prop_assert!(!pair[0].down || lasted <= schedule.longest_down());
            }
        }
    }
}
