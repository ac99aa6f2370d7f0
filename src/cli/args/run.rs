//! `playdead run`, and what `playdead storm` takes, too.

use std::path::PathBuf;

use clap::Args;

use super::common::TlsArgs;
use super::lab::lab_name;

#[derive(Debug, Clone, Args)]
pub(crate) struct RunArgs {
    /// The scenario: a TOML file (docs/scenarios.md).
    #[arg(value_name = "FILE")]
    pub(crate) file: PathBuf,
    #[command(flatten)]
    pub(crate) play: PlayArgs,
}

/// The options that `run` and `storm` share.
#[expect(clippy::struct_excessive_bools, reason = "each is an option")]
#[derive(Debug, Clone, Args)]
pub(crate) struct PlayArgs {
    /// Leave a record in this directory, which must be empty or new.
    #[arg(long, value_name = "DIR")]
    pub(crate) out: Option<PathBuf>,
    /// Make the same random choices again [default: that of the scenario, else random, and printed].
    #[arg(long, value_name = "N")]
    pub(crate) seed: Option<u64>,
    /// Use the nodes of this file, or the services of the Docker Compose project in this directory, unless the scenario has
    /// its own.
    #[arg(id = "nodes-file", long = "nodes", visible_alias = "compose", value_name = "FILE|DIR")]
    pub(crate) nodes: Option<PathBuf>,
    /// Use the nodes of this lab.
    #[arg(long, value_name = "NAME", value_parser = lab_name)]
    pub(crate) lab: Option<String>,
    /// Print the plan with its times and rules, and change nothing.
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Run the commands of the steps with all rights of playdead [default: as who called sudo, without capabilities].
    /// The `commands` of nodes always have them.
    #[arg(long)]
    pub(crate) privileged: bool,
    /// Capture the traffic of the nodes into the record, by tcpdump.
    #[arg(long, requires = "out")]
    pub(crate) pcap: bool,
    /// Allow faults that cut your own SSH connection, the default gateway or the name server.
    #[arg(long)]
    pub(crate) allow_lockout: bool,
    /// Allow faults in containers that use the host's network.
    #[arg(long)]
    pub(crate) allow_host_network: bool,
    #[command(flatten)]
    pub(crate) tls: TlsArgs,
}
