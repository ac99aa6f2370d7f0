//! The commands and real failures that a scenario can apply to its nodes.

use std::collections::BTreeMap;

use anyhow::{Result, bail};

use super::ScenarioContext;
use crate::cleanup::guard::{CleanupAction, Script};
use crate::cleanup::node_action::{lab_name, node_variables};
use crate::cleanup::verb::Verb;
use crate::cleanup::work::WorkDirectory;
use crate::cluster::{Commands, KubePod, Node};
use crate::error::Usage;
use crate::lab;
use crate::scenario::file::{Action, Inject, Names};

impl ScenarioContext {
    /// Builds the script and environment for a step command that runs on `node`, or locally if that is `None`.
    pub(in crate::scenario) fn script(&self, command: &str, node: Option<&str>) -> Result<Script> {
        if command.contains('\0') {
            bail!(Usage("the command contains a NUL byte".into()));
        }
        let node = node.and_then(|name| self.node(name));
        let via = node.and_then(Node::via).cloned();
        let mut env: BTreeMap<_, _> = self.scenario.env.clone().into_iter().collect();
        // The work directory does not exist on remote nodes.
        if via.is_none() {
            env.insert(WorkDirectory::VARIABLE.into(), self.work.value());
        }
        if let Some(node) = node {
            env.extend(node_variables(&self.cluster, node)?);
        }
        let as_caller = via.is_some() && node.is_some_and(|node| node.as_caller);
        Ok(Script { command: command.to_owned(), env, directory: self.directory.clone(), via, as_caller })
    }

    /// Returns the action that applies `verb` to a node, in a form that the guard can also run after a crash.
    pub(in crate::scenario) fn action(&self, name: &str, verb: Verb) -> Result<CleanupAction> {
        let own = self.node(name);
        if let Some(node) = own
            && let Some(action) = CleanupAction::on_node(node, verb, |command| self.script(command, Some(name)))?
        {
            return Ok(action);
        }
        if let Some(lab) = &self.lab {
            return CleanupAction::in_lab(name, format!("{lab}/{name}"), verb);
        }
        if own.is_some_and(|node| node.group.is_some()) {
            bail!("cannot {} service {name}; use a dead-host fault, or a nodes file with commands", verb.name());
        }
        let file = self.cluster.node(name)?.file.as_ref().map_or_default(|file| format!(" in {}", file.display()));
        let verb = verb.name();
        bail!("node {name} has no {verb} command; set nodes.{name}.commands.{verb}{file}")
    }

    /// The nodes of a step that applies `verb`. As in `playdead lab`, `start = "all"` omits running lab members.
    pub(in crate::scenario) fn nodes_to_change(&self, names: &Names, verb: Verb) -> Result<Vec<String>> {
        let nodes = self.expand_all(names)?;
        if !names.is_all() || verb != Verb::Start {
            return Ok(nodes);
        }

        let repairs = self.repairs()?;
        let is_lab_action = |node: &str| matches!(self.action(node, verb), Ok(CleanupAction::Lab(..)));
        let mut stopped = nodes.clone();
        stopped.retain(|node| !is_lab_action(node) || repairs.contains(&(node.clone(), verb)));
        // A step without any effect must fail, and starting a running member does.
        Ok(if stopped.is_empty() { nodes } else { stopped })
    }

    /// Whether a command of the run can write to playdead's terminal. The output of a `run` step is captured instead.
    pub(crate) fn has_visible_commands(&self) -> bool {
        let is_visible = |action: &Action| match action {
            Action::Run(run) => run.is_shown,
            Action::Inject(Inject::Arguments(text)) => text.contains("--then"),
            _ => false,
        };
        self.cluster.nodes().iter().any(|node| node.commands != Commands::default())
            || self.plan.steps.iter().any(|planned| is_visible(&planned.step.action))
    }

    /// A pod that its StatefulSet has not created cannot be stopped, and does not need to be for a restart.
    pub(in crate::scenario) fn without_absent_pods(&self, names: &[String]) -> Vec<String> {
        let is_absent = |name: &str| self.node(name).and_then(|node| node.pod.as_ref()).is_some_and(KubePod::is_absent);
        names.iter().filter(|name| !is_absent(name)).cloned().collect()
    }

    /// Lists the actions needed to restore lab nodes that are paused, unplugged or dead.
    pub(in crate::scenario) fn repairs(&self) -> Result<Vec<(String, Verb)>> {
        let names: BTreeMap<_, _> =
            self.cluster.nodes().iter().filter_map(|node| Some((lab_name(node)?, &node.name))).collect();
        let mut labs: Vec<_> = names.keys().filter_map(|name| Some(name.split_once('/')?.0)).collect();
        labs.dedup();
        let mut repairs = Vec::new();
        for lab in labs {
            for status in lab::status(lab)? {
                let Some(name) = names.get(&format!("{lab}/{}", status.node.name)) else { continue };
                let needed = [Verb::Plug, Verb::Resume, Verb::Start].into_iter().filter(|verb| verb.repairs(&status));
                repairs.extend(needed.map(|verb| ((*name).clone(), verb)));
            }
        }
        Ok(repairs)
    }
}
