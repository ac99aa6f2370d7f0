//! `playdead partition`.

use std::path::PathBuf;

use clap::{ArgGroup, Args};

use super::check::CheckArgs;
use super::common::TlsArgs;
use super::fault::CommitArgs;
use super::kube::KubeArgs;
use super::lab::lab_name;
use crate::fault::{Overrides, PartitionRequest, Sides, Split};

const INSIDE_HELP: &str = "Run COMMAND in the network namespace of --node";

const INSIDE_LONG_HELP: &str = "Run COMMAND in the network namespace of --node.

COMMAND still runs as you and sees this host's files, but can resolve the nodes by name, e.g. `partition --isolate \
leader --node agent --inside -- ./test`.

Entering a namespace needs full sudo access. The sudoers rule for `playdead session` does not allow it.";

#[derive(Debug, Clone, Args)]
#[command(group = ArgGroup::new("how").args(["groups", "isolate", "split"]).required(true))]
#[command(mut_arg("inside", |arg| arg.help(INSIDE_HELP).long_help(INSIDE_LONG_HELP)))]
pub(crate) struct PartitionArgs {
    /// Two or more groups, each a comma-separated list of nodes, their addresses or roles.
    ///
    /// Nodes in the same group stay connected. A node listed in two groups can reach both, and an unlisted node can
    /// reach every node.
    #[arg(value_name = "GROUP")]
    pub(crate) groups: Vec<String>,
    /// Isolate a node, by name or address, or `leader`, `a-follower` or `followers`.
    ///
    /// The isolated nodes are also cut off from Patroni's store and Sentinel's Redis servers. Clients stay connected to
    /// both sides.
    #[arg(long, value_name = "NODE")]
    pub(crate) isolate: Option<String>,
    /// Split the members into random groups of this shape.
    ///
    /// Voters are assigned to groups at random, and non-voters join the first group. With `majority` and `halves`,
    /// Patroni's store and Sentinel's Redis servers join the larger group.
    #[arg(long, value_enum, ignore_case = true, value_name = "HOW")]
    pub(crate) split: Option<Split>,
    /// Block only the packets from later groups to earlier groups.
    ///
    /// With --isolate, the node can send but not receive.
    #[arg(long)]
    pub(crate) one_way: bool,
    /// Node on this host for --inside. It need not be in a group.
    #[arg(long, value_name = "NODE")]
    pub(crate) node: Option<String>,
    /// Nodes file, or Docker Compose directory or file.
    ///
    /// By default, playdead loads `$PLAYDEAD_NODES`, or else playdead.toml from this directory or a parent. See
    /// docs/clusters.md#nodes-file.
    #[arg(id = "nodes-file", long = "nodes", visible_alias = "compose", value_name = "FILE|DIR")]
    pub(crate) nodes: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) kube: KubeArgs,
    #[command(flatten)]
    pub(crate) checks: CheckArgs,
    /// Use the nodes of this lab.
    ///
    /// Without a nodes file, the default is the lab named "lab", or the only lab that exists.
    #[arg(long, value_name = "NAME", conflicts_with_all = ["nodes-file", "kube"], value_parser = lab_name)]
    #[arg(hide_short_help = true)]
    pub(crate) lab: Option<String>,
    #[arg(long, hide = true, value_name = "PROGRAM", value_parser = reject_scope)]
    scope: Option<String>,
    #[command(flatten)]
    pub(crate) commit: CommitArgs,
    #[command(flatten)]
    pub(crate) tls: TlsArgs,
}

fn reject_scope(_: &str) -> Result<String, &'static str> {
    Err("a partition separates whole nodes; to cut off one program, use dead-host with --scope")
}

impl PartitionArgs {
    /// The partition to inject.
    pub(crate) fn request(&self) -> PartitionRequest {
        let group = |group: &String| group.split(',').map(|node| node.trim().to_owned()).collect();
        let sides = match (&self.isolate, self.split) {
            (Some(node), _) => Sides::Isolate(node.clone()),
            (None, Some(how)) => Sides::Split(how),
            (None, None) => Sides::Groups(self.groups.iter().map(group).collect()),
        };
        PartitionRequest {
            separate: false,
            sides,
            seed: self.commit.seed(),
            one_way: self.one_way,
            name: self.commit.name.clone(),
            lifetime: self.commit.lifetime(),
            overrides: Overrides {
                replace: self.commit.replace,
                allow_lockout: self.commit.may_lock_out(),
                allow_host_network: self.commit.allow_host_network,
            },
        }
    }

    /// Whether members are chosen at random.
    pub(crate) fn is_random(&self) -> bool {
        self.split.is_some() || self.request().sides.names().iter().any(|name| name == "a-follower")
    }
}
