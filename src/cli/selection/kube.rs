//! What a command line with `--kube` selects.

use anyhow::Result;

use crate::cli::args::{PlaceArgs, TlsArgs, Verb};
use crate::cluster::{KubeSource, NodesFile};
use crate::fault::{Host, PeerSpec};

/// Reads the nodes, including the pods and Services that the command line names. `--pod` becomes `--node`, so that it
/// also works for a pod on another host.
pub(super) fn read_nodes(verb: &Verb, args: &mut PlaceArgs) -> Result<NodesFile> {
    let name = |peer: PeerSpec| if let Host::Name(name) = peer.host { Some(name) } else { None };
    let source = KubeSource {
        workloads: args.kube.kube.clone(),
        options: args.kube.options(),
        clients: [&args.pod[..], &args.node].concat(),
        peers: verb.named_peers().into_iter().filter_map(name).collect(),
        tls_files: verb.tls().map_or_default(TlsArgs::files),
    };
    args.pod.clear();
    args.node = source.clients.iter().filter_map(|pod| pod.rsplit('/').next()).map(str::to_owned).collect();
    NodesFile::of_kube(&source)
}
