//! `playdead storm`.

use std::ffi::OsString;
use std::time::Duration;

use clap::Args;

use super::run::PlayArgs;
use crate::fault::time::duration;
use crate::scenario::StormKind;

#[derive(Debug, Clone, Args)]
pub(crate) struct StormArgs {
    /// Failures to choose from: any of the seven fault kinds, `partition`, `kill` and `pause`. The default is
    /// `dead-host`, plus `partition` if there are several members, and `kill` if playdead can kill and start each of
    /// them.
    #[arg(long, value_enum, value_name = "KIND", value_delimiter = ',')]
    pub(crate) kinds: Vec<StormKind>,
    /// Begin a fault each time that this time has passed. It lasts for a quarter to three quarters of it.
    #[arg(long, value_name = "D", default_value = "2s", value_parser = duration)]
    pub(crate) every: Duration,
    /// Make faults for this time, or until COMMAND ends.
    #[arg(long = "for", value_name = "D", default_value = "1h", value_parser = duration)]
    pub(crate) lasts: Duration,
    /// Then make no faults for this time, so that COMMAND can check its results: it finds the file
    /// `$PLAYDEAD_WORK/quiet`. Exits with 3 if the cluster does not recover within this time. A COMMAND
    /// that still runs at the end has failed, and is told to end (SIGTERM).
    #[arg(long, value_name = "D", default_value = "30s", value_parser = duration)]
    pub(crate) quiet_end: Duration,
    /// Run COMMAND on this node, in its network.
    #[arg(long, value_name = "NODE", requires = "command")]
    pub(crate) node: Option<String>,
    #[command(flatten)]
    pub(crate) play: PlayArgs,
    /// Run this meanwhile. The exit code is that of COMMAND, if it fails.
    #[arg(last = true, value_name = "COMMAND")]
    pub(crate) command: Vec<OsString>,
}
