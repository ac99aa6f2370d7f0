//! The Markdown summary for a CI page: a verdict and tables.

use std::collections::HashSet;
use std::fmt::Write;

use super::event::{Event, MemberState};
use super::markdown::{cell, code_block, inline, paragraph, text_block};
use super::story::{DrillReport, Step, Story};

/// Summarizes the run: its steps, failures and main timings.
pub(super) fn summary(story: &Story) -> String {
    if let Some(report) = &story.drill {
        return drill_summary(story, report);
    }

    let mut text = format!("# {}: {}\n\n", inline(story.name), story.verdict());
    if !story.about.is_empty() {
        let _ = writeln!(text, "{}\n", paragraph(story.about));
    }
    let _ = writeln!(text, "Seed {}, {:.1} s.", story.seed, story.end / 1e3);
    if let Some(command) = story.replay {
        let _ = writeln!(text, "\nTo replay this storm:\n\n{}", code_block(command));
    }
    // The notes of steps are in their rows.
    for stamped in story.events.iter().filter(|stamped| stamped.step.is_none()) {
        if let Event::Note { text: note } = &stamped.event {
            let _ = writeln!(text, "\nNote: {}", inline(note));
        }
    }
    for (index, failed) in story.failures().iter().enumerate() {
        text.push_str(if index == 0 { "\n" } else { "" });
        let _ = writeln!(text, "- **{}**", inline(failed));
    }
    text.push_str(&table(
        "",
        "| step | start | duration | action | result |\n| ---: | ---: | ---: | --- | --- |",
        steps(story),
    ));
    text.push_str(&fault_table(story));
    text.push_str(&table("## Leaders\n\n", "| elected at | leader | term |\n| ---: | --- | ---: |", leaders(story)));
    let head = "| member | checked from | with quorum | live, no quorum seen | silent | unknown |\n\
                | --- | --- | ---: | ---: | ---: | ---: |";
    text + &table(&format!("## Members\n\nFrom {}.\n\n", story.evidence_text()), head, members(story))
}

/// The terminal's report, with the errors and notes that drill prints on stderr.
fn drill_summary(story: &Story, report: &DrillReport) -> String {
    let verdict = report.verdict.as_deref().unwrap_or(story.verdict());
    let (headline, remarks) = verdict.split_once("; ").unwrap_or((verdict, ""));
    let mut text = format!("# {}: {}\n\n", inline(story.name), inline(headline));
    for remark in remarks.split_terminator("; ") {
        let _ = writeln!(text, "- {}", inline(remark));
    }
    for step in story.steps.iter().filter(|step| step.round().is_none()) {
        if let Some(error) = step.failed {
            let _ = writeln!(text, "- **{}**: {}", inline(step.text), inline(error));
        }
    }
    for error in story.other_failures() {
        let _ = writeln!(text, "- **{}**", inline(error));
    }

    if !report.body.is_empty() {
        let _ = writeln!(text, "\n{}", text_block(report.body.trim_end()));
    }
    let _ = writeln!(text, "\n{} It took {:.1} s.", paragraph(story.about), story.end / 1e3);

    let mut notes = HashSet::new();
    for stamped in story.events {
        if let Event::Note { text: note } = &stamped.event
            && notes.insert(note)
        {
            let _ = writeln!(text, "\nNote: {}", inline(note));
        }
    }
    text + &fault_table(story)
}

fn fault_table(story: &Story) -> String {
    let head = "| name | nodes | fault | start | duration | packets matched (all namespaces) |\n\
                | --- | --- | --- | ---: | ---: | --- |";
    table("## Faults\n\n", head, faults(story))
}

/// Writes nothing if there are no rows.
fn table<const N: usize>(title: &str, head: &str, rows: Vec<[String; N]>) -> String {
    let mut text = String::new();
    for (index, row) in rows.into_iter().enumerate() {
        if index == 0 {
            let _ = writeln!(text, "\n{title}{head}");
        }
        let _ = writeln!(text, "| {} |", row.map(|text| cell(&text)).join(" | "));
    }
    text
}

fn seconds(ms: f64) -> String {
    format!("{:.2} s", ms / 1e3)
}

fn steps(story: &Story) -> Vec<[String; 5]> {
    let row = |step: &Step| {
        let took = story.duration(step).map_or_else(String::new, seconds);
        let mut results = story.results(step);
        if let Some(reason) = step.reason() {
            results.push(format!("FAILED: {reason}"));
        }
        [step.id.to_owned(), seconds(step.begin), took, step.text.to_owned(), results.join("; ")]
    };
    story.steps.iter().map(row).collect()
}

fn faults(story: &Story) -> Vec<[String; 6]> {
    let mut rows = Vec::new();
    // A partition has one event per node in the same step. Its packets are a total, so they are shown only once.
    let mut counted = None;
    for fault in &story.faults {
        let this = Some((fault.step, fault.name));
        let met = match fault.packets {
            _ if counted == this => "(included above)".into(),
            Some([to, from]) => format!("{to} to peer, {from} from peer"),
            None => "?".into(),
        };
        counted = this;
        let lasted = if fault.end > story.end { "until the end".into() } else { seconds(fault.end - fault.begin) };
        let name = fault.name.to_owned();
        let text = fault.text.to_owned();
        rows.push([name, fault.nodes.join(", "), text, seconds(fault.begin), lasted, met]);
    }
    rows
}

fn leaders(story: &Story) -> Vec<[String; 3]> {
    let row = |leader: &super::story::Leader| {
        let term = leader.term.map_or_else(String::new, |term| term.to_string());
        let earliest = leader.after.map_or_default(|after| format!("{} to ", seconds(after)));
        [earliest + &seconds(leader.since), leader.node.unwrap_or("none").to_owned(), term]
    };
    story.leaders.iter().map(row).collect()
}

/// How long each member had a quorum, as seen from each namespace.
fn members(story: &Story) -> Vec<[String; 6]> {
    let row = |view: &super::story::MemberView| {
        let spans = story.spans(view);
        let [quorum, live, silent, unknown] =
            [MemberState::Quorum, MemberState::Live, MemberState::Silent, MemberState::Unknown].map(|wanted| {
                let spans = spans.iter().filter(|(_, _, state)| *state == wanted);
                // An empty sum of floats is -0.
                format!("{:.1} s", spans.fold(0.0, |sum, (from, to, _)| sum + to - from) / 1e3)
            });
        [view.node.to_owned(), view.from.unwrap_or("itself").to_owned(), quorum, live, silent, unknown]
    };
    story.members.iter().map(row).collect()
}

#[cfg(test)]
mod tests {
    use super::super::event::Stamped;
    use super::*;

    #[test]
    fn a_fault_in_many_places_is_counted_once_and_one_that_comes_again_each_time() {
        let at = |ms, step: &str, event| Stamped { ms, wall: String::new(), step: Some(step.into()), event };
        let fault = |node: &str| {
            let text = "cut".into();
            let nodes = vec![node.into()];
            Event::Fault { name: "x".into(), text, nodes, rules: Vec::new(), faults: Vec::new() }
        };
        let healed = |to| Event::Healed { name: "x".into(), packets: Some([to, 0]) };
        let text = summary(&Story::new(&[
            at(0.0, "1.1.1", fault("a")),
            at(0.0, "1.1.1", fault("b")),
            at(1.0, "1.1.2", healed(5)),
            at(2.0, "1.2.1", fault("a")),
            at(3.0, "1.2.2", healed(7)),
        ]));
        let met: Vec<_> = text.lines().filter_map(|line| line.strip_prefix("| x |")?.rsplit(" | ").next()).collect();
        assert_eq!(met, ["5 to peer, 0 from peer |", "(included above) |", "7 to peer, 0 from peer |"]);
    }
}
