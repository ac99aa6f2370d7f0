//! The `restart` step: restarts nodes in order and detects readiness deadlocks early.

use std::time::{Duration, Instant};

use anyhow::Result;

use crate::cleanup::verb::Verb;
use crate::cluster::{Evidence, View};
use crate::linux::thread::{at_once, lock};
use crate::recorded_run::Failure;
use crate::scenario::context::claims::Steady;
use crate::scenario::context::outages::ConfirmedBy;
use crate::scenario::file::describe;
use crate::scenario::file::{Order, ReadyCheck, Restart};
use crate::scenario::state::Runner;

const POLL_INTERVAL: Duration = Duration::from_millis(20);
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
        if spec.order == Order::AllAtOnce {
            self.restart_nodes(spec, nodes)?;
            for node in nodes {
                self.wait_ready(spec, node, nodes, &[])?;
            }
            return Ok(());
        }
        for (index, node) in nodes.iter().enumerate() {
            self.restart_nodes(spec, std::slice::from_ref(node))?;
            let later = &nodes[index + 1..];
            let mut waiting = Vec::new();
            for (node, is_running) in later.iter().zip(self.are_running(later)?) {
                if is_running != Some(true) {
                    waiting.push(node.clone());
                }
            }
            self.wait_ready(spec, node, nodes, &waiting)?;
        }
        Ok(())
    }

    /// Stops those of the nodes that run, and starts all of them.
    fn restart_nodes(&self, spec: &Restart, nodes: &[String]) -> Result<(), Failure> {
        // A paused process cannot shut down.
        let mut paused = nodes.to_vec();
        paused.retain(|node| self.failure_of(node) == Some(Verb::Pause));
        self.act_on_nodes(&paused, Verb::Resume)?;

        let mut running = Vec::new();
        let mut unknown = Vec::new();
        for (node, is_running) in nodes.iter().zip(self.are_running(nodes)?) {
            match is_running {
                Some(true) => running.push(node.clone()),
                Some(false) if self.was_stopped(node) => {}
                Some(false) => self.record.note(format!("{node} is not running, so it is only started")),
                None => unknown.push(node.clone()),
            }
        }
        for verb in [Verb::Stop, Verb::Kill] {
            let mut selected = self.context.without_absent_pods(&running);
            selected.retain(|node| self.verb_to_end(node) == verb);
            self.act_on_nodes(&selected, verb)?;
        }
        for node in &unknown {
            self.stop_if_running(spec, node)?;
        }

        // The old process is gone, so a restart by a supervisor counts too.
        let stopped =
            lock(&self.context.outages).take(|outage| running.contains(&outage.node) || unknown.contains(&outage.node));
        let mut down = nodes.to_vec();
        for outage in self.ended_early(stopped)? {
            self.record.note(format!("{} has restarted by itself", outage.node));
            down.retain(|node| *node != outage.node);
        }
        self.act_on_nodes(&down, Verb::Start).map(drop)
    }

    /// A node is killed only if it has no other command.
    fn verb_to_end(&self, node: &str) -> Verb {
        let has_only_kill =
            self.context.action(node, Verb::Stop).is_err() && self.context.action(node, Verb::Kill).is_ok();
        if has_only_kill { Verb::Kill } else { Verb::Stop }
    }

    /// Stops a node that may be down already, in which case its command may fail or be missing.
    fn stop_if_running(&self, spec: &Restart, node: &str) -> Result<(), Failure> {
        match self.act_on_nodes(&[node.to_owned()], self.verb_to_end(node)) {
            Err(Failure::Error(error)) => {
                if self.evaluate(&spec.ready.test(node), &mut Steady::default(), READY_CHECK_TIMEOUT)?.is_ok() {
                    return Err(error.into());
                }
                self.record
                    .note(format!("{node} is not ready and cannot be stopped, so it is only started: {error:#}"));
                Ok(())
            }
            stopped => stopped.map(drop),
        }
    }

    /// The real failure that this run has caused on the node, unless the node is meant to be back.
    fn failure_of(&self, node: &str) -> Option<Verb> {
        let outages = lock(&self.context.outages);
        let outage = outages.get(node)?;
        if outage.is_awaited { None } else { Some(outage.verb) }
    }

    fn was_stopped(&self, node: &str) -> bool {
        matches!(self.failure_of(node), Some(Verb::Kill | Verb::Stop))
    }

    fn are_running(&self, nodes: &[String]) -> Result<Vec<Option<bool>>> {
        at_once(nodes.iter().map(|node| || self.is_running(node)).collect()).into_iter().collect()
    }

    /// `None` if that is unknown. For a node that this run has stopped, the start verifies that it has stayed down.
    fn is_running(&self, node: &str) -> Result<Option<bool>> {
        Ok(match self.confirmed_by(node, Verb::Start)? {
            // A pod is always deleted.
            ConfirmedBy::Kubernetes => Some(true),
            ConfirmedBy::Lab => Some(!self.context.repairs()?.contains(&(node.to_owned(), Verb::Start))),
            _ if self.was_stopped(node) => Some(false),
            ConfirmedBy::Engine => Some(self.context.cluster.target(node).is_ok()),
            ConfirmedBy::HealthCheck => self.quick_vitals(node)?.is_running(),
            ConfirmedBy::Nothing => None,
        })
    }

    /// Waits until `node` is ready. `all` lists the nodes of the step, and `later` those that start only after `node`.
    fn wait_ready(&self, spec: &Restart, node: &str, all: &[String], later: &[String]) -> Result<(), Failure> {
        let start = Instant::now();
        let test = spec.ready.test(node);
        let ready = describe::ready(&spec.ready);
        let within = spec.within.0.as_secs_f64();
        loop {
            let remaining = spec.within.0.saturating_sub(start.elapsed());
            let observed = self.evaluate(&test, &mut Steady::default(), remaining.min(READY_CHECK_TIMEOUT))?;
            let Err(reason) = &observed else {
                self.record_expectation(format!("{node} {ready}"), &observed, start);
                return Ok(());
            };
            let timed_out = start.elapsed() >= spec.within.0;
            // A custom command may not need a quorum, so report a deadlock only after the timeout.
            if (timed_out || !matches!(spec.ready, ReadyCheck::Command(_)))
                && let Some(deadlock) = self.find_deadlock(&spec.ready, node, [all, later])?
            {
                if self.has_started(node)? {
                    return Err(Failure::Deadlock(deadlock));
                }
                if timed_out {
                    return Err(Failure::Unmet(format!(
                        "cannot confirm that {node} is running {within:.1} s after its start ({reason}); check its \
                         start command, and give it a `check` and a `client-port` or `peer-port` that it opens \
                         without a quorum"
                    )));
                }
            }
            if timed_out && let Some(deadlock) = self.stateful_set_deadlock() {
                return Err(Failure::Deadlock(deadlock));
            }
            if timed_out || !self.sleep(POLL_INTERVAL)? {
                return Err(Failure::Unmet(format!(
                    "{node} started, but timed out after {within:.1} s waiting until it {ready} ({reason})"
                )));
            }
        }
    }

    /// Whether the node's server is known to run. A server that never started is not deadlocked.
    fn has_started(&self, node: &str) -> Result<bool> {
        // Ports come first, because a container can run without its server.
        if self.context.cluster.node(node).is_ok_and(|node| node.is_member() && !node.ports().is_empty()) {
            return Ok(self.quick_vitals(node)?.is_running() == Some(true));
        }
        Ok(self.is_running(node)? == Some(true))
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
