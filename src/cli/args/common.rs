//! Options that several subcommands share.

use std::path::PathBuf;

use clap::Args;
use jiff::Timestamp;

use crate::cluster::TlsFiles;
use crate::inject::Selector;
use crate::ops::Place;

/// The network namespaces in which a command acts [default: the one that playdead runs in].
#[derive(Debug, Default, Clone, Args)]
#[command(next_help_heading = "Place")]
pub(crate) struct PlaceArgs {
    /// In this network namespace: a name of `ip netns`, or an absolute path [repeatable].
    #[arg(long, value_name = "NAME|PATH")]
    pub(crate) netns: Vec<String>,
    /// In the network namespace of this process [repeatable].
    #[arg(long, value_name = "PID")]
    pub(crate) pid: Vec<u32>,
    /// In the network namespace of this Docker or Podman container [repeatable].
    #[arg(long, value_name = "NAME")]
    pub(crate) container: Vec<String>,
    /// In the network namespace of this Kubernetes pod of this machine [repeatable].
    #[arg(long, value_name = "NAMESPACE/NAME")]
    pub(crate) pod: Vec<String>,
    /// On this node of the lab (NODE or LAB/NODE), or of the file of --nodes [repeatable].
    #[arg(long, value_name = "NODE")]
    pub(crate) node: Vec<String>,
    /// A file whose [nodes] table says where each node is, or the directory of a running Docker Compose project. Without another place, a fault is made on the nodes that are
    /// its peers; `heal`, `renew`, `status`, and `probe` without a peer act on all nodes.
    #[arg(id = "nodes-file", long = "nodes", visible_alias = "compose", value_name = "FILE|DIR")]
    pub(crate) nodes: Option<PathBuf>,
}

impl PlaceArgs {
    pub(crate) fn places(&self) -> Vec<Place> {
        let mut selectors: Vec<_> = self.netns.iter().cloned().map(Selector::NetNs).collect();
        selectors.extend(self.pid.iter().copied().map(Selector::Pid));
        selectors.extend(self.container.iter().cloned().map(Selector::Container));
        selectors.extend(self.pod.iter().cloned().map(Selector::Pod));
        selectors.into_iter().map(Place::Namespace).chain(self.node.iter().cloned().map(Place::Node)).collect()
    }
}

/// How an etcd behind TLS is asked.
#[derive(Debug, Default, Clone, PartialEq, Eq, Args)]
#[command(next_help_heading = "etcd://HOST:PORT behind TLS")]
pub(crate) struct TlsArgs {
    /// Trust members whose certificates these sign [default: `$ETCDCTL_CACERT`].
    #[arg(long, value_name = "FILE")]
    pub(crate) cacert: Option<PathBuf>,
    /// Show them this certificate [default: `$ETCDCTL_CERT`].
    #[arg(long, value_name = "FILE")]
    pub(crate) cert: Option<PathBuf>,
    /// The private key of the certificate [default: `$ETCDCTL_KEY`].
    #[arg(long, value_name = "FILE")]
    pub(crate) key: Option<PathBuf>,
}

impl TlsArgs {
    /// Falls back to the environment variables of `etcdctl`.
    pub(crate) fn files(&self) -> TlsFiles {
        let from_env = |name: &str| std::env::var_os(name).filter(|path| !path.is_empty()).map(PathBuf::from);
        TlsFiles {
            cacert: self.cacert.clone().or_else(|| from_env("ETCDCTL_CACERT")),
            cert: self.cert.clone().or_else(|| from_env("ETCDCTL_CERT")),
            key: self.key.clone().or_else(|| from_env("ETCDCTL_KEY")),
        }
    }
}

pub(super) fn moment(text: &str) -> Result<Timestamp, String> {
    text.parse().map_err(|_| format!("{text:?} is not a time: write it as 2026-12-31T23:59:00Z"))
}
