//! The `restart` step: restarts nodes in order and detects readiness deadlocks early.

use std::time::{Duration, Instant};

use anyhow::Result;

use crate::cleanup::verb::Verb;
use crate::cluster::{Evidence, View};
use crate::recorded_run::Failure;
use crate::scenario::context::claims::Steady;
use crate::scenario::file::describe;
use crate::scenario::file::{Order, ReadyCheck, Restart};
use crate::scenario::state::Runner;

const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// How long a killed process may keep responding. After that, it is assumed to have been restarted externally.
const EXIT_TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout for one run of a readiness command.
const READY_CHECK_TIMEOUT: Duration = Duration::from_secs(10);

impl Runner<'_> {
    pub(in crate::scenario) fn restart(&self, spec: &Restart) -> Result<(), Failure> {
        let nodes = self.context.expand_all(&spec.nodes)?;
        let start = Instant::now();
        match (self.restart_in_order(spec, &nodes), spec.deadlock) {
            (Err(Failure::Deadlock(reason)), true) => {
                self.record.note(format!("as expected: {reason}"));
                // Also show the wait in the timeline, since the deadlock is the point of such a scenario.
                self.record_expectation(
                    format!("deadlock: no node {}", describe::ready(&spec.ready)),
                    &Ok(reason),
                    start,
                );
                Ok(())
            }
            (Ok(()), true) => Err(Failure::Unmet("expected a deadlock, but all nodes became ready".into())),
            (other, _) => other,
        }
    }

    fn restart_in_order(&self, spec: &Restart, nodes: &[String]) -> Result<(), Failure> {
        // If all nodes are running, restart them all. Otherwise start only those that are down. Pods are always deleted.
        let is_rolling = nodes.iter().all(|node| self.is_pod(node)) || self.down_after_exit(nodes)?.is_empty();
        if spec.order == Order::AllAtOnce {
            self.restart_nodes(nodes, is_rolling)?;
            return nodes.iter().try_for_each(|node| self.wait_ready(spec, node, nodes, &[]));
        }
        for (index, node) in nodes.iter().enumerate() {
            self.restart_nodes(std::slice::from_ref(node), is_rolling)?;
            self.wait_ready(spec, node, nodes, if is_rolling { &[] } else { &nodes[index + 1..] })?;
        }
        Ok(())
    }

    fn restart_nodes(&self, nodes: &[String], is_rolling: bool) -> Result<()> {
        if is_rolling {
            self.act_on_nodes(&self.context.without_absent_pods(nodes), Verb::Stop)?;
        }
        // Stopping a pod waits until it is down.
        let down =
            if nodes.iter().all(|node| self.is_pod(node)) { nodes.to_vec() } else { self.down_after_exit(nodes)? };
        for node in nodes.iter().filter(|node| !down.contains(node)) {
            self.record.note(format!("{node} is already running"));
        }
        self.act_on_nodes(&down, Verb::Start)
    }

    /// Returns the nodes that are down, after waiting for those stopped by this run to exit. A killed process keeps
    /// responding until all of its threads have exited.
    fn down_after_exit(&self, nodes: &[String]) -> Result<Vec<String>> {
        let start = Instant::now();

        loop {
            let down = self.down(nodes)?;
            let is_exiting = nodes.iter().any(|node| !down.contains(node) && self.was_stopped(node));
            if !is_exiting || start.elapsed() >= EXIT_TIMEOUT || !self.cancel.sleep(POLL_INTERVAL) {
                return Ok(down);
            }
        }
    }

    /// Whether this run has killed or stopped the node, and not started it since.
    fn was_stopped(&self, node: &str) -> bool {
        self.context.action(node, Verb::Start).is_ok_and(|start| self.guard.is_pending(&start))
    }

    /// The nodes that are presumably down. This decides what to start, and is no evidence for a verdict.
    fn down(&self, nodes: &[String]) -> Result<Vec<String>> {
        let cluster = &self.context.cluster;
        // A check command may be the only sign of life.
        let has_command = cluster.members().any(|member| member.check_command().is_some());
        let evidence = if has_command { Evidence::Active } else { Evidence::Passive };
        let observed = cluster.members().next().map(|_| self.check_health(evidence, &[])).transpose()?;
        let is_down = |node: &&String| {
            let Some(view) = observed.as_ref().and_then(|observed| observed.view(node, None)) else {
                // Without a health check, only an engine knows what its own `start` would do.
                let has_engine =
                    cluster.node(node).is_ok_and(|node| node.container().is_some() && node.commands.start.is_none());
                return !has_engine || cluster.target(node).is_err();
            };
            // A local port that gives an unclear answer still has a server. A remote host may be switched off.
            let has_local_port = self.context.cluster.node(node).is_ok_and(|node| node.client_port.is_some())
                && self.context.cluster.target(node).is_ok();
            !view.live().unwrap_or_else(|| !self.was_stopped(node) && (has_local_port || view.quorum() == Some(true)))
        };
        Ok(nodes.iter().filter(is_down).cloned().collect())
    }

    /// Waits until `node` is ready. `all` lists the nodes of the step, and `later` those that start only after `node`.
    fn wait_ready(&self, spec: &Restart, node: &str, all: &[String], later: &[String]) -> Result<(), Failure> {
        let start = Instant::now();
        let test = spec.ready.test(node);
        let ready = describe::ready(&spec.ready);
        loop {
            let remaining = spec.within.0.saturating_sub(start.elapsed());
            let observed = self.evaluate(&test, &mut Steady::default(), remaining.min(READY_CHECK_TIMEOUT))?;
            let Err(reason) = &observed else {
                self.record_expectation(format!("{node} {ready}"), &observed, start);
                return Ok(());
            };
            let timed_out = start.elapsed() >= spec.within.0;
            // A custom command may not need a quorum, so suspect a deadlock only after the timeout.
            if (timed_out || !matches!(spec.ready, ReadyCheck::Command(_)))
                && let Some(deadlock) = self.find_deadlock(&spec.ready, node, [all, later])?
            {
                return Err(Failure::Deadlock(deadlock));
            }
            if timed_out && let Some(deadlock) = self.stateful_set_deadlock() {
                return Err(Failure::Deadlock(deadlock));
            }
            if timed_out || !self.cancel.sleep(POLL_INTERVAL) {
                let took = spec.within.0.as_secs_f64();
                return Err(Failure::Unmet(format!(
                    "{node} started, but timed out after {took:.1} s waiting until it {ready} ({reason})"
                )));
            }
        }
    }

    /// Describes the deadlock if `node` waits for a quorum that cannot form. Voters that are down cannot contribute if
    /// they start only after `node` is ready, or if this step does not restart them.
    fn find_deadlock(&self, ready: &ReadyCheck, node: &str, [all, later]: [&[String]; 2]) -> Result<Option<String>> {
        let (check, demands, qualifier) = match ready {
            ReadyCheck::Live => return Ok(None),
            ReadyCheck::Quorum => ("ready = \"quorum\"".to_owned(), "needs a quorum", ""),
            ReadyCheck::Able => ("ready = \"able\"".to_owned(), "needs a reachable majority", ""),
            ReadyCheck::Command(command) => {
                let qualifier = "possible ";
                (format!("ready.command = {command:?}"), "timed out and may need a quorum", qualifier)
            }
        };
        let mut members = self.context.cluster.member_names();
        if members.is_empty() {
            return Ok(None);
        }
        let snapshot = self.check_health(Evidence::Passive, &[])?;
        members.retain(|name| snapshot.is_voter(name));
        let is_down = |name: &&String| {
            snapshot.view(name, None).and_then(View::live).map_or_else(|| self.was_stopped(name), |live| !live)
        };
        let down: Vec<_> = members.iter().filter(is_down).cloned().collect();
        let missing: Vec<_> = later.iter().filter(|name| down.contains(name)).map(String::as_str).collect();
        let absent: Vec<_> = down.iter().filter(|name| !all.contains(name)).map(String::as_str).collect();
        let quorum_size = members.len() / 2 + 1;
        if members.len() - missing.len() - absent.len() >= quorum_size || missing.is_empty() {
            return Ok(None);
        }
        let absent = match absent.as_slice() {
            [] => String::new(),
            absent => format!("; also down, and not part of this restart: {}", absent.join(", ")),
        };
        let missing = missing.join(" and ");
        let voters = members.len();
        Ok(Some(format!(
            "{qualifier}deadlock: the readiness check of {node} ({check}) {demands} ({quorum_size} of {voters} \
             members), but {missing} will not start until {node} is ready{absent}; use ready = \"live\" or \
             order = \"all-at-once\""
        )))
    }
}
