//! The options of a `slow` fault.

use std::fmt;
use std::ops::RangeInclusive;
use std::str::FromStr;
use std::time::Duration;

use derive_more::Display;

use crate::fault::time;

const MAX_DELAY: Duration = Duration::from_secs(600);
/// Bits per second.
const RATES: RangeInclusive<u64> = 1_000..=100_000_000_000;
/// SI prefixes, as in `tc`. The largest comes first.
const RATE_UNITS: [(&str, u64); 4] = [("gbit", 1_000_000_000), ("mbit", 1_000_000), ("kbit", 1_000), ("bit", 1)];
/// The smallest MTU that IPv4 allows.
const MIN_MTU: u16 = 68;

/// What a slow link does to the packets of each affected direction. The default changes nothing.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Shape {
    /// The time added to each packet.
    pub delay: Duration,
    /// Varies the delay uniformly by up to this much either way, without reordering packets. A negative result
    /// counts as zero, as in netem.
    pub jitter: Duration,
    /// The bandwidth in bits per second, including Ethernet headers.
    pub rate: Option<u64>,
    /// The share of packets that skip the delay.
    pub reorder: Percent,
    /// The share of packets that arrive twice.
    pub duplicate: Percent,
    /// The share of packets in which one bit is flipped.
    pub corrupt: Percent,
    /// Larger IP packets are dropped without an ICMP error.
    pub mtu: Option<u16>,
}

impl Shape {
    /// A link that only delays packets.
    pub const fn with_delay(delay: Duration) -> Self {
        let none = Percent::ZERO;
        Self { delay, jitter: Duration::ZERO, rate: None, reorder: none, duplicate: none, corrupt: none, mtu: None }
    }

    /// Whether an option applies to single packets, so that the kernel must not pass several as one (GSO).
    pub fn is_per_packet(&self) -> bool {
        *self != Self { delay: self.delay, jitter: self.jitter, ..Self::default() }
    }

    /// Validates the options and their combination.
    ///
    /// # Errors
    /// Fails if no option is set, a value is out of range, or an option lacks the delay that it needs.
    pub fn check(&self) -> Result<(), String> {
        let error = if *self == Self::default() {
            "slow needs at least one of --delay, --rate, --duplicate, --corrupt and --mtu"
        } else if self.delay > MAX_DELAY {
            "--delay must not exceed 10m"
        } else if self.jitter > MAX_DELAY {
            "--delay-jitter must not exceed 10m"
        } else if self.reorder != Percent::ZERO && self.delay.is_zero() {
            "--reorder needs --delay, because a reordered packet skips the delay"
        } else if self.rate.is_some_and(|rate| !RATES.contains(&rate)) {
            "--rate must be from 1kbit to 100gbit"
        } else if self.mtu.is_some_and(|mtu| mtu < MIN_MTU) {
            "--mtu must be from 68 to 65535"
        } else {
            return Ok(());
        };
        Err(error.into())
    }

    /// The options that are set, with the names and values of the command line.
    pub fn options(&self) -> Vec<(&'static str, String)> {
        let mut options = Vec::new();
        for (name, time) in [("delay", self.delay), ("delay-jitter", self.jitter)] {
            if !time.is_zero() {
                options.push((name, time_text(time)));
            }
        }
        if let Some(rate) = self.rate {
            options.push(("rate", in_largest_unit(rate, RATE_UNITS)));
        }
        for (name, share) in [("reorder", self.reorder), ("duplicate", self.duplicate), ("corrupt", self.corrupt)] {
            if share != Percent::ZERO {
                options.push((name, share.to_string()));
            }
        }
        if let Some(mtu) = self.mtu {
            options.push(("mtu", mtu.to_string()));
        }
        options
    }
}

/// Formats the options as `NAME=VALUE,...`. A valid shape fits into a metadata field.
impl fmt::Display for Shape {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let options: Vec<_> = self.options().into_iter().map(|(name, value)| format!("{name}={value}")).collect();
        f.write_str(&options.join(","))
    }
}

impl FromStr for Shape {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut shape = Self::default();
        for option in text.split(',').filter(|option| !option.is_empty()) {
            let (name, value) = option.split_once('=').unwrap_or((option, ""));
            match name {
                "delay" => shape.delay = time::pause(value)?,
                "delay-jitter" => shape.jitter = time::pause(value)?,
                "rate" => shape.rate = Some(parse_rate(value)?),
                "reorder" => shape.reorder = value.parse()?,
                "duplicate" => shape.duplicate = value.parse()?,
                "corrupt" => shape.corrupt = value.parse()?,
                "mtu" => shape.mtu = Some(parse_mtu(value)?),
                _ => {
                    return Err(format!(
                        "unknown option {name:?}; expected delay, delay-jitter, rate, reorder, duplicate, corrupt or mtu"
                    ));
                }
            }
        }
        Ok(shape)
    }
}

/// Uses the largest unit that keeps the value exact.
fn time_text(time: Duration) -> String {
    let units = [("s", 1_000_000_000), ("ms", 1_000_000), ("us", 1_000), ("ns", 1)];
    in_largest_unit(u64::try_from(time.as_nanos()).unwrap_or(u64::MAX), units)
}

fn in_largest_unit(value: u64, units: [(&str, u64); 4]) -> String {
    let (unit, size) = units.into_iter().find(|(_, size)| value.is_multiple_of(*size)).unwrap_or(units[3]);
    format!("{}{unit}", value / size)
}

/// Parses a bandwidth such as `1mbit` or `2.5Gbit/s` into bits per second.
///
/// # Errors
/// Fails on any other unit, because `mbps` means bytes to `tc` and bits to most people.
pub fn parse_rate(text: &str) -> Result<u64, String> {
    let lower = text.trim().to_ascii_lowercase();
    let lower = lower.strip_suffix("/s").unwrap_or(&lower);
    #[expect(clippy::cast_precision_loss, clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "checked")]
    let in_unit = |(unit, bits): (&str, u64)| {
        let rate = (lower.strip_suffix(unit)?.trim_end().parse::<f64>().ok()? * bits as f64).round() as u64;
        RATES.contains(&rate).then_some(rate)
    };
    let rate = RATE_UNITS.into_iter().find_map(in_unit);
    rate.ok_or_else(|| format!("invalid rate {text:?}; use 1kbit to 100gbit, e.g. 500kbit or 10mbit"))
}

/// Parses a packet size in bytes.
///
/// # Errors
/// Fails if it is not a valid MTU.
pub fn parse_mtu(text: &str) -> Result<u16, String> {
    let mtu = text.parse().ok().filter(|mtu| *mtu >= MIN_MTU);
    mtu.ok_or_else(|| format!("invalid MTU {text:?}; use {MIN_MTU} to 65535"))
}

/// A percentage from 0 to 100, in steps of 0.01.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Display)]
#[display("{}%", f64::from(*_0) / 100.0)]
pub struct Percent(u32);

impl Percent {
    /// 0%.
    pub const ZERO: Self = Self(0);

    /// Returns `None` if the value is out of range or is not a multiple of 0.01.
    pub fn new(percent: f64) -> Option<Self> {
        let per_myriad = (percent * 100.0).round();
        let is_valid = (0.0..=10_000.0).contains(&per_myriad) && (percent * 100.0 - per_myriad).abs() < 1e-6;
        #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "checked to be 0 to 10,000")]
        is_valid.then_some(Self(per_myriad as u32))
    }

    /// Hundredths of a percent.
    pub fn per_myriad(self) -> u32 {
        self.0
    }
}

/// The percent sign is optional.
impl FromStr for Percent {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let percent = text.strip_suffix('%').unwrap_or(text).parse().ok().and_then(Self::new);
        percent.ok_or_else(|| format!("invalid percentage {text:?}; use 0 to 100 in steps of 0.01"))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn the_options_keep_the_spelling_of_the_command_line() {
        let text = "delay=100ms,delay-jitter=250us,rate=1mbit,reorder=5%,duplicate=1%,corrupt=0.1%,mtu=1200";
        let shape: Shape = text.parse().unwrap();
        assert_eq!((shape.to_string().as_str(), shape.check()), (text, Ok(())));
        assert_eq!((shape.rate, shape.corrupt.per_myriad()), (Some(1_000_000), 10));
    }

    #[test]
    fn a_rate_is_in_bits_with_si_prefixes() {
        for (text, rate) in [("2.5Gbit/s", 2_500_000_000), ("64 kbit", 64_000), ("9600bit", 9600)] {
            assert_eq!(parse_rate(text), Ok(rate), "{text}");
        }
        for text in ["1mbps", "1000", "1MB", "0mbit", "-1mbit", "nanmbit", "infgbit", "101gbit", ""] {
            assert!(parse_rate(text).is_err(), "{text}");
        }
    }

    #[test]
    fn an_option_without_effect_is_rejected() {
        for (text, reason) in [
            ("", "at least one"),
            ("delay=0ms,corrupt=0", "at least one"),
            ("delay=1ms,delay-jitter=11m", "--delay-jitter must not exceed 10m"),
            ("reorder=5%", "--reorder needs --delay"),
            ("delay=11m", "10m"),
        ] {
            assert!(text.parse::<Shape>().unwrap().check().unwrap_err().contains(reason), "{text}");
        }
    }

    proptest! {
        #[test]
        fn a_valid_shape_survives_its_metadata_field(
            nanos in 1..=600_000_000_000u64, rate in RATES, share in 0..=10_000u32, mtu in MIN_MTU..
        ) {
            let delay = Duration::from_nanos(nanos);
            let share = Percent(share);
            let rate = Some(rate);
            let mtu = Some(mtu);
            let shape = Shape { delay, jitter: delay, rate, reorder: share, duplicate: share, corrupt: share, mtu };
            prop_assert!(shape.to_string().len() <= 126);
            prop_assert_eq!(shape.to_string().parse(), Ok(shape));
        }
    }
}
