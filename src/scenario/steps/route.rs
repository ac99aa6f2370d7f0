//! Fails a command that is meant for a lab, but runs on a host without a route to it.
//!
//! Such a command hangs or fails whatever the faults do, and the members' heartbeats still count as hits. A helper that
//! only reads a file is sound on the host, so only a command that names a member's endpoint is suspected.

use std::collections::BTreeMap;

use crate::cluster::Node;
use crate::linux::netns::NetNs;
use crate::recorded_run::Failure;
use crate::scenario::file::{Action, Condition, Run, Test};
use crate::scenario::state::Runner;
use crate::scenario::storm::lab_route::LabVictims;

/// A command that contains one of these may enter the lab by itself.
const WAYS_INTO_A_LAB: [&str; 4] = ["lab exec", "--inside", "netns exec", "nsenter"];
/// These programs use no network, so an endpoint is only text to them.
const TEXT_TOOLS: [&str; 11] = ["grep", "rg", "awk", "sed", "jq", "cat", "tail", "test", "[", "echo", "true"];

impl Runner<'_> {
    pub(super) fn require_route(&self, action: &Action) -> Result<(), Failure> {
        let (Action::Run(run)
        | Action::Wait(Condition { test: Test::Command(run), .. })
        | Action::Expect(Condition { test: Test::Command(run), .. })) = action
        else {
            return Ok(());
        };
        let scenario = &self.context.scenario;
        // A storm observes the processes of its COMMAND instead.
        if run.node.is_some() || run.is_shown || must_succeed(run) || !scenario.requires_hits(None) {
            return Ok(());
        }
        if WAYS_INTO_A_LAB.iter().any(|word| run.command.contains(word)) || only_handles_text(&run.command) {
            return Ok(());
        }

        let text = with_used_variables(&run.command, &scenario.env);
        let mut named: Vec<_> = self.context.cluster.members().cloned().collect();
        named.retain(|member| self.is_endpoint_in(member, &text));
        if named.is_empty() {
            return Ok(());
        }
        match LabVictims::of(&named)? {
            Some(in_lab) if !in_lab.is_reachable_from(&NetNs::current()?)? => Err(Failure::Unmet(format!(
                "this host has no route to {}, so the command tests nothing; run it in the lab, e.g. with `node = \
                 \"agent\"`",
                in_lab.names
            ))),
            _ => Ok(()),
        }
    }

    fn is_endpoint_in(&self, member: &Node, text: &str) -> bool {
        let mut hosts = vec![member.name.clone()];
        for address in self.context.cluster.last_known_addresses(&member.name) {
            hosts.push(if address.is_ipv6() { format!("[{address}]") } else { address.to_string() });
        }
        hosts.iter().any(|host| member.ports().iter().any(|port| text.contains(&format!("{host}:{port}"))))
    }
}

/// A command that must succeed fails by itself if it needs the cluster and has no route.
fn must_succeed(run: &Run) -> bool {
    let is_negated = run.command.trim_start().starts_with('!');
    let has_fallback = run.command.contains("||");
    let may_be_stopped = run.background && run.exit.is_none();
    run.exit.unwrap_or(0) == 0 && !run.any_exit && !is_negated && !has_fallback && !may_be_stopped
}

/// Whether every command in the shell text runs one of the [`TEXT_TOOLS`].
fn only_handles_text(text: &str) -> bool {
    let is_text_tool = |command: &str| {
        let program = command.split_whitespace().find(|word| *word != "!");
        program.is_none_or(|program| TEXT_TOOLS.contains(&program))
    };
    text.split([';', '|', '&', '(', '`', '\n']).all(is_text_tool)
}

/// Appends the values of the scenario's variables that the command reads.
fn with_used_variables(command: &str, env: &BTreeMap<String, String>) -> String {
    let mut text = command.to_owned();
    for (name, value) in env {
        if command.contains(name) || (name.starts_with("ETCDCTL_") && command.contains("etcdctl")) {
            text = format!("{text} {value}");
        }
    }
    text
}
