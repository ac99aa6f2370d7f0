//! Writes `junit.xml`, with one test case per step or round, and one for the whole run.
//!
//! A CI server follows a test case by its name. The position of a round and the number of its turns change between runs,
//! so neither is part of a name.

use std::collections::{HashMap, HashSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use quick_junit::{NonSuccessKind, Report, TestCase, TestCaseStatus, TestSuite};

use super::event::RunResult;
use super::round::RoundReport;
use super::round_text::INSIDE_RECORD;
use super::story::{Step, Story, step_order};

/// The output of each step's command.
type Outputs = HashMap<String, Arc<str>>;

pub(super) fn junit(story: &Story, outputs: &Outputs) -> Result<String> {
    let mut suite = TestSuite::new(xml_text(story.name));
    suite.add_property(("seed", story.seed.to_string().as_str())).set_time(seconds(story.end));
    if let Some(command) = story.replay {
        suite.add_property(("replay", command));
    }

    let mut cases = match &story.drill {
        Some(drill) => round_cases(story, &drill.round_names, outputs),
        None => step_cases(story, outputs),
    };
    let mut whole = TestCase::new("the whole scenario", overall_status(story));
    whole.set_time(seconds(story.end));
    cases.push(whole);
    for mut case in cases {
        case.set_classname(xml_text(story.name));
        suite.add_test_case(case);
    }

    let mut report = Report::new("playdead");
    report.set_time(seconds(story.end)).add_test_suite(suite);
    Ok(escape_newlines_in_replay(&report.to_string()?))
}

fn step_cases(story: &Story, outputs: &Outputs) -> Vec<TestCase> {
    let mut cases = Vec::new();
    for step in &story.steps {
        cases.push(case(story, &format!("{} {}", step.id, step.text), &[step], outputs));
    }
    let begun: HashSet<_> = story.steps.iter().map(|step| step.id).collect();
    for [id, text] in story.plan.iter().filter(|[id, _]| !begun.contains(id.as_str())) {
        cases.push(case(story, &format!("{id} {text}"), &[], outputs));
    }
    cases
}

fn round_cases(story: &Story, names: &[&str], outputs: &Outputs) -> Vec<TestCase> {
    let mut cases = Vec::new();
    for (number, name) in (1..).zip(names) {
        let turns: Vec<_> = story.steps.iter().filter(|step| step_order(step.id).starts_with(&[number])).collect();
        cases.push(case(story, name, &turns, outputs));
    }
    cases
}

/// Its output has each step's observations, followed by what its command has printed.
fn case(story: &Story, name: &str, steps: &[&Step], outputs: &Outputs) -> TestCase {
    let mut took = 0.0;
    let mut output = Vec::new();
    for step in steps {
        took += story.duration(step).unwrap_or_default();
        output.extend(story.results(step));
        output.extend(outputs.get(step.id).filter(|printed| !printed.is_empty()).map(ToString::to_string));
    }

    let mut case = TestCase::new(xml_text(name), case_status(steps));
    case.set_time(seconds(took));
    if !output.is_empty() {
        case.set_system_out(xml_text(&output.join("\n")));
    }
    case
}

fn case_status(steps: &[&Step]) -> TestCaseStatus {
    if steps.last().and_then(|step| step.round()).is_some_and(|round| round.has_pending_turn) {
        return status(RunResult::Interrupted, "the round did not finish");
    }
    deciding_step(steps).map_or_else(TestCaseStatus::skipped, step_status)
}

/// A turn with a problem decides its round. A skipped one does so only if no other has passed.
fn deciding_step<'a>(steps: &[&'a Step<'a>]) -> Option<&'a Step<'a>> {
    let problem = steps
        .iter()
        .find(|step| step.end.is_none() || step.failed.is_some() || step.round().is_some_and(|round| round.accepted));
    let passed = steps.iter().find(|step| !step.is_waived());
    problem.or(passed).or(steps.first()).copied()
}

fn step_status(step: &Step) -> TestCaseStatus {
    if step.end.is_none() {
        return status(RunResult::Interrupted, "the step did not finish");
    }
    match (step.round(), step.reason()) {
        (Some(round), Some(why)) if round.fails_drill() => with_details(status(RunResult::Unmet, &why), round),
        (_, Some(why)) => status(RunResult::Unmet, &why),
        (Some(round), None) if step.is_waived() => {
            let mut skipped = TestCaseStatus::skipped();
            skipped.set_message(xml_text(&round.explain_waiver()));
            with_details(skipped, round)
        }
        (_, None) => TestCaseStatus::success(),
    }
}

fn with_details(mut status: TestCaseStatus, round: &RoundReport) -> TestCaseStatus {
    let details = round.details(Some(Path::new(INSIDE_RECORD))).join("\n");
    status.set_description(xml_text(&format!("{}\n{details}", round.describe_result())));
    status
}

/// An XML parser reads a newline in an attribute as a space, which would change the command. quick-junit leaves it.
fn escape_newlines_in_replay(xml: &str) -> String {
    const START: &str = r#"<property name="replay" value=""#;
    let Some((before, rest)) = xml.split_once(START) else { return xml.to_owned() };
    let (command, after) = rest.split_at(rest.find('"').unwrap_or_default());
    format!("{before}{START}{}{after}", command.replace('\n', "&#10;"))
}

/// Carries every failure that no step's test case shows. The file is also written during the run, and a killed run
/// leaves that version behind.
fn overall_status(story: &Story) -> TestCaseStatus {
    let Some(outcome) = story.outcome else { return status(RunResult::Interrupted, "the run did not finish") };
    let others = story.other_failures();
    if outcome == RunResult::Unmet && !story.failed.is_empty() && others.is_empty() {
        return TestCaseStatus::success();
    }
    status(outcome, &others.join("\n"))
}

fn status(outcome: RunResult, why: &str) -> TestCaseStatus {
    let kind = match outcome {
        RunResult::Passed => return TestCaseStatus::success(),
        RunResult::Unmet => NonSuccessKind::Failure,
        RunResult::Broken | RunResult::Interrupted => NonSuccessKind::Error,
    };
    let mut status = TestCaseStatus::non_success(kind);
    let why = xml_text(why);
    let first = why.lines().next().unwrap_or(outcome.text());
    status.set_message(first).set_type(outcome.text()).set_description(why.as_str());
    status
}

/// quick-junit removes ANSI colors, as it should. It would also remove tabs, and all text after the start of an
/// unterminated control string such as `ESC ]`.
fn xml_text(text: &str) -> String {
    let pieces: Vec<_> =
        text.replace('\t', "    ").split("\x1b[").map(|piece| piece.replace('\x1b', "\u{fffd}")).collect();
    pieces.join("\x1b[")
}

fn seconds(ms: f64) -> Duration {
    Duration::from_secs_f64((ms / 1e3).max(0.0))
}
