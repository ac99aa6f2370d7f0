//! `playdead lab`.

use std::path::PathBuf;

use anyhow::Result;
use clap::{Args, Subcommand};

use crate::lab::{self, MOST_MEMBERS};

// Arguments of `playdead lab`.
#[derive(Debug, Args)]
#[command(subcommand_value_name = "SUBCOMMAND", subcommand_help_heading = "Subcommands")]
pub(crate) struct LabArgs {
    /// Name of the lab [default: lab].
    ///
    /// If only one lab exists, subcommands other than up and down use it by default.
    #[arg(long, global = true, value_name = "NAME", value_parser = lab_name, display_order = 899)]
    pub(crate) lab: Option<String>,
    #[command(subcommand)]
    pub(crate) verb: LabVerb,
}

#[derive(Debug, Subcommand)]
pub(crate) enum LabVerb {
    /// Create a lab and wait until every etcd member is healthy.
    ///
    /// Prints the nodes, and the version and path of the etcd that it started. That is the first etcd on the PATH, but
    /// sudo usually replaces your PATH with its own. To run the etcd that your shell finds, or any other, pass
    /// --etcd-binary.
    #[command(after_help = "Examples:
  sudo playdead lab up
  sudo playdead lab up --etcd 5 --routed --lab big
  sudo playdead lab up --etcd-binary \"$(command -v etcd)\"
  sudo playdead lab up --etcd-binary ./etcd-v3.5.21/etcd --etcd-flag=--snapshot-count=100")]
    Up(UpArgs),
    /// Remove a lab and kill all its processes.
    ///
    /// Logs are kept unless --purge is given. It is not an error if the lab does not exist.
    #[command(after_help = "Examples:
  sudo playdead lab down
  sudo playdead lab down --purge --lab big")]
    Down {
        /// Also delete the logs.
        #[arg(long)]
        purge: bool,
    },
    /// Show the addresses, link state and etcd health of each node.
    ///
    /// All labs are listed unless --lab is given.
    #[command(after_help = "Examples:
  sudo playdead lab status
  sudo playdead lab status --json")]
    Status,
    /// Run a command on a node and pass on its exit code.
    ///
    /// The command runs as root. To run one as yourself during a fault, use --inside, e.g. `playdead dead-host etcd1
    /// --node agent --inside -- ./test`.
    #[command(after_help = "Examples:
  sudo playdead lab exec agent -- ping -c 1 etcd1
  sudo playdead lab exec agent -- etcdctl --endpoints etcd1:2379 get key")]
    Exec {
        /// Node name (e.g. etcd1, agent, switch) or LAB/NODE.
        node: String,
        /// Command to run, with its arguments.
        #[arg(last = true, required = true, value_name = "COMMAND")]
        command: Vec<String>,
    },
    /// Crash etcd with SIGKILL.
    #[command(after_help = "Examples:
  sudo playdead lab kill leader
  sudo playdead lab kill etcd1,etcd2")]
    Kill(Nodes),
    /// Shut down etcd with SIGTERM and wait for it to exit.
    ///
    /// A leader with no running followers can take up to 9 seconds to exit.
    #[command(after_help = "Examples:
  sudo playdead lab stop etcd1
  sudo playdead lab stop etcd1 etcd2")]
    Stop(Nodes),
    /// Start etcd again with its existing data.
    ///
    /// Waits until etcd listens on its peer port.
    #[command(after_help = "Examples:
  sudo playdead lab start etcd1
  sudo playdead lab start all")]
    Start(Nodes),
    /// Pause etcd with SIGSTOP.
    #[command(after_help = "Examples:
  sudo playdead lab pause etcd1
  sudo playdead lab pause etcd1 etcd2")]
    Pause(Nodes),
    /// Resume etcd with SIGCONT.
    #[command(after_help = "Examples:
  sudo playdead lab resume etcd1
  sudo playdead lab resume etcd1 etcd2")]
    Resume(Nodes),
    /// Disconnect a node from the switch.
    ///
    /// The node's own interface keeps its carrier, so the node does not see a link failure.
    #[command(after_help = "Examples:
  sudo playdead lab unplug etcd1
  sudo playdead lab unplug agent")]
    Unplug(Nodes),
    /// Reconnect a node to the switch.
    #[command(after_help = "Examples:
  sudo playdead lab plug etcd1
  sudo playdead lab plug agent")]
    Plug(Nodes),
}

#[derive(Debug, Args)]
pub(crate) struct UpArgs {
    /// Number of etcd members, 1 to 9.
    #[arg(long, default_value_t = 3, value_name = "N", value_parser = clap::value_parser!(u8).range(1..=i64::from(MOST_MEMBERS)))]
    pub(crate) etcd: u8,
    /// Put the agent on a separate subnet behind a router.
    ///
    /// The agent gets 10.78.0.10 and `fd78::10`, and the router is the node `router`.
    #[arg(long)]
    pub(crate) routed: bool,
    /// etcd heartbeat interval in milliseconds [default: 100].
    ///
    /// The election timeout is set to ten times this value.
    #[arg(long, value_name = "MS", value_parser = clap::value_parser!(u32).range(1..=5000))]
    pub(crate) heartbeat_interval: Option<u32>,
    /// etcd executable to run [default: etcd from PATH, which sudo resets].
    ///
    /// Use this to test another etcd version, e.g. `lab up --etcd-binary ./etcd-v3.5.21/etcd`. Every member runs this
    /// file, also after `playdead lab start`.
    #[arg(long, value_name = "PATH")]
    pub(crate) etcd_binary: Option<PathBuf>,
    /// Pass this flag to every etcd member, e.g. --etcd-flag=--snapshot-count=100.
    ///
    /// Write the flag with its dashes, and join its value with `=`. Repeat the option for each flag, e.g. `lab up
    /// --etcd-flag=--snapshot-count=100 --etcd-flag=--pre-vote=false`. The flags also apply after `playdead lab start`.
    #[arg(long, value_name = "FLAG", allow_hyphen_values = true)]
    pub(crate) etcd_flag: Vec<String>,
}

#[derive(Debug, Args)]
pub(crate) struct Nodes {
    /// Nodes, separated by spaces or commas: etcd1, leader, a-follower, followers or all.
    ///
    /// `all` means every etcd member. For start, resume and plug, it means every node that needs the action, so
    /// `lab start all` starts the members that are not running.
    ///
    /// Use LAB/NODE to select a lab. Several nodes are handled in parallel.
    #[arg(required = true, value_name = "NODE", value_delimiter = ',', value_parser = super::list::name)]
    pub(crate) nodes: Vec<String>,
}

pub(crate) fn lab_name(text: &str) -> Result<String> {
    lab::check_name(text).map(|()| text.to_owned())
}
