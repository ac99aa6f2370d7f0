//! `playdead partition`.

use std::path::PathBuf;

use clap::{ArgGroup, Args};

use super::fault::CommitArgs;
use super::lab::lab_name;
use crate::fault::{Overrides, PartitionRequest, Sides, Split};

#[derive(Debug, Clone, Args)]
#[command(group = ArgGroup::new("how").args(["groups", "isolate", "split"]).required(true))]
pub(crate) struct PartitionArgs {
    /// Groups of nodes that still hear each other: names separated by commas, two groups or more.
    #[arg(value_name = "NODE,NODE...")]
    pub(crate) groups: Vec<String>,
    /// Cut this member off from the others: a name, `leader` or `a-follower`.
    #[arg(long, value_name = "NODE")]
    pub(crate) isolate: Option<String>,
    /// Divide the voters into groups at random. Non-voters join the first group.
    #[arg(long, value_enum, value_name = "HOW")]
    pub(crate) split: Option<Split>,
    /// Cut one direction only: an earlier group (with --isolate: the node) hears nothing from later ones, but they
    /// hear it.
    #[arg(long)]
    pub(crate) one_way: bool,
    /// Use the nodes of this file, from its [nodes] table, or the services of the Docker Compose project in this directory.
    #[arg(id = "nodes-file", long = "nodes", visible_alias = "compose", value_name = "FILE|DIR")]
    pub(crate) nodes: Option<PathBuf>,
    /// Use the nodes of this lab [default: the one named "lab", else the only one].
    #[arg(long, value_name = "NAME", conflicts_with = "nodes-file", value_parser = lab_name)]
    pub(crate) lab: Option<String>,
    #[command(flatten)]
    pub(crate) commit: CommitArgs,
}

impl PartitionArgs {
    /// The partition to make.
    pub(crate) fn request(&self) -> PartitionRequest {
        let group = |group: &String| group.split(',').map(str::to_owned).collect();
        let sides = match (&self.isolate, self.split) {
            (Some(node), _) => Sides::Isolate(node.clone()),
            (None, Some(how)) => Sides::Split(how),
            (None, None) => Sides::Groups(self.groups.iter().map(group).collect()),
        };
        PartitionRequest {
            sides,
            seed: self.commit.seed().into(),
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
        self.split.is_some() || self.isolate.as_deref() == Some("a-follower")
    }
}
