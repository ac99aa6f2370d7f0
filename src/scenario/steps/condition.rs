//! Evaluates the conditions of `wait`, `expect` and `probe` steps.

use std::time::{Duration, Instant};

use anyhow::Result;

use crate::cluster::{Evidence, ResolvedNode};
use crate::error::NotRunning;
use crate::fault::joined;
use crate::fault::symptoms::observation::Observation;
use crate::linux::thread::lock;
use crate::ops;
use crate::record::Event;
use crate::recorded_run::faults::{FaultHits, Waiver};
use crate::scenario::context::claims;
use crate::scenario::context::claims::Steady;
use crate::scenario::file::describe::first_line;
use crate::scenario::file::{Condition, Probe, Test};
use crate::scenario::state::{Runner, Verdict};

/// Minimum uptime for a service to count as running. A service in a crash loop exits sooner.
const MIN_UPTIME: Duration = Duration::from_secs(1);
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Time limit for the command of a condition without `within`.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(60);

impl Runner<'_> {
    /// Waits until the condition holds, for up to `within` since `start`, and then checks its `stays`.
    pub(super) fn check_condition(&self, condition: &Condition, start: Instant, within: Duration) -> Result<Verdict> {
        let test = &condition.test;
        let mut steady = Steady::default();
        let Some(stays) = condition.stays else { return self.wait_for(test, &mut steady, start, within) };

        if !within.is_zero()
            && let Err(reason) = self.wait_for(test, &mut steady, start, within)?
        {
            return Ok(Err(reason));
        }
        self.check_stays(test, stays, &mut steady)
    }

    /// Evaluates the test until it is met or `within` has passed since `start`, and returns the last result.
    fn wait_for(&self, test: &Test, steady: &mut Steady, start: Instant, within: Duration) -> Result<Verdict> {
        let mut previous = None;
        let verdict = loop {
            let left = if within.is_zero() { COMMAND_TIMEOUT } else { within.saturating_sub(start.elapsed()) };
            let verdict = self.evaluate(test, steady, left)?;
            if verdict.is_ok() || start.elapsed() >= within || !self.sleep(POLL_INTERVAL)? {
                break verdict;
            }
            previous = verdict.err();
        };
        // The deadline often interrupts a command's last attempt before it prints its error.
        let verdict = verdict.map_err(|reason| match (test, previous) {
            (Test::Command(_), Some(previous)) if previous != reason => format!("{reason}; attempt before: {previous}"),
            _ => reason,
        });
        Ok(verdict.map_err(|reason| match self.stateful_set_deadlock() {
            Some(deadlock) => format!("{deadlock}; {reason}"),
            None => reason,
        }))
    }

    pub(super) fn record_expectation(&self, what: String, verdict: &Verdict, since: Instant) {
        let (Ok(text) | Err(text)) = verdict;
        let took_ms = since.elapsed().as_secs_f64() * 1e3;
        self.record.add(Event::Expect { what, met: verdict.is_ok(), seen: text.clone(), took_ms });
    }

    pub(super) fn evaluate(&self, test: &Test, steady: &mut Steady, timeout: Duration) -> Result<Verdict> {
        let cluster = &self.context.cluster;
        match test {
            Test::Cluster(test) => {
                let snapshot = self.check_health(claims::needed_evidence(test), test.from.as_slice())?;
                let unmet = claims::unmet(test, cluster, &snapshot, steady);
                if !unmet.is_empty() {
                    return Ok(Err(unmet.join("; ")));
                }
                lock(&self.context.outages).mark_awaited(&claims::required_members(test, cluster, &snapshot));
                Ok(lock(&self.context.baseline).accept(test, cluster, &snapshot).map(|()| steady.summary(&snapshot)))
            }
            Test::Recovered(duration) => {
                let snapshot = self.check_health(Evidence::Active, &[])?;
                let unmet = steady.observe(&snapshot, claims::unrecovered(cluster, &snapshot), *duration);
                Ok(if unmet.is_empty() { Ok(steady.summary(&snapshot)) } else { Err(unmet.join("; ")) })
            }
            Test::Running(names) => {
                let earlier = cluster.resolve(|node| names.contains(&node.name))?;
                self.sleep(MIN_UPTIME)?;
                let problem = |(earlier, now): (&ResolvedNode, ResolvedNode)| match now.require_running() {
                    Err(error) => Some(format!("{error:#}")),
                    Ok(()) if earlier.facts.namespace == now.facts.namespace => None,
                    Ok(()) => Some(format!("node {} has just restarted", now.node.name)),
                };
                let nodes = earlier.iter().zip(cluster.resolve(|node| names.contains(&node.name))?);
                let down: Vec<_> = nodes.filter_map(problem).collect();
                Ok(if down.is_empty() { Ok("running; health was not checked".into()) } else { Err(down.join("; ")) })
            }
            Test::Probe(probe) => self.probe(probe),
            Test::Command(run) => {
                let command = match self.run_command(&run.command, run.node.as_deref(), timeout) {
                    // The node may still be starting.
                    Err(error) if error.is::<NotRunning>() => return Ok(Err(format!("{error:#}"))),
                    command => command?,
                };
                command.keep_output(&self.step, self.record);
                // The description of a named step omits the command.
                Ok(command.judge(run).map_err(|reason| format!("`{}`: {reason}", first_line(&run.command))))
            }
            Test::Hits { fault, at_least, at_most } => {
                let FaultHits { step, packets } = self.faults.hits(fault)?;
                if *at_least == 0 {
                    self.faults.waive(&step, Waiver::Hits);
                }
                let counts = packets.to_string();
                let is_met = (*at_least..=at_most.unwrap_or(u64::MAX)).contains(&packets.total());
                Ok(if is_met { Ok(counts) } else { Err(counts) })
            }
        }
    }

    /// Without `--expect`, any result passes.
    pub(in crate::scenario) fn probe(&self, probe: &Probe) -> Result<Verdict> {
        let (request, target) = self.context.prepare_probe(probe)?;
        let peers = joined(request.peers.iter().map(|peer| &peer.text), ", ");
        let from = target.label.clone();
        let start = Instant::now();
        let report = self.cancel.run(move || ops::probe_once(&target, &request, || None))??;
        let mut text = format!("{peers}: {}", summarize(&report.observations));
        if let Some(reason) = report.inconclusive() {
            text = format!("{text}; inconclusive: {reason}");
        }
        let is_met = report.verdict.as_ref().is_none_or(|verdict| verdict.met);
        let mut report = serde_json::to_value(report)?;
        report["took_ms"] = (start.elapsed().as_secs_f64() * 1e3).into();
        self.record.add(Event::Probe { from, text: text.clone(), report });
        Ok(if is_met { Ok(text) } else { Err(text) })
    }
}

/// Summarizes probe results, e.g. `connect silence, ping answered`, without repeating a result for each address.
fn summarize(observations: &[Observation]) -> String {
    let mut results = Vec::new();
    for result in observations.iter().map(|observation| format!("{} {}", observation.probe, observation.summary())) {
        if !results.contains(&result) {
            results.push(result);
        }
    }
    results.join(", ")
}
