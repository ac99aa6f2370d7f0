//! `playdead quorum`.

use std::time::Duration;

use super::common::{PlaceArgs, TlsArgs};
use super::lab::lab_name;
use super::list::{List, ListParser};
use super::strict;
use crate::fault::time::duration;
use crate::fault::{PeerSpec, parse_peers};

#[derive(Debug, Clone, clap::Args)]
#[command(mut_args(strict::described(strict::QUORUM)))]
pub(crate) struct QuorumArgs {
    /// Discover the members from this etcd endpoint.
    ///
    /// You can list several endpoints of one cluster, e.g. `etcd://db1:2379,db2:2379`; the first that responds is used.
    /// By default, the members come from the nodes file, --compose, --kube or the lab.
    ///
    /// --wait and --watch reread the member list for each check, but select ?leader and ?followers only once. A member
    /// with another cluster ID is unknown. If etcd has --listen-client-http-urls, give that port.
    #[arg(value_name = "etcd://HOST:PORT", conflicts_with_all = ["nodes-file", "kube", "lab", "from"])]
    #[arg(value_parser = ListParser(parse_peers))]
    pub(crate) endpoints: Vec<List<PeerSpec>>,
    /// Wait until every voter has a quorum; exit with 3 on timeout.
    ///
    /// Also waits while etcd rejects writes because of an alarm, such as NOSPACE.
    #[arg(long, value_name = "DURATION", value_parser = duration, conflicts_with = "watch")]
    pub(crate) wait: Option<Duration>,
    /// Refresh every second until interrupted.
    #[arg(long)]
    pub(crate) watch: bool,
    /// Also run the health checks from this node.
    ///
    /// Can be repeated, or take a comma-separated list.
    #[arg(long, value_name = "NODE", value_delimiter = ',', value_parser = super::list::name)]
    pub(crate) from: Vec<String>,
    /// Timeout for each request to a member.
    #[arg(long, value_name = "DURATION", default_value = "1s", value_parser = duration)]
    pub(crate) timeout: Duration,
    /// Use the nodes of this lab.
    ///
    /// Without a nodes file, the default is the lab named "lab", or the only lab that exists.
    #[arg(long, value_name = "NAME", conflicts_with_all = ["nodes-file", "kube"], value_parser = lab_name)]
    pub(crate) lab: Option<String>,
    #[command(flatten)]
    pub(crate) place: PlaceArgs,
    #[command(flatten)]
    pub(crate) tls: TlsArgs,
    /// The global `--strict`, or its variable.
    #[arg(skip)]
    pub(crate) strict: bool,
}
