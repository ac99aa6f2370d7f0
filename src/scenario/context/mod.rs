//! Loads a scenario, and resolves its nodes and the actions available on them.

mod actions;
pub(super) mod aliases;
mod baseline;
pub(super) mod check;
pub(super) mod claims;
mod operation;
pub(super) mod outages;
pub(super) mod sides;
mod stand_ins;

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};

use self::aliases::HostNames;
use self::baseline::Baseline;
use self::outages::Outages;
use super::file::{Names, Scenario, expectations, parse};
use crate::cleanup::cancel::CancelToken;
use crate::cleanup::verb::Verb;
use crate::cleanup::work::WorkDirectory;

use super::file::expand::{Plan, PlannedStep, plan, plan_for_cluster};
use super::request::StepParser;
use super::storm::Storm;
use super::storm::lab_route::LabVictims;
use super::storm::victims::Victims;
use crate::cluster::{
    self, Cluster, Evidence, HEALTH_TIMEOUT, Lines, Node, NodeLocation, NodesFile, Observer, OtherNames, Presence,
    ResolvedNode, Snapshot,
};
use crate::error::Usage;
use crate::fault::Overrides;
use crate::inject::NetnsTarget;
use crate::lab;
use crate::linux::file::read_text;
use crate::linux::netns::NetNs;
use crate::linux::process::privilege::Privilege;
use crate::linux::thread::lock;
use crate::mask::remember_variables;
use crate::ops::{Executor, node_hosts};
use crate::session::sudo;

/// Options for [`ScenarioContext::load`].
pub(crate) struct Options<'a> {
    pub(crate) file: &'a Path,
    /// Generates the plan instead of reading `file`, which then only provides the name.
    pub(crate) storm: Option<&'a Storm>,
    /// The nodes to use if the scenario defines none.
    pub(crate) nodes: Option<&'a NodesFile>,
    /// Searches for a nodes file. Called only if neither nodes nor a lab are specified.
    pub(crate) find: &'a dyn Fn() -> Result<Option<NodesFile>>,
    pub(crate) lab: Option<&'a str>,
    /// Defaults to the scenario's seed, or else a random one.
    pub(crate) seed: Option<u64>,
    /// The privileges that step commands run with.
    pub(crate) privilege: Privilege,
    pub(crate) parser: StepParser,
    pub(crate) dry_run: bool,
    /// Applied in addition to each step's own overrides.
    pub(crate) overrides: Overrides,
    /// Overrides the scenario's key.
    pub(crate) require_hits: Option<bool>,
    /// Makes the scenario strict, whatever its key says.
    pub(crate) is_strict: bool,
}

/// A scenario that was read and planned, with its nodes.
pub(crate) struct ScenarioContext {
    pub(crate) name: String,
    pub(crate) scenario: Scenario,
    pub(crate) plan: Plan,
    /// What a storm leaves out or cannot verify.
    pub(crate) notes: Vec<String>,
    /// The lab nodes that a storm's COMMAND must be able to reach.
    pub(super) required_route: Option<LabVictims>,
    /// For a storm, the shell command that repeats it.
    pub(crate) replay: Option<String>,
    pub(super) parser: StepParser,
    pub(super) overrides: Overrides,
    pub(crate) cluster: Arc<Cluster>,
    /// The lab that provides the nodes, if no file defines them.
    lab: Option<String>,
    pub(super) work: WorkDirectory,
    /// The working directory of step commands, which is the directory of the scenario file.
    directory: PathBuf,
    pub(super) privilege: Privilege,
    pub(super) executor: Executor,
    host_names: HostNames,
    pub(super) baseline: Mutex<Baseline>,
    pub(super) outages: Mutex<Outages>,
}

impl ScenarioContext {
    /// Reads the scenario, makes its random choices and resolves its nodes. The nodes come from the first available of:
    /// the scenario, the nodes file, the named lab, the default lab.
    ///
    /// # Errors
    /// An invalid scenario gives a [`Usage`] error with the file, line and field.
    pub(crate) fn load(options: Options) -> Result<Self> {
        let Options { file, storm, nodes, find, lab, seed, privilege, parser, dry_run, overrides, .. } = options;
        let usage_error = |error: anyhow::Error| Usage(format!("{error:#}"));
        let file_error = |error| Usage(format!("{}:{error}", file.display()));
        let (text, mut scenario, directory) = if let Some(storm) = storm {
            (String::new(), storm.scenario(), std::env::current_dir()?)
        } else {
            let text = read_text(file).map_err(usage_error)?;
            let scenario = parse(&text).map_err(file_error)?;
            (text, scenario, cluster::directory_of(file))
        };
        remember_variables(&scenario.env);
        scenario.require_hits = options.require_hits.or(scenario.require_hits);
        scenario.strict |= options.is_strict;
        if scenario.strict {
            expectations::require(&scenario.steps, &Lines::new(&text), "").map_err(file_error)?;
        }
        let seed = seed.or(scenario.seed).unwrap_or_else(|| fastrand::u32(..).into());
        let mut plan = plan(&scenario, &text, seed).map_err(file_error)?;
        let lab = lab.or(scenario.lab.as_deref());
        let other = match nodes {
            None if scenario.nodes.is_none() && lab.is_none() => find()?,
            nodes => nodes.cloned(),
        };
        let declared = scenario.nodes.as_ref().map(|own| &own.0).or(other.as_ref().map(|other| &other.nodes));
        if !dry_run && declared.is_none_or(|nodes| nodes.iter().any(Node::is_local)) {
            sudo::require_privileges("a scenario or storm on the nodes of this host")?;
        }
        let (found, source_lab) = match (&scenario.nodes, other) {
            (Some(own), _) => (cluster::in_file(file, &directory, own.0.clone()), None),
            (None, Some(other)) => (other.nodes, None),
            (None, None) => {
                let lab = lab::choose(lab).with_context(|| file.display().to_string())?;
                (cluster::lab_nodes(Some(&lab))?, Some(lab))
            }
        };
        let found = found.into_iter().map(|node| qualify_lab_node(node, lab)).collect::<Result<Vec<_>>>();
        let cluster = found
            .and_then(|found| open_cluster(found, source_lab.clone()))
            .with_context(|| file.display().to_string())?;
        if cluster.members().next().is_some() && plan.steps.iter().any(PlannedStep::may_pick_alias) {
            let groups = cluster.nodes().iter().filter_map(|node| node.group.clone());
            let names = cluster.names().into_iter().chain(groups).collect();
            plan = plan_for_cluster(&scenario, &text, seed, Some(names)).map_err(file_error)?;
        }
        let from = &scenario.telemetry.from;
        let line = || Lines::new(&text).number(from.span().start);
        for name in &from.get_ref().0 {
            cluster.target(name).map_err(|error| file_error(format!("{}: telemetry.from: {error:#}", line())))?;
        }
        let name = file.file_stem().unwrap_or(file.as_os_str()).to_string_lossy().into_owned();
        let cluster = Arc::new(cluster);
        let mut context = Self {
            name,
            scenario,
            plan,
            notes: Vec::new(),
            required_route: None,
            replay: None,
            parser,
            overrides,
            executor: Executor::direct(Arc::clone(&cluster)),
            cluster,
            lab: source_lab,
            work: WorkDirectory::choose(),
            directory,
            privilege,
            host_names: HostNames::default(),
            baseline: Mutex::default(),
            outages: Mutex::default(),
        };
        if let Some(storm) = storm {
            let can_kill =
                |node: &Node| [Verb::Kill, Verb::Start].iter().all(|verb| context.action(&node.name, *verb).is_ok());
            let Victims { nodes, supporting, default_kinds, notes, required_route } =
                Victims::choose(&context.cluster, storm, &context.scenario, overrides, can_kill)?;
            context.plan = storm.plan(&Vec::from_iter(&nodes), &supporting, &default_kinds, seed).map_err(Usage)?;
            context.notes = notes;
            context.required_route = required_route;
        }
        Ok(context)
    }

    fn node(&self, name: &str) -> Option<&Node> {
        self.cluster.node(name).ok()
    }

    /// Also refreshes the last known addresses. Remote nodes are refreshed by the health checks.
    pub(super) fn resolve_local_nodes(&self) -> Result<Vec<ResolvedNode>> {
        self.cluster.resolve(|node| node.via().is_none())
    }

    /// The namespaces of the running nodes of this host, except the host's own if a service merely uses it.
    pub(super) fn running_targets(&self) -> Result<Vec<NetnsTarget>> {
        self.resolve_local_nodes()?
            .iter()
            .filter(|node| node.target().is_some() && !node.is_optional_on_host())
            .map(|node| self.target(&node.node.name))
            .collect()
    }

    /// Checks the members from their own namespaces and from these nodes. Fails if the run is cancelled meanwhile.
    pub(super) fn check_health(
        &self,
        evidence: Evidence,
        from: &[String],
        timeout: Duration,
        cancel: &CancelToken,
    ) -> Result<Snapshot> {
        let cluster = Arc::clone(&self.cluster);
        let observers = from.iter().cloned().map(Observer::Node).collect::<Vec<_>>();
        let start = Instant::now();
        let snapshot =
            self.run_check(cancel, move || cluster::check_health(evidence, &cluster, &observers, timeout))?;
        lock(&self.baseline).observe(&snapshot);
        lock(&self.outages).observe(&snapshot, start);
        Ok(snapshot)
    }

    /// A short telemetry timeout makes the timeline precise, but must not decide a verdict.
    pub(super) fn verdict_timeout(&self) -> Duration {
        self.scenario.telemetry.timeout.0.max(HEALTH_TIMEOUT)
    }

    /// Runs a health check, and stops waiting for it if the run is cancelled.
    pub(super) fn run_check<T: Send + 'static>(
        &self,
        cancel: &CancelToken,
        check: impl FnOnce() -> Result<T> + Send + 'static,
    ) -> Result<T> {
        // A check command must not outlive this process, so it cannot be abandoned.
        if self.cluster.members().any(|member| member.check_command().is_some()) {
            check()
        } else {
            cancel.run(check)?
        }
    }

    /// The current namespace of a node, labelled with the node's name.
    pub(super) fn target(&self, name: &str) -> Result<NetnsTarget> {
        Ok(NetnsTarget { label: name.to_owned(), ..self.cluster.target(name)? })
    }

    /// Returns the namespace of `node` (by default the current one), with a hosts file that resolves node names.
    pub(super) fn with_node_names(&self, node: Option<&str>) -> Result<NetNs> {
        let ns = node.map_or_else(NetNs::current, |node| Ok(self.target(node)?.ns))?;
        Ok(ns.with_hosts(&node_hosts(&self.cluster)?))
    }

    /// Replaces `all` by the names of the members, and a group by its nodes.
    pub(super) fn expand_all(&self, names: &Names) -> Result<Vec<String>> {
        if names.is_all() {
            return self.cluster.require_members().map(|()| self.cluster.member_names());
        }
        Ok(self.cluster.expand_groups(&names.0))
    }

    /// Whether a lab provides the nodes.
    pub(super) fn is_lab(&self) -> bool {
        self.lab.is_some()
    }

    /// Whether `name` is a node. A lab's switch and router count as nodes here.
    pub(super) fn is_node(&self, name: &str) -> bool {
        let is_in_lab = |lab: &str| lab::find(Some(lab), name).ok().flatten().is_some();
        self.node(name).is_some() || self.lab.as_deref().is_some_and(is_in_lab)
    }
}

/// Every node must exist at the start, although a container may be stopped. Otherwise a mistyped name would satisfy
/// `not-live` and `no-quorum`.
fn open_cluster(nodes: Vec<Node>, lab: Option<String>) -> Result<Cluster> {
    let cluster = Cluster::new(nodes, lab.map_or(OtherNames::Rejected, |lab| OtherNames::InLab(Some(lab))));
    for node in cluster.validate(|_| true)? {
        if !matches!(&node.state, Presence::NotRunning(reason) if reason.exists) {
            node.require_running()?;
        }
    }
    Ok(cluster)
}

/// Expands a lab node's location to `LAB/NODE`, and resolves its log path against the lab's log directory.
fn qualify_lab_node(mut node: Node, lab: Option<&str>) -> Result<Node> {
    if let Some(NodeLocation::Lab(name)) = &mut node.location {
        if !name.contains('/') {
            *name = format!("{}/{name}", lab::choose(lab)?);
        }
        let directory = lab::log_directory(name.split('/').next().unwrap_or_default());
        // `join` leaves an absolute path unchanged.
        node.log = node.log.map(|log| directory.join(log));
    }
    Ok(node)
}
