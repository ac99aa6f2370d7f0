//! Applies actions to nodes, and confirms that a kill, stop or pause takes effect and lasts.
//!
//! The exit code of a node's command proves neither. The checks delay the next step, so they are kept short: a pause
//! that is planned to end before an election must not cause one.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Result;

use super::condition::POLL_INTERVAL;
use crate::cleanup::guard::CleanupAction;
use crate::cleanup::verb::Verb;
use crate::cluster::{NodeLocation, Vitals, check_vitals};
use crate::inject::NetnsSelector;
use crate::linux::thread::{at_once, lock};
use crate::recorded_run::{Failure, apply_to_nodes};
use crate::scenario::context::outages::{ConfirmedBy, Outage};
use crate::scenario::state::Runner;

/// How long a member may keep running after its kill or pause command has exited.
pub(super) const SIGNAL_TIMEOUT: Duration = Duration::from_secs(5);
/// The same for a stop command. An etcd leader needs up to 9 s to shut down.
const STOP_TIMEOUT: Duration = Duration::from_secs(15);
/// The shortest time limit of a check.
const BRIEF_TIMEOUT: Duration = Duration::from_millis(100);
/// A member counts as paused once it is silent for this many times as long as its last check took.
const SILENCE_FACTOR: u32 = 4;
/// A shorter pause is not checked again at its end, because that would prolong it noticeably.
const SHORT_PAUSE: Duration = Duration::from_secs(1);

impl Runner<'_> {
    /// Returns the time at which the actions ended, which is before their confirmation.
    pub(super) fn act_on_nodes(&self, nodes: &[String], verb: Verb) -> Result<Instant, Failure> {
        if matches!(verb, Verb::Kill | Verb::Stop | Verb::Pause) {
            return self.take_down(nodes, verb);
        }

        let ending = lock(&self.context.outages)
            .take(|outage| nodes.contains(&outage.node) && outage.verb.undone_by() == Some(verb));
        let problems: Vec<_> = self.ended_early(ending)?.iter().map(describe_return).collect();
        fail_with(&problems)?;
        self.apply(nodes, verb)?;
        if verb == Verb::Start {
            lock(&self.context.baseline).mark_started(nodes, &self.context.cluster);
        }
        Ok(Instant::now())
    }

    /// Ends the outages of these nodes although no step has undone them. Only an awaited node may be back.
    pub(super) fn close_outages(&self, nodes: &[String]) -> Result<(), Failure> {
        let mut outages = lock(&self.context.outages).take(|outage| nodes.contains(&outage.node));
        outages.retain(|outage| !outage.is_awaited);

        let mut problems = Vec::new();
        for outage in self.ended_early(outages)? {
            let Outage { node, step, .. } = &outage;
            if outage.verb == Verb::Kill {
                problems.push(format!(
                    "{node} came back after the kill in step {step}; if a supervisor is meant to restart it, add \
                     `wait.live = \"{node}\"` after that step"
                ));
            } else {
                let remedy = format!("if another step brings it back, add `wait.live = \"{node}\"` after that step");
                problems.push(format!("{}; {remedy}", describe_return(&outage)));
            }
        }
        fail_with(&problems)
    }

    fn apply(&self, nodes: &[String], verb: Verb) -> Result<()> {
        let actions = nodes.iter().map(|node| self.context.action(node, verb)).collect::<Result<Vec<_>>>()?;
        // An action that fails may still have had its effect.
        if let Some(undo) = verb.undone_by() {
            for node in nodes {
                self.guard.add(self.context.action(node, undo)?)?;
            }
        }
        apply_to_nodes(verb, nodes, &actions, self.guard, self.record, self.cancel)
    }

    fn take_down(&self, nodes: &[String], verb: Verb) -> Result<Instant, Failure> {
        self.close_outages(nodes)?;
        let outages = at_once(nodes.iter().map(|node| || self.prepare_outage(node, verb)).collect());
        let outages = outages.into_iter().collect::<Result<Vec<_>>>()?;

        self.apply(nodes, verb)?;
        let applied = Instant::now();

        let mut problems = Vec::new();
        for problem in at_once(outages.into_iter().map(|outage| || self.begin_outage(outage)).collect()) {
            problems.extend(problem?);
        }
        fail_with(&problems)?;
        Ok(applied)
    }

    pub(super) fn confirmed_by(&self, node: &str, verb: Verb) -> Result<ConfirmedBy> {
        let check = self.context.cluster.node(node).ok().and_then(|node| node.check.as_ref());
        Ok(match (self.context.action(node, verb)?, check) {
            (CleanupAction::Lab(..), _) => ConfirmedBy::Lab,
            (CleanupAction::Pod { .. }, _) => ConfirmedBy::Kubernetes,
            (CleanupAction::Container { .. }, _) => ConfirmedBy::Engine,
            (_, Some(_)) => ConfirmedBy::HealthCheck,
            (_, None) => ConfirmedBy::Nothing,
        })
    }

    pub(super) fn vitals(&self, node: &str, timeout: Duration) -> Result<Vitals> {
        let cluster = Arc::clone(&self.context.cluster);
        let node = node.to_owned();
        self.context.run_check(self.cancel, move || check_vitals(&cluster, &node, timeout))
    }

    /// Does not wait for the response of a member whose sockets already show that it runs.
    pub(super) fn quick_vitals(&self, node: &str) -> Result<Vitals> {
        if self.context.cluster.node(node)?.client_port.is_some() {
            let vitals = self.vitals(node, BRIEF_TIMEOUT)?;
            if vitals.is_running() == Some(true) {
                return Ok(vitals);
            }
        }
        self.vitals(node, self.context.verdict_timeout())
    }

    /// Records the state of a node before its failure.
    fn prepare_outage(&self, node: &str, verb: Verb) -> Result<Outage> {
        let start = Instant::now();
        let mut confirmed_by = self.confirmed_by(node, verb)?;
        // A member with its own start command may be another server than the etcd that the lab acts on.
        if confirmed_by == ConfirmedBy::Lab {
            confirmed_by = self.confirmed_by(node, Verb::Start)?;
        }

        let mut before = Vitals::default();
        let mut timeout = self.context.verdict_timeout();
        if confirmed_by == ConfirmedBy::HealthCheck && verb == Verb::Pause {
            before = self.vitals(node, timeout)?;
            timeout = (SILENCE_FACTOR * start.elapsed()).clamp(BRIEF_TIMEOUT, timeout);
        } else if confirmed_by == ConfirmedBy::HealthCheck {
            before = self.quick_vitals(node)?;
            if before.listens() {
                timeout = BRIEF_TIMEOUT;
            }
        }
        Ok(Outage {
            node: node.to_owned(),
            verb,
            step: self.step.clone(),
            confirmed_by,
            before,
            timeout,
            since: start,
            responses: 0,
            has_restarted: false,
            is_awaited: false,
        })
    }

    /// Waits until the node is down, and watches it from then on. Returns the problem if it does not go down.
    fn begin_outage(&self, mut outage: Outage) -> Result<Option<String>> {
        if let Some(reason) = why_unconfirmable(&outage) {
            if outage.confirmed_by == ConfirmedBy::Nothing {
                return Ok(Some(reason));
            }
            self.record.note(reason);
        } else if outage.confirmed_by == ConfirmedBy::HealthCheck {
            match self.wait_until_down(&outage)? {
                Ok(now) => outage.has_restarted = outage.shows_restart(&now),
                Err(problem) => return Ok(Some(problem)),
            }
        }
        outage.since = Instant::now();
        lock(&self.context.outages).insert(outage);
        Ok(None)
    }

    fn wait_until_down(&self, outage: &Outage) -> Result<Result<Vitals, String>> {
        let start = Instant::now();
        let limit = if outage.verb == Verb::Stop { STOP_TIMEOUT } else { SIGNAL_TIMEOUT };
        // A member that has responded after the command must show a longer silence, since it may only be busy.
        let mut timeout = outage.timeout;
        loop {
            let is_last = start.elapsed() >= limit;
            let now = self.vitals(&outage.node, timeout)?;
            let is_down =
                if outage.verb == Verb::Pause { now.responds == Some(false) } else { now.has_exited(&outage.before) };
            if is_down {
                return Ok(Ok(now));
            }
            if is_last && outage.verb != Verb::Pause && self.has_stopped_behind_proxy(outage)? {
                return Ok(Ok(now));
            }
            if is_last || !self.cancel.sleep(POLL_INTERVAL.max(start.elapsed() / 4)) {
                return Ok(Err(describe_survival(outage, &now, limit)));
            }
            if outage.verb == Verb::Pause {
                timeout = self.context.verdict_timeout();
            }
        }
    }

    /// A proxy such as Docker's keeps the member's port open, and closes each connection once the member is gone.
    fn has_stopped_behind_proxy(&self, outage: &Outage) -> Result<bool> {
        let now = self.vitals(&outage.node, self.context.verdict_timeout())?;
        Ok(outage.before.responds == Some(true) && now.listens() && now.responds.is_none())
    }

    /// Keeps the outages that have not lasted until now.
    pub(super) fn ended_early(&self, outages: Vec<Outage>) -> Result<Vec<Outage>> {
        let results = at_once(outages.iter().map(|outage| || self.has_returned(outage)).collect());
        let mut returned = Vec::new();
        for (outage, has_returned) in outages.into_iter().zip(results) {
            if has_returned? {
                returned.push(outage);
            }
        }
        Ok(returned)
    }

    fn has_returned(&self, outage: &Outage) -> Result<bool> {
        let is_pause = outage.verb == Verb::Pause;
        Ok(match outage.confirmed_by {
            ConfirmedBy::Lab | ConfirmedBy::Kubernetes | ConfirmedBy::Nothing => false,
            _ if outage.verb == Verb::Kill && self.is_in_pod(&outage.node) => false,
            _ if outage.was_seen_back() => true,
            ConfirmedBy::Engine => !is_pause && self.context.cluster.target(&outage.node).is_ok(),
            ConfirmedBy::HealthCheck if is_pause && outage.responses == 0 && outage.since.elapsed() < SHORT_PAUSE => {
                false
            }
            ConfirmedBy::HealthCheck => {
                let now = self.vitals(&outage.node, outage.timeout)?;
                now.responds == Some(true) || outage.shows_restart(&now)
            }
        })
    }

    /// Whether a nodes file locates the node by `pod`. Kubernetes replaces a killed pod by itself.
    fn is_in_pod(&self, node: &str) -> bool {
        let location = self.context.cluster.node(node).ok().and_then(|node| node.location.as_ref());
        matches!(location, Some(NodeLocation::Local(NetnsSelector::Pod(..))))
    }
}

pub(super) fn why_unconfirmable(Outage { node, confirmed_by, verb, before, .. }: &Outage) -> Option<String> {
    let reason = if *confirmed_by == ConfirmedBy::Nothing {
        format!("the node has no `check`; set nodes.{node}.check")
    } else if before.is_running() == Some(false) {
        "it was already down".to_owned()
    } else if before.responds == Some(false) && (*verb == Verb::Pause || !before.listens()) {
        "its health check was already failing".to_owned()
    } else {
        return None;
    };
    Some(format!("cannot confirm the {} of {node}: {reason}", verb.name()))
}

fn describe_survival(Outage { node, verb, .. }: &Outage, now: &Vitals, limit: Duration) -> String {
    let verb = verb.name();
    if now.is_running() != Some(true) {
        return format!("cannot confirm the {verb} of {node}: its health is unknown; see `playdead quorum`");
    }
    let sign = if now.responds == Some(true) { "responds" } else { "listens on its port" };
    format!(
        "{node} still {sign} {} s after its {verb} command; check nodes.{node}.commands.{verb}: it must signal the \
         server, not a wrapper, and a `check.command` must fail while the member is down",
        limit.as_secs()
    )
}

fn describe_return(Outage { node, verb, step, .. }: &Outage) -> String {
    let verb = verb.name();
    format!(
        "{node} did not stay down after the {verb} in step {step}; if a supervisor such as systemd brings it back, \
         nodes.{node}.commands.{verb} must prevent that"
    )
}

pub(super) fn fail_with(problems: &[String]) -> Result<(), Failure> {
    if problems.is_empty() { Ok(()) } else { Err(Failure::Unmet(problems.join("; "))) }
}
