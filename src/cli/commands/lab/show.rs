//! Renders the output of `playdead lab` as text or JSON. JSON fields are never removed.

use std::fmt::Write as _;
use std::net::IpAddr;
use std::time::Duration;

use serde_json::{Value, json};

use crate::cluster::{Live, Snapshot, View};
use crate::fault::joined;
use crate::id::ProcessId;
use crate::lab::{self, EtcdBinary, EtcdStatus, Node, NodeStatus, Removed};
use crate::linux::remedy;
use crate::render::{FORMAT, Rendered, table};

/// The current state of a lab.
pub(super) struct Status {
    pub(super) lab: String,
    pub(super) nodes: Vec<NodeStatus>,
    /// The agent's view of the members, if the lab has an agent.
    pub(super) seen: Option<Snapshot>,
}

impl Status {
    fn has_quorum(&self) -> bool {
        self.seen.as_ref().is_some_and(|seen| !seen.with_quorum().is_empty())
    }

    /// A member's state as seen by the agent, with details if it does not respond.
    fn health(&self, member: &str) -> (&'static str, Option<&str>) {
        let view = self.seen.as_ref().and_then(|seen| seen.view(member, Some("agent")));
        match view.map(|view| (&view.answer.live, view.quorum())) {
            None => ("silent", Some("cannot run the health check from the agent node")),
            Some((_, Some(true))) => ("healthy", None),
            Some((Live::No(why), _)) => ("silent", Some(why)),
            Some((_, Some(false))) => ("no-quorum", None),
            Some((_, None)) => ("unknown", view.and_then(View::reason)),
        }
    }
}

pub(super) fn made(lab: &str, nodes: &[Node], etcd: &EtcdBinary, quorum_after: Duration) -> Rendered {
    let logs = lab::log_directory(lab);
    let seconds = quorum_after.as_secs_f64();
    let mut table = table::new(["NODE", "NAMESPACE", "ADDRESSES"]);
    for node in nodes {
        table.add_row([node.name.clone(), node.netns.clone(), addresses(&node.addresses)]);
    }

    let path = etcd.path.to_string_lossy();
    let mut text = table::text(&table);
    let _ = writeln!(text, "started etcd {} ({path})", etcd.version.as_deref().unwrap_or("of unknown version"));
    let _ = writeln!(text, "quorum after {seconds:.1} s; logs in {}", logs.display());
    text += &super::first_fault::suggestions(lab, nodes);

    let nodes: Vec<_> = nodes.iter().map(node_json).collect();
    let document = json!({
        "format": FORMAT,
        "lab": lab,
        "nodes": nodes,
        "etcd": { "path": path, "version": etcd.version },
        "quorum_after_s": seconds,
        "logs": logs,
    });
    Rendered::new(text, document)
}

pub(super) fn removed(lab: &str, removed: &Removed) -> Rendered {
    let mut text = match removed.nodes.as_slice() {
        [] => format!("lab {lab:?} does not exist"),
        nodes => format!("removed lab {lab:?}: {}", nodes.join(", ")),
    };
    if let Some(logs) = &removed.logs {
        let _ = write!(text, "; logs kept in {}", logs.display());
    }
    let document = json!({ "format": FORMAT, "lab": lab, "removed": removed.nodes, "logs": removed.logs });
    Rendered::new(text + "\n", document)
}

pub(super) fn done(done: &str, nodes: &[(&Node, Option<ProcessId>)]) -> Rendered {
    let mut text = String::new();
    for (node, pid) in nodes {
        let process = pid.map_or_default(|pid| format!(" (etcd, process {pid})"));
        let _ = writeln!(text, "{done} {}/{}{process}", node.lab, node.name);
    }
    let nodes = nodes.iter().map(|(node, pid)| json!({ "lab": node.lab, "name": node.name, "pid": pid }));
    Rendered::new(text, json!({ "format": FORMAT, "done": done, "nodes": nodes.collect::<Vec<_>>() }))
}

pub(super) fn status(all: &[Status]) -> Rendered {
    let texts: Vec<_> = all.iter().map(one_status_text).collect();
    let text = if texts.is_empty() {
        format!("no lab is running; create one with `{} lab up`\n", remedy::playdead_command())
    } else {
        texts.join("\n")
    };
    let labs = all.iter().map(|status| {
        let nodes: Vec<_> = status.nodes.iter().map(|node| node_status_json(status, node)).collect();
        json!({ "lab": status.lab, "quorum": status.has_quorum(), "nodes": nodes })
    });
    Rendered::new(text, json!({ "format": FORMAT, "labs": labs.collect::<Vec<_>>() }))
}

fn one_status_text(status: &Status) -> String {
    let mut table = table::new(["NODE", "NAMESPACE", "ADDRESSES", "LINK", "ETCD", "HEALTH FROM AGENT"]);
    for node in &status.nodes {
        let plugged = node.plugged.map_or("", |plugged| if plugged { "plugged" } else { "unplugged" });
        let namespace = if node.exists { node.node.netns.clone() } else { "missing".to_owned() };
        let etcd = node.etcd.as_ref();
        table.add_row([
            node.node.name.clone(),
            namespace,
            addresses(&node.node.addresses),
            plugged.to_owned(),
            etcd.map_or_default(process),
            etcd.map_or_default(|_| health(status.health(&node.node.name))),
        ]);
    }
    let quorum = if status.has_quorum() { "has a quorum" } else { "no quorum reachable from the agent" };
    format!("lab {:?}: {quorum}\n{}", status.lab, table::text(&table))
}

fn node_status_json(status: &Status, node: &NodeStatus) -> Value {
    let mut value = node_json(&node.node);
    value["exists"] = json!(node.exists);
    value["plugged"] = json!(node.plugged);
    value["etcd"] = node.etcd.as_ref().map_or(Value::Null, |etcd| {
        let mut health = json!({ "answer": status.health(&node.node.name).0 });
        if let Some(why) = status.health(&node.node.name).1 {
            health["why"] = why.into();
        }
        json!({ "pid": etcd.pid, "state": state(etcd), "health": health })
    });
    value
}

fn node_json(node: &Node) -> Value {
    json!({ "name": node.name, "netns": node.netns, "addresses": node.addresses })
}

fn process(etcd: &EtcdStatus) -> String {
    match etcd.pid {
        None => "dead".into(),
        Some(pid) if etcd.paused => format!("paused ({pid})"),
        Some(pid) => format!("running ({pid})"),
    }
}

fn state(etcd: &EtcdStatus) -> &'static str {
    match (etcd.pid, etcd.paused) {
        (None, _) => "dead",
        (Some(_), true) => "paused",
        (Some(_), false) => "runs",
    }
}

fn health((answer, why): (&str, Option<&str>)) -> String {
    let text = if answer == "healthy" { "healthy" } else { "no quorum" };
    why.unwrap_or(text).to_owned()
}

fn addresses(addresses: &[IpAddr]) -> String {
    joined(addresses, " ")
}
