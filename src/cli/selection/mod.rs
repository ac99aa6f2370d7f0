//! The nodes and namespaces that a command line selects.

mod kube;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Error, Result, bail};

use super::args::{PlaceArgs, Verb};
use super::out;
use crate::cluster::{self, Cluster, NodesFile, OtherNames, Role};
use crate::drill::DrillKind;
use crate::error::{NotRunning, Usage, is_of};
use crate::fault::{Host, PeerSpec};
use crate::inject::NetnsSelector;
use crate::lab;
use crate::ops::{SearchSelector, TargetSelector, peer_selectors};
use crate::shell;

pub(super) struct Selection {
    pub(super) file: Option<NodesFile>,
    /// The nodes of the file.
    pub(super) cluster: Arc<Cluster>,
    pub(super) selectors: Vec<TargetSelector>,
}

impl Selection {
    pub(super) fn of(verb: &Verb) -> Result<Self> {
        let mut args = verb.place();
        let mut file = match &args.nodes {
            Some(path) => {
                Some(NodesFile::read(path).inspect(print_notes).map_err(|error| as_usage_error(path, error))?)
            }
            None if args.kube.is_given() => Some(kube::read_nodes(verb, &mut args).inspect(print_notes)?),
            None if needs_nodes(verb, &args) => find_nodes_file()?,
            None => None,
        };
        let choices = &args.checks.check;
        match &mut file {
            Some(file) => out::notes(&cluster::choose_checks(&mut file.nodes, choices).map_err(Usage)?),
            None if !choices.is_empty() => bail!(Usage("--check needs --compose, --kube or --nodes".into())),
            None => {}
        }
        let is_named = file.as_ref().is_some_and(|file| !file.is_found);
        let other_names = if is_named { OtherNames::Rejected } else { OtherNames::InLab(None) };
        let nodes = match &file {
            Some(file) => file.nodes.clone(),
            // The lab's other names are looked up when they are used.
            None if needs_lab_nodes(verb, &args) => cluster::lab_nodes(None).unwrap_or_default(),
            None => Vec::new(),
        };
        let cluster = Arc::new(Cluster::new(nodes, other_names));
        let mut selectors = args.selectors();
        if args.nodes.as_deref().is_some_and(cluster::is_compose) {
            selectors = selectors.into_iter().map(|selector| as_compose_service(&cluster, selector)).collect();
        }
        Ok(Self { file, cluster, selectors })
    }

    /// The nodes of the file, or else of a lab.
    pub(super) fn into_cluster(self, lab: Option<&str>) -> Result<Arc<Cluster>> {
        if self.file.is_some() {
            Ok(self.cluster)
        } else {
            Ok(Arc::new(Cluster::new(cluster::lab_nodes(lab)?, OtherNames::Rejected)))
        }
    }

    /// The `--nodes` file, if no target is given. An auto-discovered file never selects targets.
    fn implied_by_file(&self) -> Option<&NodesFile> {
        self.file.as_ref().filter(|file| !file.is_found && self.selectors.is_empty())
    }

    /// With `--nodes` and no target, a fault is injected on the nodes that are its peers.
    pub(super) fn fault_selectors(&self, peers: &[PeerSpec]) -> Result<Vec<TargetSelector>> {
        if self.implied_by_file().is_none() {
            return Ok(self.selectors.clone());
        }
        let selectors = peer_selectors(&self.cluster, peers)?;
        if selectors.is_empty() && self.cluster.has_kube_pods() {
            let pods: Vec<_> =
                self.cluster.nodes().iter().filter(|node| node.pod.is_some()).map(|node| &*node.name).collect();
            let pods = pods.join(", ");
            bail!(Usage(format!("name a pod ({pods}) as the peer, or choose the client pod with --pod NAME")));
        }
        Ok(selectors)
    }

    /// Where to look for existing faults: the named places, else the running nodes of `--nodes`, else `default`.
    pub(super) fn search(&self, default: SearchSelector) -> SearchSelector {
        match self.implied_by_file() {
            Some(file) => SearchSelector::AllNodes { source: file.path.display().to_string() },
            None if self.selectors.is_empty() => default,
            None => SearchSelector::Named(self.selectors.clone()),
        }
    }
}

/// Compose names the container of the service `app` like `shop-app-1`. So `--container app` selects that service, unless
/// a container has the name.
fn as_compose_service(cluster: &Cluster, selector: TargetSelector) -> TargetSelector {
    if let TargetSelector::Namespace(container @ NetnsSelector::Container(name)) = &selector
        && cluster.named(name).next().is_some()
        && container.open().is_err_and(|error| is_of::<NotRunning>(&error))
    {
        return TargetSelector::Node(name.clone());
    }
    selector
}

/// Reads `$PLAYDEAD_NODES`, or else `playdead.toml` in this directory or a parent.
pub(super) fn find_nodes_file() -> Result<Option<NodesFile>> {
    let from_env = std::env::var_os("PLAYDEAD_NODES").filter(|path| !path.is_empty()).map(PathBuf::from);
    let found = from_env.or_else(|| {
        let directory = std::env::current_dir().ok()?;
        directory.ancestors().map(|directory| directory.join("playdead.toml")).find(|path| path.is_file())
    });
    let Some(path) = found else { return Ok(None) };
    log::debug!("found the nodes file {}", path.display());
    let file = NodesFile::read_found(&path).map_err(|error| as_usage_error(&path, error))?;
    if file.is_none() {
        let option = shell::option("--nodes", &path);
        let path = path.display();
        out::note(&format!("ignoring {path} because other users can write to it; if you trust it, use {option}"));
    }
    Ok(file.inspect(print_notes))
}

fn print_notes(file: &NodesFile) {
    out::notes(&file.notes);
}

/// Whether to search for a nodes file. `heal` and `status` must not depend on the working directory.
fn needs_nodes(verb: &Verb, place: &PlaceArgs) -> bool {
    let names_node = !place.node.is_empty();
    match verb {
        Verb::Partition(args) => args.lab.is_none(),
        Verb::Quorum(args) => args.lab.is_none() && (args.endpoints.is_empty() || names_node),
        // A storm searches later, unless the nodes are needed here for `--check`.
        Verb::Storm(args) => args.play.lab.is_none() && !place.checks.check.is_empty(),
        // A session reads no files, and a scenario searches only if it has no nodes.
        Verb::Session(_) | Verb::Run(_) => false,
        verb => names_node || verb.named_peers().iter().any(|peer| matches!(peer.host, Host::Name(_))),
    }
}

/// Whether a fault names a lab node by its role, as its own peer, or without a port that it needs. In a container,
/// `leader` is a host name.
fn needs_lab_nodes(verb: &Verb, place: &PlaceArgs) -> bool {
    let peers = verb.named_peers();
    let is_in_container = !(place.container.is_empty() && place.pod.is_empty() && place.pid.is_empty());
    let has_no_peer = verb.fault().is_some_and(|fault| fault.args.peers().is_empty());
    let is_own_peer = has_no_peer || peers.iter().any(|peer| peer.host == Host::Itself);
    let mut names = peers.iter().filter_map(PeerSpec::name).chain(place.node.iter().map(String::as_str));
    let takes_roles = verb.fault().is_some() || matches!(verb, Verb::Probe(_) | Verb::Drill(_));
    let names_role = takes_roles && !is_in_container && names.any(|name| Role::parse(name).is_some());
    names_role
        || (!is_in_container && lacks_port_of_lab_member(verb))
        || (verb.fault().is_some() && is_own_peer && !place.node.is_empty())
}

fn lacks_port_of_lab_member(verb: &Verb) -> bool {
    let is_process = |kind: &DrillKind| matches!(kind, DrillKind::DeadProcess | DrillKind::HungProcess);
    let peers = match (verb, verb.fault()) {
        (Verb::Drill(args), _) if args.kinds.is_empty() || args.peer_kinds().iter().flatten().any(is_process) => {
            args.fault_request().peers
        }
        (_, Some(fault)) if fault.kind.needs_port() => fault.args.peers(),
        _ => return false,
    };
    peers.iter().any(|peer| lab::Role::named(&peer.text).is_some_and(lab::Role::is_etcd))
}

/// A Compose project that is not running is not a mistake in the arguments.
fn as_usage_error(path: &Path, error: Error) -> Error {
    if cluster::is_compose(path) { error } else { Usage(format!("{error:#}")).into() }
}
