//! Writes `junit.xml`, with one test case per step and one for the whole run.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use quick_junit::{NonSuccessKind, Report, TestCase, TestCaseStatus, TestSuite};

use super::event::RunResult;
use super::story::Story;

/// `outputs` are those of the steps' commands.
pub(super) fn junit(story: &Story, outputs: &HashMap<String, Arc<str>>) -> Result<String> {
    let mut suite = TestSuite::new(xml_text(story.name));
    suite.add_property(("seed", story.seed.to_string().as_str())).set_time(seconds(story.end));
    if let Some(command) = story.replay {
        suite.add_property(("replay", command));
    }
    let mut add = |name: String, status, ms, output: &str| {
        let mut case = TestCase::new(xml_text(&name), status);
        case.set_classname(xml_text(story.name)).set_time(seconds(ms));
        if !output.is_empty() {
            case.set_system_out(xml_text(output));
        }
        suite.add_test_case(case);
    };
    for step in &story.steps {
        let status = match step.reason() {
            _ if step.end.is_none() => status(RunResult::Interrupted, "the step did not finish"),
            None => TestCaseStatus::success(),
            Some(why) => status(RunResult::Unmet, &why),
        };
        let took = story.duration(step).unwrap_or_default();
        // The step's observations, followed by its command's output.
        let printed = outputs.get(step.id).filter(|printed| !printed.is_empty());
        let output =
            story.results(step).into_iter().chain(printed.map(ToString::to_string)).collect::<Vec<_>>().join("\n");
        add(format!("{} {}", step.id, step.text), status, took, &output);
    }
    let begun: HashSet<_> = story.steps.iter().map(|step| step.id).collect();
    for [id, text] in story.plan.iter().filter(|[id, _]| !begun.contains(id.as_str())) {
        add(format!("{id} {text}"), TestCaseStatus::skipped(), 0.0, "");
    }
    add("the whole scenario".into(), overall_status(story), story.end, "");
    let mut report = Report::new("playdead");
    report.set_time(seconds(story.end)).add_test_suite(suite);
    Ok(escape_newlines_in_replay(&report.to_string()?))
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
    // The failures of steps are listed first.
    let failed_steps = story.steps.iter().filter(|step| step.failed.is_some()).count();
    let others = story.failed.get(failed_steps..).unwrap_or_default();
    if outcome == RunResult::Unmet && failed_steps > 0 && others.is_empty() {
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
