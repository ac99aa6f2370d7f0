//! Selects what each row of a scenario's timeline shows.

use super::style::{COMMAND, FAILED, FAULT, LEADER, MET, Paint, REAL, STEP, STRIP, health_style};
use super::text::truncate;
use crate::record::event::Event;
use crate::record::story::{CommandSpan, FaultSpan, Step, Story};

/// Maximum label lengths, in characters.
const MAX_LABEL: usize = 70;
const MAX_COMMAND_LABEL: usize = 140;

/// A labelled bar. Times are in milliseconds.
pub(super) struct Item {
    pub(super) from: f64,
    pub(super) to: f64,
    pub(super) label: String,
    pub(super) paint: Paint,
}

#[derive(Default)]
pub(super) struct Row {
    pub(super) name: String,
    pub(super) items: Vec<Item>,
    /// Health check results and the active phases of flapping faults.
    pub(super) strips: Vec<Strip>,
}

/// A name, and segments with their start, end, height and color.
pub(super) type Strip = (String, Vec<(f64, f64, (f64, &'static str))>);

/// The steps, one row per node, and the expectations and commands if there are any.
pub(super) fn rows(story: &Story, end: f64) -> Vec<Row> {
    let step = |step: &Step| Item {
        from: step.begin,
        to: step.end.map_or(end, |(ended, _)| ended),
        label: step.id.to_owned(),
        paint: if step.has_failed() { FAILED } else { STEP },
    };
    let foreground_steps = story.steps.iter().filter(|step| story.background_command(step).is_none());
    let steps = Row { name: "steps".into(), items: foreground_steps.map(step).collect(), ..Row::default() };
    let nodes = story.nodes.iter().map(|node| Row {
        name: node.clone(),
        items: in_order(items_of_node(story, node, end)),
        strips: strips(story, node, end),
    });
    let expectations = story.events.iter().filter_map(|stamped| match &stamped.event {
        Event::Expect { what, met, took_ms, .. } => {
            let (mark, paint) = if *met { ("✓", MET) } else { ("✗", FAILED) };
            Some(ended(stamped.ms, *took_ms, &format!("{mark} {what}"), paint))
        }
        _ => None,
    });
    let expectations = in_order(expectations.collect());
    let expectations = Row { name: "expectations".into(), items: expectations, ..Row::default() };
    let commands = story.commands.iter().filter(|command| command.has_failed || command.is_background);
    let commands =
        Row { name: "commands".into(), items: in_order(commands.map(command_item).collect()), ..Row::default() };
    let results = [expectations, commands].into_iter().filter(|row| !row.items.is_empty());
    [steps].into_iter().chain(nodes).chain(results).collect()
}

pub(super) fn fault_item(fault: &FaultSpan, end: f64) -> Item {
    Item { from: fault.begin, to: fault.end.min(end), label: truncate(fault.text, MAX_LABEL), paint: FAULT }
}

fn command_item(command: &CommandSpan) -> Item {
    let (mark, paint) = if command.has_failed { ("✗ ", FAILED) } else { ("", COMMAND) };
    let label = format!("{mark}step {} ({}): {}", command.step, command.ending(), command.step_text);
    Item { from: command.begin, to: command.end, label: truncate(&label, MAX_COMMAND_LABEL), paint }
}

pub(super) fn in_order(mut items: Vec<Item>) -> Vec<Item> {
    items.sort_by(|a, b| a.from.total_cmp(&b.from));
    items
}

/// A bar for an event that is recorded at its end.
fn ended(at: f64, took: f64, label: &str, paint: Paint) -> Item {
    Item { from: (at - took).max(0.0), to: at, label: truncate(label, MAX_LABEL), paint }
}

fn items_of_node(story: &Story, node: &str, end: f64) -> Vec<Item> {
    let faults = story.faults.iter().filter(|fault| fault.nodes.iter().any(|broken| broken == node));
    let mut items: Vec<_> = faults.map(|fault| fault_item(fault, end)).collect();
    for (index, leader) in story.leaders.iter().enumerate().filter(|(_, leader)| leader.node == Some(node)) {
        let label = leader.term.map_or("leader".into(), |term| format!("leader, term {term}"));
        let to = story.leaders.get(index + 1).map_or(end, |next| next.since);
        items.push(Item { from: leader.since, to, label, paint: LEADER });
    }
    for (index, stamped) in story.events.iter().enumerate() {
        match &stamped.event {
            Event::Node { node: touched, did, .. } if touched == node => {
                let (label, undone) = match did.as_str() {
                    "kill" => ("process killed", "start"),
                    "stop" => ("process stopped", "start"),
                    "pause" => ("process paused", "resume"),
                    "unplug" => ("unplugged", "plug"),
                    _ => continue,
                };
                let is_undone = |event: &Event| matches!(event, Event::Node { node: other, did, .. } if other == node && did == undone);
                let to =
                    story.events[index..].iter().find(|other| is_undone(&other.event)).map_or(end, |other| other.ms);
                items.push(Item { from: stamped.ms, to, label: label.into(), paint: REAL });
            }
            Event::Probe { from: place, text, report } if place == node => {
                items.push(ended(stamped.ms, report["took_ms"].as_f64().unwrap_or(0.0), text, COMMAND));
            }
            _ => {}
        }
    }
    let foreground_commands = story.commands.iter().filter(|command| !command.is_background);
    for command in foreground_commands.filter(|command| command.node == Some(node) && !command.last_line.is_empty()) {
        let label = truncate(&format!("step {} output: {}", command.step, command.last_line), MAX_LABEL);
        items.push(Item {
            from: command.begin,
            to: command.end,
            label,
            paint: if command.has_failed { FAILED } else { COMMAND },
        });
    }
    items
}

fn strips(story: &Story, node: &str, end: f64) -> Vec<Strip> {
    let faults = story.faults.iter().filter(|fault| fault.nodes.iter().any(|broken| broken == node));
    let views = story.members.iter().filter(|view| view.node == node).map(|view| {
        let name = view.from.map_or("health, checked locally".to_owned(), |place| format!("health from {place}"));
        (name, story.spans(view).into_iter().map(|(from, to, state)| (from, to, health_style(state))).collect())
    });
    let flaps = faults.filter(|fault| !fault.cycles.is_empty()).map(|fault| {
        let mark = |(from, to): &(f64, f64)| (*from, to.min(fault.end).min(end), (STRIP, "#d9694f"));
        ("flapping fault active".to_owned(), fault.cycles.iter().map(mark).collect())
    });
    flaps.chain(views).collect()
}
