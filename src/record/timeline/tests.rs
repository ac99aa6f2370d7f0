use super::*;
use crate::record::background_failure;
use crate::record::event::{Event, Stamped};

/// A record in which a step with this text has begun.
fn drawn(text: &str) -> String {
    let start = Event::Start {
        format: String::new(),
        scenario: "a <b> & \"c\"".into(),
        about: String::new(),
        seed: 1,
        replay: None,
        nodes: vec!["etcd1".into()],
        plan: Vec::new(),
    };
    let begin = Event::Begin { text: text.into(), late_ms: None };
    let at = |ms, event| Stamped { ms, wall: "2026-11-30T00:00:00.0Z".into(), step: Some("1".into()), event };
    svg(&Story::new(&[at(0.0, start), at(5.0, begin)]))
}

#[test]
fn what_would_touch_goes_into_another_lane() {
    let mut page = Page { y: 0.0, start: 0.0, end: 1000.0, body: Group::new() };
    let item = |from: f64, to: f64| Item { from, to, label: "ten words".into(), paint: FAULT };
    assert_eq!(page.items(&[item(0.0, 500.0), item(600.0, 1000.0)]), 1);
    assert_eq!(page.items(&[item(0.0, 500.0), item(400.0, 1000.0)]), 2);
    // The label is to the right of a short bar, and to the left of a bar at the right edge.
    assert_eq!(page.items(&[item(0.0, 10.0), item(30.0, 500.0)]), 2);
    assert_eq!(page.items(&[item(0.0, 930.0), item(990.0, 1000.0)]), 2);
    let many: Vec<_> = (0..50).map(|_| item(0.0, 1000.0)).collect();
    assert_eq!(page.items(&many), MAX_LANES);
}

#[test]
fn a_picture_has_no_character_that_xml_forbids() {
    let text = crate::record::plain(&drawn("\u{1b}[31m\0"));
    assert!(text.contains("\u{fffd}[31m\u{fffd}") && !text.chars().any(|c| c.is_control() && c != '\n'), "{text:?}");
}

#[test]
fn it_is_well_formed_whatever_the_texts_are() {
    let text = drawn("run: a && b > c");
    assert!(text.contains("a &lt;b&gt; &amp;"), "{text}");
    assert!(text.contains("a &amp;&amp; b &gt; c"), "{text}");
}

#[test]
fn marks_of_the_axis_are_round_and_few() {
    for (end, expected) in [(900.0, 100.0), (2000.0, 200.0), (10_000.0, 1000.0), (60_000.0, 5000.0)] {
        assert!((tick(end) - expected).abs() < 1e-6, "{end}: {}", tick(end));
    }
}

/// The events of one command step.
fn command_step(exit: Option<u8>, is_background: bool, failed: Option<&str>) -> Vec<Event> {
    let command = "exec ./check --all".into();
    let said = String::new();
    let output = String::new();
    let command = Event::Command { command, node: None, exit, took_ms: 1.0, said, output };
    let end = Event::End { took_ms: 1.0, failed: failed.map(str::to_owned) };
    let begin = Event::Begin { text: "verify".into(), late_ms: None };
    if is_background { vec![begin, end, command] } else { vec![begin, command, end] }
}

/// Draws steps numbered from 1, and returns the visible texts without the tooltips.
fn visible_texts(steps: Vec<Vec<Event>>, outcome: RunResult, failed: &[&str]) -> Vec<String> {
    let finish = Event::Finish { outcome, failed: failed.iter().map(ToString::to_string).collect() };
    let mut events = Vec::new();
    for (number, step) in (1_u32..).zip(steps.into_iter().chain([vec![finish]])) {
        let stamp = |event| Stamped { ms: number.into(), wall: String::new(), step: Some(number.to_string()), event };
        events.extend(step.into_iter().map(stamp));
    }
    let content = |element: &str| element.split(['>', '<']).nth(1).unwrap().trim().to_owned();
    svg(&Story::new(&events)).split("<text").skip(1).map(content).collect()
}

#[track_caller]
fn assert_shows(texts: &[String], expected: &[&str]) {
    for expected in expected {
        assert!(texts.iter().any(|text| text == expected), "{expected:?} is not in {texts:#?}");
    }
}

#[test]
fn failed_command_is_drawn_with_its_exit_code_and_no_tick() {
    for (exit, ending) in [(Some(9), "exit code 9"), (Some(0), "exit code 0"), (None, "killed by playdead")] {
        let label = format!("✗ step 1 ({ending}): verify");
        let command = format!("{ending}: ./check --all");
        for step in [command_step(exit, true, None), command_step(exit, false, Some("reason"))] {
            let texts = visible_texts(vec![step], RunResult::Unmet, &["step 1, verify: reason"]);
            assert_shows(&texts, &["✗ FAILED: scenario", "step 1, verify: reason", &label, &command, "✗"]);
            assert!(!texts.concat().contains('✓'), "{texts:#?}");
        }
    }
}

#[test]
fn expected_exit_code_and_stopped_background_command_are_not_failures() {
    let steps =
        vec![command_step(Some(1), false, None), command_step(Some(1), true, None), command_step(None, true, None)];
    let texts = visible_texts(steps, RunResult::Passed, &[]);
    assert_shows(&texts, &["✓ PASSED: scenario", "step 2 (exit code 1): verify", "step 3 (ran until the end): verify"]);
    assert!(!texts.concat().contains('✗'), "{texts:#?}");
}

#[test]
fn long_run_labels_and_lists_only_the_failed_command() {
    let steps = (1..=120).map(|number| command_step(Some(number), true, None)).collect();
    let texts = visible_texts(steps, RunResult::Unmet, &[&background_failure("11", "verify", "reason")]);
    let commands: Vec<_> = texts.iter().filter(|text| text.contains("exit code")).collect();
    assert_eq!(commands, ["✗ step 11 (exit code 11): verify", "exit code 11: ./check --all"]);
}

#[test]
fn failed_step_is_listed_with_its_reason() {
    let begin = Event::Begin { text: "kill a".into(), late_ms: None };
    let end = Event::End { took_ms: 1.0, failed: Some("not running".into()) };
    let texts = visible_texts(vec![vec![begin, end]], RunResult::Broken, &[]);
    assert_shows(&texts, &["✗ FAILED: scenario", "✗", "kill a: not running"]);
}

#[test]
fn banner_shows_failures_that_belong_to_no_step() {
    let texts = visible_texts(Vec::new(), RunResult::Unmet, &["cut matched no packet"; 7]);
    assert_shows(&texts, &["✗ FAILED: scenario", "cut matched no packet", "2 more in summary.md"]);
}

#[test]
fn interrupted_and_unfinished_runs_are_marked() {
    let texts = visible_texts(vec![command_step(Some(0), false, None)], RunResult::Interrupted, &[]);
    assert_shows(&texts, &["✗ INTERRUPTED: scenario", "A signal stopped the run."]);
    assert!(drawn("sleep").contains("✗ NOT FINISHED"));
}
