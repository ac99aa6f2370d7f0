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
    /// drill runs two copies of the service against --server or the private cluster of --etcd, and tests their leader
    /// election; --kinds lists the rounds. Each round gets a new server or cluster, and new copies. copy2 starts once
    /// copy1 leads, and a copy that exits is restarted after 1s. With --server, --ttl is required and --request is not
    /// allowed. With --etcd and --request, the rounds with one copy run first.
    ///
    /// Each copy has its own host name and loopback, so all can use the same ports, but they share the file system and
    /// the process list. The service, --leads and --ready run on the copy's host. Besides `$PLAYDEAD_SERVER` or
    /// `ETCD_ENDPOINTS`, they get the copy's name in `$PLAYDEAD_COPY` (copy1, copy2 or, in three-copies, copy3), and
    /// the address at which the other copies reach it in `$PLAYDEAD_ADDRESS`. `$PLAYDEAD_WORK` is the copy's own
    /// directory, which survives its restarts. `$PLAYDEAD_SHARED` is a directory for all copies.
    ///
    /// The check is a shell command that runs for each copy every 0.25s, with a timeout of 3s. It should try the
    /// leader's work, such as a write, or ask this copy. Keep it quick, because two leaders can go unnoticed for about
    /// a second, or three runs of a slow check. If it reads a marker file, remove that file in the first line of the
    /// start script, because it outlives a kill.
    ///
    /// The check must also answer while its copy is cut off from the server or etcd. If it becomes slow or times out
    /// there, the copy may still be working, and the round is UNTESTED.
    ///
    /// The check must answer from the copy's own state. The server or etcd never names two leaders, so with a check
    /// that asks it, every service would pass. drill exits with 1 if the check connects to it, but cannot detect that
    /// inside a container. It also cannot detect a check that reads the leader's name from a shared file or another
    /// database.
    ///
    /// A round fails if two copies lead, if no copy that can reach the server or an etcd quorum leads for the TTL plus
    /// 15s (--max-gap), or if the standby is not ready in time (--ready-within). A takeover in leader-blips fails with
    /// --etcd, but is allowed with --server. A frozen leader has 5s to step down after it resumes.
    #[arg(long, value_name = "COMMAND", value_parser = check_command)]
    #[arg(help_heading = LEADERS)]
    pub(crate) leads: Option<String>,
    /// Shell command that exits with 0 once the standby can take over.
    ///
    /// For example, check that a database replica is streaming. drill waits for this before it injects a fault or kills
    /// the leader. The command runs only for the copy that does not lead, and only while no fault is active. Unlike
    /// --leads, it may use the server or etcd.
    ///
    /// The standby must also have connected to the server or etcd. Without this option, it is ready 3s after it has
    /// connected.
    #[arg(long, value_name = "COMMAND", requires = "leads", value_parser = check_command)]
    #[arg(help_heading = LEADERS, hide_short_help = true)]
    ready: Option<String>,
    /// How long the standby may take to become ready [default: 90s].
    ///
    /// If it takes longer after a failure, the round fails with "did not rejoin". Before the first fault, drill exits
    /// with 1 instead. --ready defines when the standby is ready.
    #[arg(long, value_name = "DURATION", requires = "leads", value_parser = duration)]
    #[arg(help_heading = LEADERS, hide_short_help = true)]
    ready_within: Option<Duration>,
    /// TTL of the leader's lock [default with --etcd: longest lease TTL].
    ///
    /// The TTL determines how long the rounds last, and a takeover may take the TTL plus --max-gap.
    ///
    /// With --server, this option is required. Give the longest time that the server keeps a silent leader's lock.
    ///
    /// With --etcd, the default is the longest TTL of the copies' leases, and ignores those of --setup. The option is
    /// required if the copies have no lease, as with v2 keys, or if that TTL is above 60s.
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
