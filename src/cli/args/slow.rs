//! `playdead slow`.

use std::time::Duration;

use clap::Args;

use super::fault::FaultArgs;
use crate::fault::time::pause;
use crate::fault::{Percent, Shape, parse_mtu, parse_rate};

const SLOW_FOR_HELP: &str = "Heal after this long (e.g. 500ms, 30s, 2m).

The time counts from the injection. playdead stays in the foreground until then, or until COMMAND exits.";

#[derive(Debug, Clone, Args)]
#[command(mut_arg("connects_to", |arg| arg.hide(true)))]
#[command(mut_arg("connections", |arg| arg.hide(true)))]
#[command(mut_arg("hold", |arg| arg.hide(true)))]
#[command(mut_arg("cycles", |arg| arg.hide_short_help(true)))]
#[command(mut_arg("no_require_hits", |arg| arg.hide_short_help(true)))]
#[command(mut_arg("lease", |arg| arg.long_help(SLOW_FOR_HELP)))]
#[command(mut_arg("dry_run", |arg| arg.long_help(None)))]
pub(crate) struct SlowArgs {
    /// Delay in each direction (e.g. 100ms).
    ///
    /// With 200ms, a round trip grows by 400 ms, or by 200 ms if --direction selects one direction. The maximum is 10m.
    #[arg(long, value_name = "DURATION", value_parser = delay)]
    delay: Option<Duration>,
    /// Randomly vary the delay by up to this much either way.
    ///
    /// Packets stay in order. If the value exceeds --delay, a negative delay counts as zero. The maximum is 10m.
    #[arg(long, value_name = "DURATION", value_parser = delay)]
    delay_jitter: Option<Duration>,
    /// Bandwidth in each direction (e.g. 500kbit, 10mbit).
    ///
    /// The rate includes Ethernet headers, and ranges from 1kbit to 100gbit. Packets are dropped once 100 ms of
    /// data is waiting.
    #[arg(long, value_name = "RATE", value_parser = parse_rate)]
    rate: Option<u64>,
    /// Percentage of packets that skip the delay.
    ///
    /// These packets overtake the delayed ones, so this option needs --delay.
    #[arg(long, value_name = "PERCENT")]
    reorder: Option<Percent>,
    /// Percentage of packets that arrive twice.
    #[arg(long, value_name = "PERCENT")]
    duplicate: Option<Percent>,
    /// Percentage of packets in which one bit is flipped.
    #[arg(long, value_name = "PERCENT")]
    corrupt: Option<Percent>,
    /// Drop larger IP packets without an ICMP error.
    ///
    /// This simulates a path MTU black hole: connections open, but large transfers hang.
    #[arg(long, value_name = "BYTES", value_parser = parse_mtu)]
    mtu: Option<u16>,
    #[command(flatten)]
    pub(crate) fault: FaultArgs,
}

/// Suggests milliseconds for a bare number, where other durations suggest seconds.
fn delay(text: &str) -> Result<Duration, String> {
    let with_unit = format!("{text}ms");
    pause(text)
        .map_err(|error| pause(&with_unit).map_or(error, |_| format!("the unit is missing; use e.g. {with_unit}")))
}

impl SlowArgs {
    pub(crate) fn shape(&self) -> Shape {
        Shape {
            delay: self.delay.unwrap_or_default(),
            jitter: self.delay_jitter.unwrap_or_default(),
            rate: self.rate,
            reorder: self.reorder.unwrap_or_default(),
            duplicate: self.duplicate.unwrap_or_default(),
            corrupt: self.corrupt.unwrap_or_default(),
            mtu: self.mtu,
        }
    }
}
