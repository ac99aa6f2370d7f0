//! Arguments of `playdead run`, most of which `playdead storm` shares.

use std::path::PathBuf;

use clap::Args;

use super::check::CheckArgs;
use super::common::{ADVANCED, TlsArgs};
use super::hits::HitArgs;
use super::kube::KubeArgs;
use super::lab::lab_name;
use super::strict;

const NO_HITS_HELP: &str = "Do not fail if a network fault had no hits or ended early";
const NO_HITS_LONG_HELP: &str = "Do not fail if a network fault had no hits or ended early

By default, the run then exits with 3. Hits are the traffic of programs, including the members' heartbeats (see \
docs/verdicts.md). This option also allows a command without a route to the lab. It overrides \
`require-hits` in a scenario file, but not the option of a step.";

#[derive(Debug, Clone, Args)]
#[command(mut_args(strict::described(strict::RUN)))]
pub(crate) struct RunArgs {
    /// Scenario in TOML format (see docs/scenarios.md).
    #[arg(value_name = "FILE")]
    pub(crate) file: PathBuf,
    #[command(flatten)]
    pub(crate) play: PlayArgs,
}

// The options that `run` and `storm` share.
#[expect(clippy::struct_excessive_bools, reason = "each is an option")]
#[derive(Debug, Clone, Args)]
#[command(mut_arg("no_require_hits", |arg| arg.help(NO_HITS_HELP).long_help(NO_HITS_LONG_HELP)))]
#[command(mut_arg("require_hits", |arg| arg.help("Override --no-require-hits and `require-hits = false`")))]
pub(crate) struct PlayArgs {
    /// Save a record of the run in this new or empty directory.
    #[arg(long, value_name = "DIR")]
    pub(crate) out: Option<PathBuf>,
    /// Random seed, for reproducing an earlier run.
    ///
    /// Overrides the seed in a scenario file. If neither is set, playdead picks a seed and prints it.
    #[arg(long, value_name = "N")]
    pub(crate) seed: Option<u64>,
    /// Nodes file, or Docker Compose directory or file.
    ///
    /// Nodes defined in a scenario file take precedence. By default, playdead loads `$PLAYDEAD_NODES`, or else
    /// playdead.toml from this directory or a parent. See docs/clusters.md#nodes-file.
    #[arg(id = "nodes-file", long = "nodes", visible_alias = "compose", value_name = "FILE|DIR")]
    pub(crate) nodes: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) kube: KubeArgs,
    #[command(flatten)]
    pub(crate) checks: CheckArgs,
    /// Use the nodes of this lab.
    #[arg(long, value_name = "NAME", conflicts_with = "kube", value_parser = lab_name)]
    pub(crate) lab: Option<String>,
    /// Print the planned steps and rules without running them.
    #[arg(long)]
    pub(crate) dry_run: bool,
    #[command(flatten)]
    pub(crate) hits: HitArgs,
    /// Run commands with playdead's privileges.
    ///
    /// By default, commands run as the user who invoked sudo, without capabilities. The `commands` of a node, such as
    /// kill and start, are privileged if you named their file on the command line.
    #[arg(long, help_heading = ADVANCED, hide_short_help = true)]
    pub(crate) privileged: bool,
    /// Add tcpdump captures from the nodes to the record.
    ///
    /// Requires --out. Remote nodes are not supported.
    #[arg(long, requires = "out")]
    pub(crate) pcap: bool,
    /// Allow blocking your SSH connection, default gateway or DNS server.
    #[arg(long, help_heading = ADVANCED, hide_short_help = true)]
    pub(crate) allow_lockout: bool,
    /// Allow targeting containers that use the host's network.
    #[arg(long, help_heading = ADVANCED, hide_short_help = true)]
    pub(crate) allow_host_network: bool,
    #[command(flatten)]
    pub(crate) tls: TlsArgs,
    /// The global `--strict`, or its variable.
    #[arg(skip)]
    pub(crate) strict: bool,
}
