//! Chooses how a real failure is applied to a node: by its own command, by Kubernetes, by its container engine or by the
//! lab, in that order.

use std::collections::BTreeMap;

use anyhow::{Result, bail};

use super::guard::{CleanupAction, Script};
use super::verb::Verb;
use crate::cluster::{Cluster, Commands, Node, NodeLocation};
use crate::lab;
use crate::linux::container::Control;

impl CleanupAction {
    /// Returns `None` if the node has no way to apply `verb`. `script` builds the script for one of the node's commands.
    pub(crate) fn on_node(
        node: &Node,
        verb: Verb,
        script: impl FnOnce(&str) -> Result<Script>,
    ) -> Result<Option<Self>> {
        let name = node.name.clone();
        if let Some(command) = command_for(&node.commands, verb) {
            let script = Script { directory: node.directory.clone(), as_caller: node.as_caller, ..script(command)? };
            return Ok(Some(Self::Run(name, script)));
        }
        if let Some(pod) = node.pod.clone() {
            let Some(control) = control_for(verb).filter(|control| pod.supports(*control)) else {
                bail!(
                    "cannot {} pod {name}; --kube supports only kill, stop, start and restart, for pods of a StatefulSet",
                    verb.name()
                );
            };
            return Ok(Some(Self::Pod { node: name, pod, control }));
        }
        if let Some((container, control)) = node.container().zip(control_for(verb)) {
            return Ok(Some(Self::Container { node: name, container: container.to_owned(), control }));
        }
        lab_name(node).map(|lab_node| Self::in_lab(&name, lab_node, verb)).transpose()
    }

    /// `lab_node` is the `LAB/NODE` of the node `name`.
    pub(crate) fn in_lab(name: &str, lab_node: String, verb: Verb) -> Result<Self> {
        let has_etcd = lab::node(None, &lab_node)?.role.is_etcd();
        if !has_etcd && !matches!(verb, Verb::Plug | Verb::Unplug) {
            bail!("cannot {} node {name}: it does not run etcd and supports only unplug and plug", verb.name());
        }
        Ok(Self::Lab(lab_node, verb))
    }
}

/// The environment variables that describe a node to a command.
pub(crate) fn node_variables(cluster: &Cluster, node: &Node) -> Result<BTreeMap<String, String>> {
    if node.via().is_none() && node.addresses.is_empty() {
        cluster.resolve(|other| other == node)?;
    }
    let mut variables = BTreeMap::from([("PLAYDEAD_NODE".to_owned(), node.name.clone())]);
    if let Some(address) = cluster.last_known_addresses(&node.name).first().or(node.addresses.first()) {
        variables.insert("PLAYDEAD_ADDRESS".into(), address.to_string());
    }
    if let Some(netns) = node.location.as_ref().and_then(NodeLocation::netns_name) {
        variables.insert("PLAYDEAD_NETNS".into(), netns);
    }
    Ok(variables)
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

fn control_for(verb: Verb) -> Option<Control> {
    match verb {
        Verb::Kill => Some(Control::Kill),
        Verb::Stop => Some(Control::Stop),
        Verb::Start => Some(Control::Start),
        Verb::Pause => Some(Control::Pause),
        Verb::Resume => Some(Control::Resume),
        Verb::Unplug | Verb::Plug => None,
    }
}

/// Returns `LAB/NODE` if the node belongs to a lab.
pub(crate) fn lab_name(node: &Node) -> Option<String> {
    let Some(NodeLocation::Lab(name)) = &node.location else { return None };
    let node = lab::node(None, name).ok()?;
    Some(format!("{}/{}", node.lab, node.name))
}
