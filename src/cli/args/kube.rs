//! `--kube` and the options for `kubectl`.

use std::path::PathBuf;

use clap::Args;
use clap::builder::NonEmptyStringValueParser as NonEmpty;

use crate::cluster::KubeOptions;

#[derive(Debug, Default, Clone, Args)]
pub(crate) struct KubeArgs {
    /// Use Kubernetes pods as nodes, e.g. sts/etcd or app=etcd.
    ///
    /// Takes TYPE/NAME or a label selector, and can be repeated. playdead calls your kubectl. As root on the pods' node,
    /// it enters them directly; otherwise it needs its DaemonSet. See docs/clusters.md#kubernetes.
    #[arg(long, value_name = "WORKLOAD", conflicts_with = "nodes-file", value_parser = NonEmpty::new())]
    pub(crate) kube: Vec<String>,
    /// Context for --kube [default: kubectl's current context].
    #[arg(long, value_name = "NAME", requires = "kube", hide_short_help = true, value_parser = NonEmpty::new())]
    kube_context: Option<String>,
    /// Namespace for --kube [default: the context's namespace].
    #[arg(long, value_name = "NAME", requires = "kube", hide_short_help = true, value_parser = NonEmpty::new())]
    kube_namespace: Option<String>,
    /// kubectl configuration for --kube [default: `$KUBECONFIG`, or ~/.kube/config].
    #[arg(long, value_name = "FILE", requires = "kube", hide_short_help = true)]
    kubeconfig: Option<PathBuf>,
    /// Namespace of playdead's DaemonSet [default: playdead, then the pod's namespace].
    #[arg(long, value_name = "NAME", requires = "kube", hide_short_help = true, value_parser = NonEmpty::new())]
    kube_agent_namespace: Option<String>,
}

impl KubeArgs {
    pub(crate) fn is_given(&self) -> bool {
        !self.kube.is_empty()
    }

    pub(crate) fn options(&self) -> KubeOptions {
        KubeOptions {
            kubeconfig: self.kubeconfig.clone(),
            context: self.kube_context.clone(),
            namespace: self.kube_namespace.clone(),
            agent_namespace: self.kube_agent_namespace.clone(),
        }
    }
}
