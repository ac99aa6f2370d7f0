//! Options that several subcommands share.

use std::path::PathBuf;

use clap::Args;
use jiff::Timestamp;

use super::check::CheckArgs;
use super::kube::KubeArgs;
use super::list;
use crate::cluster::TlsFiles;
use crate::id::ProcessId;
use crate::inject::NetnsSelector;
use crate::ops::TargetSelector;

/// Heading for options that only `--help` lists.
pub(super) const ADVANCED: &str = "Advanced";

// Selects the network namespaces that a subcommand acts on.
#[derive(Debug, Default, Clone, Args)]
#[command(next_help_heading = "Target (where playdead acts)")]
pub(crate) struct PlaceArgs {
    /// Docker or Podman container.
    ///
    /// playdead acts in the container's network namespace. To select several targets, repeat the option or separate
    /// them with commas; a fault is injected in all targets or in none. Without a target, faults are injected in the
    /// current namespace.
    #[arg(long, value_name = "NAME", value_delimiter = ',', value_parser = list::name)]
    pub(crate) container: Vec<String>,
    /// Node from the nodes file, --compose, --kube or the lab.
    ///
    /// Use LAB/NODE to select a lab. Can be repeated, or take a comma-separated list.
    #[arg(long, value_name = "NODE", value_delimiter = ',', value_parser = list::name)]
    pub(crate) node: Vec<String>,
    /// Nodes file, or Docker Compose directory or file.
    ///
    /// If no other target is given, a fault is injected on the nodes named as its peers, while heal, renew, status and
    /// probe (without a peer) cover all nodes.
    ///
    /// To resolve node names without this option, playdead loads `$PLAYDEAD_NODES`, or else playdead.toml from this
    /// directory or a parent. See docs/clusters.md#nodes-file.
    #[arg(id = "nodes-file", long = "nodes", visible_alias = "compose", value_name = "FILE|DIR")]
    pub(crate) nodes: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) kube: KubeArgs,
    #[command(flatten)]
    pub(crate) checks: CheckArgs,
    /// Network namespace, by `ip netns` name or absolute path.
    ///
    /// Can be repeated. A comma is part of the name.
    #[arg(long, value_name = "NAME|PATH")]
    pub(crate) netns: Vec<String>,
    /// Kubernetes pod on this host, or anywhere with --kube.
    ///
    /// Can be repeated, or take a comma-separated list.
    #[arg(long, value_name = "NAMESPACE/NAME", value_delimiter = ',', value_parser = list::name)]
    pub(crate) pod: Vec<String>,
    /// Network namespace of a process.
    ///
    /// Can be repeated, or take a comma-separated list.
    #[arg(long, value_name = "PID", value_delimiter = ',', hide_short_help = true)]
    #[arg(value_parser = list::Trimmed(clap::value_parser!(u32)))]
    pub(crate) pid: Vec<u32>,
}

impl PlaceArgs {
    pub(crate) fn selectors(&self) -> Vec<TargetSelector> {
        let mut selectors: Vec<_> = self.netns.iter().cloned().map(NetnsSelector::NetNs).collect();
        selectors.extend(self.pid.iter().copied().map(ProcessId).map(NetnsSelector::Pid));
        selectors.extend(self.container.iter().cloned().map(NetnsSelector::Container));
        selectors.extend(self.pod.iter().cloned().map(NetnsSelector::Pod));
        selectors
            .into_iter()
            .map(TargetSelector::Namespace)
            .chain(self.node.iter().cloned().map(TargetSelector::Node))
            .collect()
    }
}

// TLS files for connecting to etcd.
#[derive(Debug, Default, Clone, PartialEq, Eq, Args)]
#[command(next_help_heading = "TLS for etcd:// URLs and --kube")]
pub(crate) struct TlsArgs {
    /// CA bundle for verifying the etcd servers [default: `$ETCDCTL_CACERT`].
    #[arg(long, value_name = "FILE", hide_short_help = true)]
    pub(crate) cacert: Option<PathBuf>,
    /// Client certificate [default: `$ETCDCTL_CERT`].
    #[arg(long, value_name = "FILE", hide_short_help = true)]
    pub(crate) cert: Option<PathBuf>,
    /// Private key for the client certificate [default: `$ETCDCTL_KEY`].
    #[arg(long, value_name = "FILE", hide_short_help = true)]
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
    text.parse().map_err(|_| "expected a timestamp such as 2026-12-31T23:59:00Z".into())
}
