//! `playdead storm`.

use std::ffi::OsString;
use std::time::Duration;

use clap::Args;
use clap::builder::EnumValueParser;

use super::list::Trimmed;
use super::run::PlayArgs;
use super::strict;
use crate::fault::time::{duration, pause};
use crate::scenario::StormKind;

#[derive(Debug, Clone, Args)]
#[command(mut_args(strict::described(strict::STORM)))]
pub(crate) struct StormArgs {
    /// Command to run during the storm (after --).
    ///
    /// If COMMAND fails, playdead passes on its exit code. If it succeeds before one fault has lasted as planned,
    /// playdead exits with 3. In a lab, so it does if COMMAND has no route to the members.
    #[arg(last = true, value_name = "COMMAND")]
    pub(crate) command: Vec<OsString>,
    /// How long to inject faults.
    ///
    /// The storm ends earlier if COMMAND exits.
    #[arg(long = "for", value_name = "DURATION", default_value = "1h", value_parser = duration)]
    pub(crate) lasts: Duration,
    /// Interval between faults.
    ///
    /// Each fault lasts between 25% and 75% of the interval.
    #[arg(long, value_name = "DURATION", default_value = "2s", value_parser = duration)]
    pub(crate) every: Duration,
    /// Faults to choose from, e.g. dead-host,partition,kill.
    ///
    /// The kinds are dead-host, dead-process, hung-process, hush, unreachable, rebooted, lossy, slow (200 ms in each
    /// direction), partition, kill (crash and restart a member) and pause (suspend and resume a member).
    ///
    /// The default is dead-host, plus partition if there are several members, plus kill if every member can be killed
    /// and started, plus pause with --compose. Containers in a nodes file are killed by default only if they have kill
    /// and start commands. The default leaves out kill if a member would lose its data, as on a tmpfs or an emptyDir,
    /// unless it has its own kill command.
    #[arg(long, ignore_case = true, value_name = "KIND", value_delimiter = ',')]
    #[arg(value_parser = Trimmed(EnumValueParser::<StormKind>::new()), hide_possible_values = true)]
    pub(crate) kinds: Vec<StormKind>,
    /// Length of the fault-free period at the end.
    ///
    /// playdead creates `$PLAYDEAD_WORK/quiet` to tell COMMAND to verify its results. If the cluster does not recover
    /// within this period, playdead exits with 3. If COMMAND is still running afterwards, it receives SIGTERM and the
    /// storm fails.
    ///
    /// The storm also waits this long for a healthy cluster before it starts. 0s skips both checks.
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = pause)]
    pub(crate) quiet_end: Duration,
    /// Run COMMAND in this node's network namespace.
    #[arg(long, value_name = "NODE", requires = "command")]
    pub(crate) node: Option<String>,
    #[command(flatten)]
    pub(crate) play: PlayArgs,
}
