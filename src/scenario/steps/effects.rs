//! Requires that node actions have an effect.
//!
//! A `restart` step does not need this: it may find its nodes down, and it waits until they are ready.

use std::time::{Duration, Instant};

use anyhow::Result;

use super::POLL_INTERVAL;
use super::real_failures::{SIGNAL_TIMEOUT, fail_with, why_unconfirmable};
use crate::cleanup::verb::Verb;
use crate::cluster::Evidence;
use crate::linux::thread::lock;
use crate::recorded_run::Failure;
use crate::scenario::context::outages::ConfirmedBy;
use crate::scenario::state::Runner;

/// How long a member may take to open a port after its start command has exited.
const START_TIMEOUT: Duration = Duration::from_secs(30);

impl Runner<'_> {
    /// Like [`act_on_nodes`](Self::act_on_nodes), but fails if the action has no effect.
    pub(super) fn act_with_effect(&self, nodes: &[String], verb: Verb) -> Result<Instant, Failure> {
        let applied = self.act_on_nodes(nodes, verb)?;
        if matches!(verb, Verb::Kill | Verb::Stop | Verb::Pause) {
            self.require_confirmed_outage(nodes)?;
        } else {
            for node in nodes {
                self.wait_for_effect(node, verb, applied)?;
            }
        }
        Ok(applied)
    }

    /// One is enough, because `kill = "all"` may follow the kill of a member.
    fn require_confirmed_outage(&self, nodes: &[String]) -> Result<(), Failure> {
        let outages = lock(&self.context.outages);
        let mut problems = Vec::new();
        for node in nodes {
            let Some(problem) = outages.get(node).and_then(why_unconfirmable) else { return Ok(()) };
            problems.push(problem);
        }
        if !problems.is_empty() {
            problems
                .push("let it recover first, with `wait.live` or `wait.quorum`, or a longer --every in a storm".into());
        }
        fail_with(&problems)
    }

    fn wait_for_effect(&self, node: &str, verb: Verb, applied: Instant) -> Result<(), Failure> {
        let limit = if verb == Verb::Start { START_TIMEOUT } else { SIGNAL_TIMEOUT };
        while let Some(reason) = self.why_no_effect(node, verb)? {
            if applied.elapsed() >= limit || !self.cancel.sleep(POLL_INTERVAL) {
                return Err(Failure::Unmet(format!("cannot confirm the {} of {node}: {reason}", verb.name())));
            }
        }
        Ok(())
    }

    fn why_no_effect(&self, node: &str, verb: Verb) -> Result<Option<String>> {
        let check_command = format!("check nodes.{node}.commands.{}", verb.name());
        Ok(match (verb, self.confirmed_by(node, verb)?) {
            (Verb::Unplug, ConfirmedBy::Nothing) => {
                Some(format!("the node has no `check`; set nodes.{node}.check, or use a dead-host fault for a client"))
            }
            (Verb::Unplug, ConfirmedBy::HealthCheck) => self.why_not_unplugged(node)?,
            (Verb::Start, ConfirmedBy::HealthCheck) if self.quick_vitals(node)?.is_running() == Some(false) => {
                Some(format!(
                    "it does not listen on its port; {check_command}, and set a `peer-port` if its client port needs a \
                     quorum"
                ))
            }
            (Verb::Resume, ConfirmedBy::HealthCheck) if self.is_still_paused(node)? => {
                Some(format!("it does not respond; {check_command}"))
            }
            _ => None,
        })
    }

    fn why_not_unplugged(&self, node: &str) -> Result<Option<String>> {
        let mut reason = Some("no other member checks its `peer-port`; set that key on every member".to_owned());
        for view in self.check_health(Evidence::Passive, &[])?.views {
            let Some(peers) = view.able else { continue };
            if peers.reaches.iter().any(|name| name == node) {
                return Ok(Some(format!("another member still reaches it; check nodes.{node}.commands.unplug")));
            }
            if peers.misses.iter().any(|(name, _)| name == node) {
                reason = None;
            }
        }
        Ok(reason)
    }

    /// A fault can silence a running member too, and so can a lost quorum if a check command is its only sign of life.
    fn is_still_paused(&self, node: &str) -> Result<bool> {
        if !self.faults.in_effect().is_empty() || self.context.cluster.node(node)?.client_port.is_none() {
            return Ok(false);
        }
        let now = self.vitals(node, self.context.verdict_timeout())?;
        Ok(now.listens() && now.responds == Some(false))
    }
}
