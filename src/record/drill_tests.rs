//! The views of a drill's record.

use std::collections::HashMap;

use super::RoundResult::{Failed, Passed, Skipped, Untested};
use super::story::Story;
use super::{DrillReport, Event, RoundReport, RoundResult, RunResult, Stamped, junit, summary, timeline};

fn turn(result: RoundResult) -> RoundReport {
    let reasons = if matches!(result, Failed | Untested) { vec!["a reason".into()] } else { Vec::new() };
    RoundReport { kind: "dead-host", result, reasons, hint: Some("a <hint>".into()), ..RoundReport::default() }
}

/// The summary, the `junit.xml` and the timeline of a drill with these steps.
fn views(steps: &[(&str, RoundReport)]) -> [String; 3] {
    let mut events = Vec::new();
    let mut failed = Vec::new();
    for (id, report) in steps {
        let reason = if report.fails_drill() { Some(report.reasons.join("; ")) } else { None };
        failed.extend(reason.as_ref().map(|reason| format!("step {id}, dead-host: {reason}")));
        for event in [
            Event::Begin { text: "dead-host".into(), late_ms: None },
            Event::Round(Box::new(report.clone())),
            Event::End { took_ms: 0.0, failed: reason },
        ] {
            events.push(Stamped { ms: 0.0, wall: String::new(), step: Some((*id).into()), event });
        }
    }
    let outcome = if failed.is_empty() { RunResult::Passed } else { RunResult::Unmet };
    events.push(Stamped { ms: 0.0, wall: String::new(), step: None, event: Event::Finish { outcome, failed } });

    let mut story = Story::new(&events);
    let body = "service: ```\n# text".into();
    story.set_drill(DrillReport { round_names: vec!["dead-host"], body, verdict: Some("verdict; a remark".into()) });
    [summary::summary(&story), junit::junit(&story, &HashMap::new()).unwrap(), timeline::svg(&story)]
}

#[test]
fn an_untested_round_is_not_called_failed() {
    let [_, junit, timeline] = views(&[("1", turn(Untested))]);
    assert!(junit.contains(r#"<failure message="UNTESTED: a reason""#), "{junit}");
    for text in ["? UNTESTED: scenario", "UNTESTED: a reason", "UNTESTED: step 1,"] {
        assert!(timeline.contains(text), "{timeline}");
    }
    assert!(!timeline.contains("FAILED") && !timeline.contains('✗'), "{timeline}");
}

#[test]
fn an_untested_round_does_not_hide_a_failed_one() {
    for accepted in [false, true] {
        let [_, junit, timeline] = views(&[("1", turn(Failed)), ("2", RoundReport { accepted, ..turn(Untested) })]);
        assert!(junit.contains(r#"<failure message="a reason""#), "{junit}");
        assert!(timeline.contains("✗ FAILED: scenario"), "{timeline}");
    }
}

#[test]
fn the_turns_of_a_round_are_one_test_case_that_passes_only_with_evidence() {
    let accepted = RoundReport { accepted: true, ..turn(Failed) };
    for (first, second, expected) in [
        (Skipped, turn(Passed), None),
        (Passed, turn(Skipped), None),
        (Skipped, turn(Skipped), Some(r#"<skipped message="skipped; a &lt;hint&gt;""#)),
        (Passed, accepted, Some(r#"<skipped message="FAILED (accepted); a reason""#)),
        (Passed, RoundReport { has_pending_turn: true, ..turn(Passed) }, Some(r#"<error message="the round did not"#)),
        (Passed, turn(Failed), Some("a reason\nhint: a &lt;hint&gt;</failure>")),
    ] {
        let [_, junit, _] = views(&[("1", turn(first)), ("1.2", second)]);
        assert_eq!(junit.matches(r#"<testcase name="dead-host""#).count(), 1, "{junit}");
        match expected {
            Some(text) => assert!(junit.contains(text), "{junit}"),
            None => assert!(!junit.contains("<skipped") && !junit.contains("<failure"), "{junit}"),
        }
    }
}

#[test]
fn the_services_text_cannot_leave_the_summarys_code_block() {
    let [summary, ..] = views(&[("1", turn(Passed))]);
    let start = "# scenario: verdict\n\n- a remark\n\n````text\nservice: ```\n# text\n````\n";
    assert!(summary.starts_with(start), "{summary}");
}
