//! Aggregates the events of a record once, for all of its views.

use std::collections::{HashMap, HashSet};

use super::event::{Event, HealthEvidence, MemberState, RunResult, Stamped};
use super::round::{RoundReport, RoundResult};

/// All times are milliseconds since the start.
#[derive(Default)]
pub(super) struct Story<'a> {
    pub(super) events: &'a [Stamped],
    pub(super) name: &'a str,
    pub(super) about: &'a str,
    pub(super) seed: u64,
    pub(super) replay: Option<&'a str>,
    pub(super) nodes: &'a [String],
    pub(super) plan: &'a [[String; 2]],
    /// The steps that have started, in order.
    pub(super) steps: Vec<Step<'a>>,
    pub(super) faults: Vec<FaultSpan<'a>>,
    /// Indices in `faults` of those that are not healed yet, by name.
    unhealed: HashMap<&'a str, Vec<usize>>,
    pub(super) commands: Vec<CommandSpan<'a>>,
    pub(super) members: Vec<MemberView<'a>>,
    pub(super) leaders: Vec<Leader<'a>>,
    /// The kinds that occur in `members`.
    evidence: Vec<HealthEvidence>,
    pub(super) end: f64,
    /// `None` if the run is still in progress or was killed.
    pub(super) outcome: Option<RunResult>,
    pub(super) failed: &'a [String],
    /// `None` for a scenario.
    pub(super) drill: Option<DrillReport>,
}

/// What the terminal shows of a drill.
pub(crate) struct DrillReport {
    /// All planned rounds. The second one has the steps 2, 2.2 and so on.
    pub(crate) round_names: Vec<&'static str>,
    /// The table and the details below it.
    pub(crate) body: String,
    /// `None` until the drill has ended.
    pub(crate) verdict: Option<String>,
}

#[derive(Default)]
pub(super) struct Step<'a> {
    pub(super) id: &'a str,
    pub(super) text: &'a str,
    pub(super) begin: f64,
    /// When it ended, and how long it took.
    pub(super) end: Option<(f64, f64)>,
    pub(super) failed: Option<&'a str>,
    /// Index in [`Story::commands`] of the step's command, if that failed.
    pub(super) failed_command: Option<usize>,
    /// Index in [`Story::commands`] of the step's command, if that ran in the background and has ended.
    background_command: Option<usize>,
    pub(super) events: Vec<&'a Event>,
}

pub(super) struct FaultSpan<'a> {
    pub(super) step: Option<&'a str>,
    pub(super) name: &'a str,
    pub(super) text: &'a str,
    pub(super) nodes: &'a [String],
    pub(super) begin: f64,
    /// When it was healed, its lease expired or its last cycle ended; infinite if none of this has happened.
    pub(super) end: f64,
    pub(super) packets: Option<[u64; 2]>,
    /// For a flapping fault, the start and end of each active phase.
    pub(super) cycles: Vec<(f64, f64)>,
}

pub(super) struct CommandSpan<'a> {
    pub(super) step: &'a str,
    pub(super) step_text: &'a str,
    pub(super) command: &'a str,
    pub(super) node: Option<&'a str>,
    pub(super) begin: f64,
    pub(super) end: f64,
    /// `None` if playdead killed the command.
    pub(super) exit: Option<u8>,
    pub(super) last_line: &'a str,
    pub(super) is_background: bool,
    /// Does not follow from `exit`, because a step can expect any exit code or a certain output.
    pub(super) has_failed: bool,
}

/// The health of one member, as seen from one namespace.
pub(super) struct MemberView<'a> {
    pub(super) node: &'a str,
    pub(super) from: Option<&'a str>,
    /// Each state with its start time.
    changes: Vec<(f64, MemberState)>,
}

pub(super) struct Leader<'a> {
    pub(super) node: Option<&'a str>,
    pub(super) term: Option<u64>,
    /// When it was first observed.
    pub(super) since: f64,
    /// When the previous state was last known to hold.
    pub(super) after: Option<f64>,
}

/// The entry for a background command in a run's list of failures. The timeline reads the step number back from it.
pub(crate) fn background_failure(step: &str, name: &str, reason: &str) -> String {
    format!("step {step}, {}: {reason}", name.trim())
}

/// The sort key for the steps of a drill, whose jobs start and end them in any order.
pub(crate) fn step_order(step: &str) -> Vec<usize> {
    step.split('.').filter_map(|number| number.parse().ok()).collect()
}

impl Step<'_> {
    pub(super) fn has_failed(&self) -> bool {
        self.failed.is_some() || self.failed_command.is_some()
    }

    /// The report of a drill's round.
    pub(super) fn round(&self) -> Option<&RoundReport> {
        self.events.iter().find_map(|event| match event {
            Event::Round(report) => Some(&**report),
            _ => None,
        })
    }

    /// An untested round also counts as a failed step, but it has found no defect.
    pub(super) fn is_untested(&self) -> bool {
        self.round().is_some_and(|round| round.result == RoundResult::Untested && !round.accepted)
    }

    /// Whether the step is a round that was skipped or accepted, and so has neither passed nor failed.
    pub(super) fn is_waived(&self) -> bool {
        !self.has_failed() && self.round().is_some_and(|round| round.result != RoundResult::Passed)
    }

    /// Why the step has not passed.
    pub(super) fn reason(&self) -> Option<String> {
        let reason = self.failed?;
        Some(if self.is_untested() { format!("UNTESTED: {reason}") } else { reason.to_owned() })
    }

    fn observations(&self) -> Vec<String> {
        let result = |event: &&Event| {
            Some(match event {
                Event::Expect { met: true, seen, took_ms, .. } => format!("{seen}, after {:.2} s", took_ms / 1e3),
                Event::Probe { text, .. } => text.clone(),
                Event::Picked { name, value } => format!("{name} is {value}"),
                Event::Command { exit: None, .. } => "killed".into(),
                Event::Command { exit: Some(0), said, .. } if !said.is_empty() => said.clone(),
                Event::Command { exit: Some(code), .. } => format!("exit code {code}"),
                Event::Note { text } => format!("note: {text}"),
                Event::Round(report) => report.summary(),
                _ => return None,
            })
        };
        self.events.iter().filter_map(result).collect()
    }
}

impl CommandSpan<'_> {
    /// How the command ended. playdead stops a background command at the end of the run, which is no failure.
    pub(super) fn ending(&self) -> String {
        match self.exit {
            Some(code) => format!("exit code {code}"),
            None if self.is_background && !self.has_failed => "ran until the end".into(),
            None => "killed by playdead".into(),
        }
    }
}

impl<'a> Story<'a> {
    pub(super) fn new(events: &'a [Stamped]) -> Self {
        let end = events.last().map_or(0.0, |last| last.ms);
        let mut story = Self { events, end, name: "scenario", ..Self::default() };
        // A plan may have a hundred thousand steps.
        let mut steps = HashMap::new();
        for stamped in events {
            let id = stamped.step.as_deref();
            if matches!(stamped.event, Event::Begin { .. }) {
                steps.insert(id, story.steps.len());
            }
            story.add(stamped, steps.get(&id).copied());
        }
        story.mark_failed_commands(&steps);
        story
    }

    pub(super) fn set_drill(&mut self, report: DrillReport) {
        self.steps.sort_by_key(|step| step_order(step.id));
        self.drill = Some(report);
    }

    /// A background command outlives its step, so its failure appears only in the final list, as `step ID, ...`.
    fn mark_failed_commands(&mut self, step_indexes: &HashMap<Option<&str>, usize>) {
        let listed = self.failed.iter().filter_map(|line| line.strip_prefix("step ")?.split([',', ':', ' ']).next());
        let listed: HashSet<_> = listed.collect();
        for (index, command) in self.commands.iter_mut().enumerate() {
            if let Some(step) = step_indexes.get(&Some(command.step)).map(|step| &mut self.steps[*step]) {
                command.has_failed = step.failed.is_some() || listed.contains(step.id);
                step.failed_command = command.has_failed.then_some(index);
            }
        }
    }

    fn add(&mut self, stamped: &'a Stamped, step: Option<usize>) {
        let ms = stamped.ms;
        let id = stamped.step.as_deref();
        match &stamped.event {
            Event::Start { scenario, about, seed, replay, nodes, plan, .. } => {
                self.replay = replay.as_deref();
                self.name = scenario;
                self.about = about;
                self.seed = *seed;
                self.nodes = nodes;
                self.plan = plan;
            }
            Event::Finish { outcome, failed } => (self.outcome, self.failed) = (Some(*outcome), failed),
            Event::Begin { text, .. } => {
                let id = id.unwrap_or_default();
                self.steps.push(Step { id, text, begin: ms, ..Step::default() });
            }
            Event::Fault { name, text, nodes, faults, .. } => {
                // The fault ends at the latest with its longest lease.
                let leases = faults.iter().map(|fault| fault["lease_ms"].as_f64().unwrap_or(f64::INFINITY));
                let end = ms + leases.reduce(f64::max).unwrap_or(f64::INFINITY);
                self.unhealed.entry(name).or_default().push(self.faults.len());
                self.faults.push(FaultSpan {
                    step: id,
                    name,
                    text,
                    nodes,
                    begin: ms,
                    end,
                    packets: None,
                    cycles: Vec::new(),
                });
            }
            Event::Edge { name, down: true, .. } => {
                self.update_faults(name, |fault| fault.cycles.push((ms, f64::INFINITY)));
            }
            Event::Edge { name, .. } => self.update_faults(name, |fault| {
                if let Some(cycle) = fault.cycles.last_mut() {
                    cycle.1 = ms;
                }
            }),
            Event::Over { name } => self.update_faults(name, |fault| fault.end = fault.end.min(ms)),
            Event::Healed { name, packets } => {
                self.update_faults(name, |fault| (fault.end, fault.packets) = (fault.end.min(ms), *packets));
                self.unhealed.remove(name.as_str());
            }
            Event::Member { node, from, state, observed, .. } => {
                let from = from.as_deref();
                match self.members.iter_mut().find(|view| view.node == node && view.from == from) {
                    Some(view) => view.changes.push((ms, *state)),
                    None => self.members.push(MemberView { node, from, changes: vec![(ms, *state)] }),
                }
                self.add_evidence(observed.evidence);
            }
            Event::Leader { leader, term, observed } => {
                self.leaders.push(Leader {
                    node: leader.as_deref(),
                    term: *term,
                    since: ms,
                    after: observed.unchanged_ms,
                });
            }
            event => {
                if let Some(index) = step {
                    self.add_to_step(index, ms, event);
                }
            }
        }
    }

    fn add_evidence(&mut self, evidence: HealthEvidence) {
        if !self.evidence.contains(&evidence) {
            self.evidence.push(evidence);
        }
    }

    /// What the health of the members is based on.
    pub(super) fn evidence_text(&self) -> &'static str {
        match self.evidence[..] {
            [HealthEvidence::Passive] => "passive checks: each member's own report, which can lag",
            [HealthEvidence::Active] => "active checks: requests that can affect the cluster",
            _ => "active and passive checks: see `evidence` in events.jsonl",
        }
    }

    fn add_to_step(&mut self, index: usize, ms: f64, event: &'a Event) {
        let step = &mut self.steps[index];
        step.events.push(event);
        match event {
            Event::End { took_ms, failed } => (step.end, step.failed) = (Some((ms, *took_ms)), failed.as_deref()),
            Event::Command { command, node, exit, took_ms, said, .. } => {
                let is_background = step.end.is_some();
                if is_background {
                    step.background_command = Some(self.commands.len());
                }
                self.commands.push(CommandSpan {
                    step: step.id,
                    step_text: step.text,
                    command,
                    node: node.as_deref(),
                    begin: step.begin,
                    end: step.begin + took_ms,
                    exit: *exit,
                    last_line: said,
                    is_background,
                    has_failed: false,
                });
            }
            _ => {}
        }
    }

    /// Updates the faults of this name that are not healed yet.
    fn update_faults(&mut self, name: &str, update: impl Fn(&mut FaultSpan)) {
        for index in self.unhealed.get(name).into_iter().flatten() {
            update(&mut self.faults[*index]);
        }
    }

    pub(super) fn background_command(&self, step: &Step) -> Option<&CommandSpan<'a>> {
        step.background_command.map(|index| &self.commands[index])
    }

    /// How long the step took, or its background command ran. `None` if the step has not ended.
    pub(super) fn duration(&self, step: &Step) -> Option<f64> {
        match self.background_command(step) {
            Some(command) => Some(command.end - command.begin),
            None => step.end.map(|(_, took)| took),
        }
    }

    /// What the step has observed, or how its background command ended.
    pub(super) fn results(&self, step: &Step) -> Vec<String> {
        let Some(command) = self.background_command(step) else { return step.observations() };
        let verdict = if command.has_failed { "FAILED: " } else { "" };
        let mut results = vec![format!("{verdict}{}", command.ending())];
        // The last line of a command that playdead has stopped is often its complaint about that.
        if command.exit.is_some() && !command.last_line.is_empty() {
            results.push(format!("last output: {}", command.last_line));
        }
        results
    }

    /// The failures that belong to no step, such as those of the cleanup. They follow those of the steps.
    pub(super) fn other_failures(&self) -> &[String] {
        let failed_steps = self.steps.iter().filter(|step| step.failed.is_some()).count();
        self.failed.get(failed_steps..).unwrap_or_default()
    }

    /// Whether untested rounds are the only reason why the run has not passed.
    pub(super) fn is_untested(&self) -> bool {
        let untested = self.steps.iter().filter(|step| step.is_untested()).count();
        self.outcome == Some(RunResult::Unmet) && untested > 0 && untested == self.failed.len()
    }

    /// The run's list of failures, in which the untested rounds are marked.
    pub(super) fn failures(&self) -> Vec<String> {
        let mut lines = self.failed.to_vec();
        for step in self.steps.iter().filter(|step| step.is_untested()) {
            let prefix = format!("step {},", step.id);
            if let Some(line) = lines.iter_mut().find(|line| line.starts_with(&prefix)) {
                line.insert_str(0, "UNTESTED: ");
            }
        }
        lines
    }

    pub(super) fn verdict(&self) -> &'static str {
        self.outcome.map_or("no result: still running or killed", RunResult::text)
    }

    /// The start and end of each of a member's states.
    pub(super) fn spans(&self, view: &MemberView) -> Vec<(f64, f64, MemberState)> {
        let ends = view.changes.iter().skip(1).map(|(ms, _)| *ms).chain([self.end]);
        view.changes.iter().zip(ends).map(|((from, state), to)| (*from, to, *state)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::super::{junit, summary, timeline};
    use super::*;

    #[test]
    fn every_view_includes_the_last_of_many_steps() {
        let of_step = |number: u32| {
            let begin = Event::Begin { text: "sleep".into(), late_ms: None };
            [begin, Event::End { took_ms: 0.0, failed: None }].map(|event| Stamped {
                ms: number.into(),
                wall: "2026-11-30T00:00:00.000000Z".into(),
                step: Some(format!("1.{number}.1")),
                event,
            })
        };
        let events: Vec<_> = (0..20_000).flat_map(of_step).collect();
        let story = Story::new(&events);
        let outputs = HashMap::new();
        let drawn = [summary::summary(&story), junit::junit(&story, &outputs).unwrap(), timeline::svg(&story)];
        assert!(drawn.iter().all(|drawn| drawn.contains("1.19999.1")));
    }

    #[test]
    fn a_fault_lasts_no_longer_than_its_lease_or_its_last_edge() {
        let at = |ms, event| Stamped { ms, wall: String::new(), step: None, event };
        let fault = |faults| {
            let name = "x".into();
            let text = "cut".into();
            let nodes = Vec::new();
            let rules = Vec::new();
            at(0.0, Event::Fault { name, text, nodes, rules, faults })
        };
        let leased = fault(vec![serde_json::json!({ "lease_ms": 2000 })]);
        let over = at(1000.0, Event::Over { name: "x".into() });
        let healed = at(9000.0, Event::Healed { name: "x".into(), packets: Some([0, 0]) });
        for (events, expected) in [
            (vec![leased, healed.clone()], 2000.0),
            (vec![fault(Vec::new()), over, healed.clone()], 1000.0),
            (vec![fault(Vec::new()), healed], 9000.0),
            (vec![fault(Vec::new())], f64::INFINITY),
        ] {
            assert_eq!(Story::new(&events).faults[0].end.total_cmp(&expected), std::cmp::Ordering::Equal);
        }
    }
}
