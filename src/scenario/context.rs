//! Who takes part in a scenario, and what can be done to them.

use std::collections::BTreeMap;
use std::os::unix::fs::{DirBuilderExt, chown};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail};

use super::cancel::CancelToken;
use super::file::{Names, Scenario, Verb, parse};
use super::guard::{CleanupAction, Guard, Script};

use super::plan::{Plan, line, plan};
use super::request::StepParser;
use super::storm::Storm;
use crate::cluster::{
    self, Cluster, Commands, Location, Node, NodesFile, Observer, OtherNames, ResolvedNode, Snapshot, State,
};
use crate::error::Usage;
use crate::fault::Overrides;
use crate::inject::NetnsTarget;
use crate::lab;
use crate::linux::file::read_text;
use crate::linux::machine::{Capability, Rights};
use crate::linux::netns::NetNs;
use crate::linux::privilege::Privilege;

/// What the caller decides.
pub(crate) struct Options<'a> {
    pub(crate) file: &'a Path,
    /// Instead of what is in the file, which then is only a name.
    pub(crate) storm: Option<&'a Storm>,
    /// Those of a scenario that has none.
    pub(crate) nodes: Option<&'a NodesFile>,
    /// Finds others, for one without a lab's name.
    pub(crate) find: &'a dyn Fn() -> Result<Option<NodesFile>>,
    pub(crate) lab: Option<&'a str>,
    /// `None`: that of the file, else a random one.
    pub(crate) seed: Option<u64>,
    /// What the commands of steps keep of this process's rights.
    pub(crate) privilege: Privilege,
    pub(crate) parser: StepParser,
    /// Added to those of each step.
    pub(crate) overrides: Overrides,
}

/// A scenario that was read and planned, with its nodes.
pub(crate) struct ScenarioContext {
    pub(crate) name: String,
    pub(crate) scenario: Scenario,
    pub(crate) plan: Plan,
    pub(super) parser: StepParser,
    pub(super) overrides: Overrides,
    pub(crate) cluster: Arc<Cluster>,
    /// The lab whose nodes these are, if the file names none of its own.
    lab: Option<String>,
    /// Exists while the scenario plays, for what its commands have to tell each other.
    work: PathBuf,
    /// That of the file, where the commands of steps run.
    directory: PathBuf,
    pub(super) privilege: Privilege,
}

impl ScenarioContext {
    /// Reads a file, draws what is left to chance, and opens the places of its nodes: its own, else those of the other file,
    /// else those of the lab that is named, else of the usual one.
    ///
    /// # Errors
    /// A [`Usage`] error with file, line and field where the file is wrong.
    pub(crate) fn load(options: Options) -> Result<Self> {
        let Options { file, storm, nodes, find, lab, seed, privilege, parser, overrides } = options;
        let wrong_usage = |error: anyhow::Error| Usage(format!("{error:#}"));
        let wrong = |error| Usage(format!("{}:{error}", file.display()));
        let (text, scenario, directory) = if let Some(storm) = storm {
            (String::new(), Scenario { about: storm.about(), ..Scenario::default() }, std::env::current_dir()?)
        } else {
            let text = read_text(file).map_err(wrong_usage)?;
            let scenario = parse(&text).map_err(wrong)?;
            (text, scenario, cluster::directory_of(file))
        };
        let seed = seed.or(scenario.seed).unwrap_or_else(|| fastrand::u32(..).into());
        let plan = plan(&scenario, &text, seed).map_err(wrong)?;
        let lab = lab.or(scenario.lab.as_deref());
        let other = match nodes {
            None if scenario.nodes.is_none() && lab.is_none() => find()?,
            nodes => nodes.cloned(),
        };
        let (found, of_lab) = match (&scenario.nodes, other) {
            (Some(own), _) => (cluster::in_file(file, &directory, own.0.clone()), None),
            (None, Some(other)) => (other.nodes, None),
            (None, None) => {
                let lab = lab::choose(lab).with_context(|| file.display().to_string())?;
                (cluster::lab_nodes(Some(&lab))?, Some(lab))
            }
        };
        let found = found.into_iter().map(|node| in_its_lab(node, lab)).collect::<Result<Vec<_>>>();
        let cluster =
            found.and_then(|found| open_cluster(found, of_lab.clone())).with_context(|| file.display().to_string())?;
        let from = &scenario.telemetry.from;
        from.get_ref()
            .0
            .iter()
            .try_for_each(|name| cluster.target(name).map(drop))
            .map_err(|error| wrong(format!("{}: telemetry.from: {error:#}", line(&text, from))))?;
        let name = file.file_stem().unwrap_or(file.as_os_str()).to_string_lossy().into_owned();
        // A name that nobody else can have taken before.
        let work = format!("playdead-run-{}-{:08x}", std::process::id(), fastrand::u32(..));
        let (cluster, work) = (Arc::new(cluster), std::env::temp_dir().join(work));
        let mut context =
            Self { name, scenario, plan, parser, overrides, cluster, lab: of_lab, work, directory, privilege };
        if let Some(storm) = storm {
            context.cluster.require_members()?;
            let members: Vec<_> = context.cluster.members().collect();
            let can = |verb| members.iter().all(|member| context.action(&member.name, verb).is_ok());
            context.plan = storm.plan(&members, can(Verb::Kill) && can(Verb::Start), seed).map_err(Usage)?;
        }
        Ok(context)
    }

    /// Makes the directory for the commands, which nobody else can look into.
    pub(super) fn make_work(&self, guard: &Guard) -> Result<()> {
        let remove = CleanupAction::Remove(self.work.clone());
        guard.add(remove.clone())?;
        if let Err(error) = std::fs::DirBuilder::new().mode(0o700).create(&self.work) {
            // One that is there already is somebody else's.
            guard.done(&remove)?;
            return Err(error).with_context(|| format!("cannot make {}", self.work.display()));
        }
        let user = self.privilege.user().map(|user| (user.uid.as_raw(), user.gid.as_raw()));
        Ok(user.map_or(Ok(()), |(uid, gid)| chown(&self.work, Some(uid), Some(gid)))?)
    }

    fn node(&self, name: &str) -> Option<&Node> {
        self.cluster.node(name).ok()
    }

    /// Also refreshes the last known addresses. Remote nodes are refreshed by the health checks.
    pub(super) fn resolve_local_nodes(&self) -> Result<Vec<ResolvedNode>> {
        self.cluster.resolve(|node| node.via().is_none())
    }

    /// The namespaces of the running nodes of this host.
    pub(super) fn running_targets(&self) -> Result<Vec<NetnsTarget>> {
        self.resolve_local_nodes()?
            .iter()
            .filter(|node| node.target().is_some())
            .map(|node| self.target(&node.node.name))
            .collect()
    }

    /// Checks the members from their own namespaces and from these nodes. Fails if the run is cancelled meanwhile.
    pub(super) fn check_health(&self, from: &[String], timeout: Duration, cancel: &CancelToken) -> Result<Snapshot> {
        let (cluster, observers) =
            (Arc::clone(&self.cluster), from.iter().cloned().map(Observer::Node).collect::<Vec<_>>());
        let check = move || cluster::check_health(&cluster, &observers, timeout);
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

    /// The network namespace of a node, or the one that playdead runs in, for a command that may name nodes.
    pub(super) fn with_node_names(&self, node: Option<&str>) -> Result<NetNs> {
        let ns = node.map_or_else(NetNs::current, |node| Ok(self.target(node)?.ns))?;
        // Without it there is no mount namespace in which /etc/hosts could be another file.
        if !Rights::read()?.has(Capability::SysAdmin) {
            return Ok(ns);
        }
        self.resolve_local_nodes()?;
        let lines = self.cluster.nodes().iter().flat_map(|node| {
            self.cluster
                .last_known_addresses(&node.name)
                .into_iter()
                .map(|address| format!("{address} {}\n", node.name))
        });
        Ok(ns.with_hosts(&lines.collect::<String>()))
    }

    /// Replaces `all` by the names of the members.
    pub(super) fn expand_all(&self, names: &Names) -> Vec<String> {
        if names.is_all() { self.cluster.member_names() } else { names.0.clone() }
    }

    /// Whether a node is called so. A lab's switch and router count as nodes here.
    pub(super) fn is_node(&self, name: &str) -> bool {
        let is_of_lab = |lab: &str| lab::find(Some(lab), name).ok().flatten().is_some();
        self.node(name).is_some() || self.lab.as_deref().is_some_and(is_of_lab)
    }

    /// A command of a step, to be run on a node or where playdead runs.
    pub(super) fn script(&self, command: &str, node: Option<&str>) -> Result<Script> {
        if command.contains('\0') {
            bail!(Usage("a command has a zero byte".into()));
        }
        let node = node.and_then(|name| self.node(name));
        let via = node.and_then(Node::via).cloned();
        if let Some(node) = node.filter(|node| via.is_none() && node.addresses.is_empty()) {
            self.cluster.resolve(|other| other == node)?;
        }
        let of_node = node.into_iter().flat_map(|node| {
            let netns = node.location.as_ref().and_then(Location::netns_name);
            let address = self.cluster.last_known_addresses(&node.name).first().map(ToString::to_string);
            let name = Some(node.name.clone());
            [("PLAYDEAD_NODE", name), ("PLAYDEAD_ADDRESS", address), ("PLAYDEAD_NETNS", netns)]
        });
        // A directory of this machine.
        let work = via.is_none().then(|| self.work.display().to_string());
        let own = [("PLAYDEAD_WORK", work)].into_iter().chain(of_node);
        let own = own.filter_map(|(name, value)| Some((name.to_owned(), value?)));
        let env = self.scenario.env.clone().into_iter().chain(own).collect();
        let as_caller = via.is_some() && node.is_some_and(|node| node.as_caller);
        Ok(Script { command: command.to_owned(), env, directory: self.directory.clone(), via, as_caller })
    }

    /// How something is done to a node, also by whoever comes after a crash.
    pub(super) fn action(&self, name: &str, verb: Verb) -> Result<CleanupAction> {
        let own = self.node(name);
        if let Some((node, command)) = own.and_then(|node| Some((node, command_for(&node.commands, verb)?))) {
            let (directory, as_caller) = (node.directory.clone(), node.as_caller);
            let script = Script { directory, as_caller, ..self.script(command, Some(name))? };
            return Ok(CleanupAction::Run(name.to_owned(), script));
        }
        if let Some(node) = own.and_then(lab_name).or(self.lab.as_ref().map(|lab| format!("{lab}/{name}"))) {
            let has_etcd = lab::node(None, &node)?.role.is_etcd();
            if !has_etcd && !matches!(verb, Verb::Plug | Verb::Unplug) {
                bail!("{name} has no etcd to {}: only its cable can be pulled (unplug, plug)", verb.name());
            }
            return Ok(CleanupAction::Lab(node, verb));
        }
        let file =
            self.cluster.node(name)?.file.as_ref().map(|file| format!(" in {}", file.display())).unwrap_or_default();
        let verb = verb.name();
        bail!("node {name} has no {verb} command: give [nodes.{name}.commands] {verb} = \"...\"{file}")
    }

    /// What would put the lab's own nodes right that are paused, unplugged or dead.
    pub(super) fn repairs(&self) -> Result<Vec<(String, Verb)>> {
        let names: BTreeMap<_, _> =
            self.cluster.nodes().iter().filter_map(|node| Some((lab_name(node)?, &node.name))).collect();
        let mut labs: Vec<_> = names.keys().filter_map(|name| Some(name.split_once('/')?.0)).collect();
        labs.dedup();
        let mut repairs = Vec::new();
        for lab in labs {
            for status in lab::status(lab)? {
                let Some(name) = names.get(&format!("{lab}/{}", status.node.name)) else { continue };
                let etcd = status.etcd.as_ref();
                let wrong = [
                    (status.plugged == Some(false), Verb::Plug),
                    (etcd.is_some_and(|etcd| etcd.paused), Verb::Resume),
                    (etcd.is_some_and(|etcd| etcd.pid.is_none()), Verb::Start),
                ];
                let wrong = wrong.into_iter().filter(|(is_wrong, _)| *is_wrong);
                repairs.extend(wrong.map(|(_, verb)| ((*name).clone(), verb)));
            }
        }
        Ok(repairs)
    }
}

/// Every node must exist at the start, although a container may be stopped. Otherwise a mistyped name would satisfy
/// `not-live` and `no-quorum`.
fn open_cluster(nodes: Vec<Node>, lab: Option<String>) -> Result<Cluster> {
    let cluster = Cluster::new(nodes, lab.map_or(OtherNames::Rejected, |lab| OtherNames::InLab(Some(lab))));
    for node in cluster.validate(|_| true)? {
        if !matches!(&node.state, State::NotRunning(reason) if reason.exists) {
            node.require_running()?;
        }
    }
    Ok(cluster)
}

/// A lab's node is in that lab where it does not say in which, and so is its log where it says only the rest of the path.
fn in_its_lab(mut node: Node, lab: Option<&str>) -> Result<Node> {
    if let Some(Location::Lab(name)) = &mut node.location {
        if !name.contains('/') {
            *name = format!("{}/{name}", lab::choose(lab)?);
        }
        let directory = lab::log_directory(name.split('/').next().unwrap_or_default());
        // An absolute path stays as it is.
        node.log = node.log.map(|log| directory.join(log));
    }
    Ok(node)
}

fn command_for(commands: &Commands, verb: Verb) -> Option<&str> {
    let command = match verb {
        Verb::Kill => &commands.kill,
        Verb::Stop => &commands.stop,
        Verb::Start => &commands.start,
        Verb::Pause => &commands.pause,
        Verb::Resume => &commands.resume,
        Verb::Unplug => &commands.unplug,
        Verb::Plug => &commands.plug,
    };
    command.as_deref()
}

/// `LAB/NODE` of a node that is a lab's.
fn lab_name(node: &Node) -> Option<String> {
    let Some(Location::Lab(name)) = &node.location else { return None };
    let node = lab::node(None, name).ok()?;
    Some(format!("{}/{}", node.lab, node.name))
}
