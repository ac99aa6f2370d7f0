//! `--check`.

use clap::Args;

use crate::cluster::CheckChoice;

#[derive(Debug, Default, Clone, Args)]
pub(crate) struct CheckArgs {
    /// Health check for the nodes, e.g. etcd, redis=tcp:6379, web=http:8080/health or client=none.
    ///
    /// Nodes with a check are the cluster's members. With --compose and --kube, playdead recognizes etcd, zookeeper,
    /// consul, cockroachdb, patroni, nats and redis-sentinel by image and command. CHECK:PORT sets the client port.
    ///
    /// Without SERVICE, the members are the nodes recognized as that system, or all nodes if there are none. Can be
    /// repeated.
    #[arg(long, value_name = "[SERVICE=]CHECK", hide_short_help = true)]
    pub(crate) check: Vec<CheckChoice>,
}
