//! Nodes come back in an order, and what can never come back is found at once.

use std::time::{Duration, Instant};

use anyhow::Result;

use super::claims::Steady;
use super::file::{Order, ReadyCheck, Restart, Verb};
use super::runner::{Failure, Runner};
use super::text;
use crate::cluster::View;
use crate::record::Event;

const PAUSE: Duration = Duration::from_millis(20);
/// How long a process that was killed may go on answering. One that answers then was started again by others.
const DYING: Duration = Duration::from_secs(5);
/// How long a command may take that says whether a node is ready.
const ONE_CHECK: Duration = Duration::from_secs(10);

impl Runner<'_> {
    pub(super) fn restart(&self, how: &Restart) -> Result<(), Failure> {
        let (nodes, start) = (self.nodes(&how.nodes)?, Instant::now());
        match (self.bring_back(how, &nodes), how.deadlock) {
            (Err(Failure::Deadlock(why)), true) => {
                self.record.add(Event::Note { text: format!("as was to be found: {why}") });
                // In the picture, too: how the nodes waited is what such a scenario is about.
                self.record_expectation(format!("deadlock: none {}", text::ready(&how.ready)), &Ok(why), start);
                Ok(())
            }
            (Ok(()), true) => Err(Failure::Unmet("the nodes came back, and a deadlock was to be found".into())),
            (other, _) => other,
        }
    }

    fn bring_back(&self, how: &Restart, nodes: &[String]) -> Result<(), Failure> {
        // Where none is down, all are to be restarted; else those that run stay as they are.
        let is_rolling = self.down_by_now(nodes)?.is_empty();
        if how.order == Order::AllAtOnce {
            self.start_again(nodes, is_rolling)?;
            return nodes.iter().try_for_each(|node| self.wait_ready(how, node, nodes, &[]));
        }
        for (index, node) in nodes.iter().enumerate() {
            self.start_again(std::slice::from_ref(node), is_rolling)?;
            self.wait_ready(how, node, nodes, if is_rolling { &[] } else { &nodes[index + 1..] })?;
        }
        Ok(())
    }

    fn start_again(&self, nodes: &[String], is_rolling: bool) -> Result<()> {
        if is_rolling {
            self.act_on_nodes(nodes, Verb::Stop)?;
        }
        let down = self.down_by_now(nodes)?;
        for node in nodes.iter().filter(|node| !down.contains(node)) {
            self.record.add(Event::Note { text: format!("{node} runs already") });
        }
        self.act_on_nodes(&down, Verb::Start)
    }

    /// Those that are down, once what was stopped here has ended: a process that was killed answers until all of its threads have.
    fn down_by_now(&self, nodes: &[String]) -> Result<Vec<String>> {
        let start = Instant::now();

        loop {
            let down = self.down(nodes)?;
            let is_dying = nodes.iter().any(|node| !down.contains(node) && self.was_stopped(node));
            if !is_dying || start.elapsed() >= DYING || !self.cancel.sleep(PAUSE) {
                return Ok(down);
            }
        }
    }

    /// Whether this run has killed or stopped the node, and not started it since.
    fn was_stopped(&self, node: &str) -> bool {
        self.context.action(node, Verb::Start).is_ok_and(|start| self.guard.is_pending(&start))
    }

    /// The nodes that are not known to be live. This decides what to start, and is no evidence for a verdict.
    fn down(&self, nodes: &[String]) -> Result<Vec<String>> {
        if self.context.cluster.members().next().is_none() {
            return Ok(nodes.to_vec());
        }
        let seen = self.check_health(&[])?;
        let is_down = |node: &&String| seen.view(node, None).and_then(View::live) != Some(true);
        Ok(nodes.iter().filter(is_down).cloned().collect())
    }

    /// Of all that come back, `later` do only after this one is ready.
    fn wait_ready(&self, how: &Restart, node: &str, all: &[String], later: &[String]) -> Result<(), Failure> {
        let (start, test, ready) = (Instant::now(), how.ready.test(node), text::ready(&how.ready));
        loop {
            let left = how.within.0.saturating_sub(start.elapsed());
            let seen = self.evaluate(&test, &mut Steady::default(), left.min(ONE_CHECK))?;
            let Err(why) = &seen else {
                self.record_expectation(format!("{node} {ready}"), &seen, start);
                return Ok(());
            };
            let is_over = start.elapsed() >= how.within.0;
            // A command may be about anything: only once its time is over is its need of a quorum a good guess.
            if (is_over || !matches!(how.ready, ReadyCheck::Command(_)))
                && let Some(deadlock) = self.find_deadlock(&how.ready, node, [all, later])?
            {
                return Err(Failure::Deadlock(deadlock));
            }
            if is_over || !self.cancel.sleep(PAUSE) {
                let took = how.within.0.as_secs_f64();
                return Err(Failure::Unmet(format!(
                    "{node} was started, but is not ready within {took:.1} s: it never {ready} ({why})"
                )));
            }
        }
    }

    /// Those that are down and come later, or do not come back at all, cannot be part of the quorum that this one waits
    /// for. If the others are not enough for one, it waits for ever: those that come later wait for it.
    fn find_deadlock(&self, ready: &ReadyCheck, node: &str, [all, later]: [&[String]; 2]) -> Result<Option<String>> {
        let (check, demands, perhaps) = match ready {
            ReadyCheck::Live => return Ok(None),
            ReadyCheck::Quorum => ("ready = \"quorum\"".to_owned(), "demands a quorum", ""),
            ReadyCheck::Able => {
                ("ready = \"able\"".to_owned(), "demands that it reaches enough others for a quorum", "")
            }
            ReadyCheck::Command(command) => {
                let perhaps = "if it demands a quorum, this is ";
                (format!("ready.command = {command:?}"), "has not passed in its time", perhaps)
            }
        };
        let mut members = self.context.cluster.member_names();
        if members.is_empty() {
            return Ok(None);
        }
        let snapshot = self.check_health(&[])?;
        members.retain(|name| snapshot.is_voter(name));
        let is_down = |name: &&String| {
            snapshot.view(name, None).and_then(View::live).map_or_else(|| self.was_stopped(name), |live| !live)
        };
        let down: Vec<_> = members.iter().filter(is_down).cloned().collect();
        let missing: Vec<_> = later.iter().filter(|name| down.contains(name)).map(String::as_str).collect();
        let absent: Vec<_> = down.iter().filter(|name| !all.contains(name)).map(String::as_str).collect();
        let needs = members.len() / 2 + 1;
        if members.len() - missing.len() - absent.len() >= needs || missing.is_empty() {
            return Ok(None);
        }
        let absent = match absent.as_slice() {
            [] => String::new(),
            absent => format!(", and {}, down and not restarted here", absent.join(" and ")),
        };
        let (missing, of) = (missing.join(" and "), members.len());
        Ok(Some(format!(
            "{perhaps}a deadlock: {node} is waited for by {check}, which {demands} ({needs} of {of} members); missing \
             are {missing}, which are down and are started only after {node} is ready{absent}: use a check of the process \
             alone (ready = \"live\"), or order = \"all-at-once\""
        )))
    }
}
