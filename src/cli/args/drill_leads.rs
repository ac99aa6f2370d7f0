//! The options of `playdead drill` for two copies of a service.

use std::time::Duration;

use clap::Args;

use crate::drill::{Coordinator, PairOptions, PairPlan};
use crate::fault::time::duration;

const LEADERS: &str = "Leader election";
const DEFAULT_READY_WITHIN: Duration = Duration::from_secs(90);

#[derive(Debug, Clone, Args)]
pub(crate) struct DrillLeadsArgs {
    /// Test two copies with this check, which exits with 0 on the leader.
    ///
    /// The check is a shell command that must ask its own copy, never the server. Needs --etcd, or --server and --ttl.
    /// With --server, it excludes --request.
    #[arg(long, value_name = "COMMAND", value_parser = check_command)]
    #[arg(help_heading = LEADERS)]
    pub(crate) leads: Option<String>,
    /// Shell command that exits with 0 once the standby can take over.
    ///
    /// It runs only while no fault is active. By default, the standby is ready 3s after it has connected to the server
    /// or etcd.
    #[arg(long, value_name = "COMMAND", requires = "leads", value_parser = check_command)]
    #[arg(help_heading = LEADERS, hide_short_help = true)]
    ready: Option<String>,
    /// How long the standby may take to become ready [default: 90s].
    #[arg(long, value_name = "DURATION", requires = "leads", value_parser = duration)]
    #[arg(help_heading = LEADERS, hide_short_help = true)]
    ready_within: Option<Duration>,
    /// TTL of the leader's lock [default with --etcd: longest lease TTL].
    ///
    /// Required with --server. With --etcd, it is required if the copies have no lease, or one with a TTL above 60s.
    #[arg(long, value_name = "DURATION", requires = "leads", value_parser = duration)]
    #[arg(help_heading = LEADERS, hide_short_help = true)]
    pub(super) ttl: Option<Duration>,
}

pub(super) fn check_command(text: &str) -> Result<String, String> {
    if text.trim().is_empty() {
        return Err("the command is empty; check for an empty shell variable".into());
    }
    Ok(text.to_owned())
}

impl DrillLeadsArgs {
    /// `None` without `--leads`.
    pub(super) fn options(
        &self,
        coordinator: Coordinator,
        plans: Vec<&'static PairPlan>,
        command: String,
    ) -> Option<PairOptions> {
        Some(PairOptions {
            plans,
            coordinator,
            command,
            leads: self.leads.clone()?,
            ready: self.ready.clone(),
            ready_within: self.ready_within.unwrap_or(DEFAULT_READY_WITHIN),
            ttl: self.ttl,
        })
    }
}
