//! `playdead quorum`.

use std::time::Duration;

use super::common::{PlaceArgs, TlsArgs};
use super::lab::lab_name;
use crate::fault::PeerSpec;
use crate::fault::time::duration;

#[derive(Debug, Clone, clap::Args)]
pub(crate) struct QuorumArgs {
    /// Ask the members of this live cluster [default: the nodes of --nodes, or of the lab].
    #[arg(value_name = "etcd://HOST:PORT", conflicts_with_all = ["nodes-file", "lab", "from"])]
    pub(crate) cluster: Option<PeerSpec>,
    /// Use the nodes of this lab [default: the one named "lab", else the only one].
    #[arg(long, value_name = "NAME", conflicts_with = "nodes-file", value_parser = lab_name)]
    pub(crate) lab: Option<String>,
    /// Also ask from this node [repeatable].
    #[arg(long, value_name = "NODE")]
    pub(crate) from: Vec<String>,
    /// Timeout for each request to a member.
    #[arg(long, value_name = "D", default_value = "1s", value_parser = duration)]
    pub(crate) timeout: Duration,
    /// Wait up to this long for every voter to have a quorum; exit with 3 on timeout.
    #[arg(long, value_name = "D", value_parser = duration, conflicts_with = "watch")]
    pub(crate) wait: Option<Duration>,
    /// Print it again every second, until interrupted.
    #[arg(long)]
    pub(crate) watch: bool,
    #[command(flatten)]
    pub(crate) tls: TlsArgs,
    #[command(flatten)]
    pub(crate) place: PlaceArgs,
}
