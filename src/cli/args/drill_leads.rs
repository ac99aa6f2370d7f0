//! The options of `playdead drill --etcd` for two copies of a service.

use std::time::Duration;

use clap::Args;

use crate::drill::{PairFailure, PairOptions};
use crate::fault::time::duration;

const LEADS: &str = "Leader election";
const DEFAULT_READY_WITHIN: Duration = Duration::from_secs(90);

// clap waives `requires` if a peer is given, because a peer conflicts with `--etcd`.
#[derive(Debug, Clone, Args)]
pub(crate) struct DrillLeadsArgs {
    /// Run two copies; this shell command exits with 0 if its copy leads.
    #[arg(long, value_name = "COMMAND", requires_all = ["etcd", "command"], value_parser = check_command)]
    #[arg(conflicts_with = "peers", help_heading = LEADS)]
    pub(crate) leads: Option<String>,
    /// Shell command that exits with 0 once a standby can take over.
    #[arg(long, value_name = "COMMAND", requires = "leads", value_parser = check_command)]
    #[arg(conflicts_with = "peers", help_heading = LEADS, hide_short_help = true)]
    ready: Option<String>,
    /// How long a standby may take to become ready [default: 90s].
    #[arg(long, value_name = "DURATION", requires = "leads", value_parser = duration)]
    #[arg(conflicts_with = "peers", help_heading = LEADS, hide_short_help = true)]
    ready_within: Option<Duration>,
    /// TTL of the leader's lock [default: that of the longest lease].
    #[arg(long, value_name = "DURATION", requires = "leads", value_parser = duration)]
    #[arg(conflicts_with = "peers", help_heading = LEADS, hide_short_help = true)]
    ttl: Option<Duration>,
}

pub(super) fn check_command(text: &str) -> Result<String, String> {
    if text.trim().is_empty() {
        return Err("the command is empty; check for an empty shell variable".into());
    }
    Ok(text.to_owned())
}

impl DrillLeadsArgs {
    /// `None` without `--leads`.
    pub(super) fn options(&self, rounds: Vec<PairFailure>) -> Option<PairOptions> {
        Some(PairOptions {
            rounds,
            leads: self.leads.clone()?,
            ready: self.ready.clone(),
            ready_within: self.ready_within.unwrap_or(DEFAULT_READY_WITHIN),
            ttl: self.ttl,
        })
    }
}
