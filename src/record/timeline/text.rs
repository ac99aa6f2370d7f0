//! Builds the texts of the timeline and fits them into the available width.

use crate::record::event::RunResult;
use crate::record::story::{CommandSpan, Step, Story};

/// Maximum number of failures listed in the banner.
const MAX_FAILURES: usize = 5;
/// Maximum length of a command or a failure, in characters. A command can be a whole script.
const MAX_DETAIL: usize = 600;

pub(super) fn verdict(story: &Story) -> &'static str {
    match story.outcome {
        _ if story.is_untested() => "? UNTESTED",
        Some(RunResult::Passed) => "✓ PASSED",
        Some(RunResult::Unmet | RunResult::Broken) => "✗ FAILED",
        Some(RunResult::Interrupted) => "✗ INTERRUPTED",
        None => "✗ NOT FINISHED",
    }
}

/// The reasons why a run did not pass.
pub(super) fn failures(story: &Story) -> Vec<String> {
    let mut lines: Vec<_> = story.failures().iter().take(MAX_FAILURES).map(|line| truncate(line, MAX_DETAIL)).collect();
    if story.failed.len() > MAX_FAILURES {
        lines.push(format!("{} more in summary.md", story.failed.len() - MAX_FAILURES));
    }
    match story.outcome {
        Some(RunResult::Interrupted) => lines.push("A signal stopped the run.".into()),
        None => lines.push("The run is still in progress, or playdead exited before completing it.".into()),
        Some(_) => {}
    }
    lines
}

/// The exit code comes first so that it survives truncation.
fn describe_command(command: &CommandSpan) -> String {
    let exit = command.ending();
    let node = command.node.map_or_default(|node| format!(" on {node}"));
    let script = command.command.trim();
    // A storm puts `exec` before the user's command.
    truncate(&format!("{exit}{node}: {}", script.strip_prefix("exec ").unwrap_or(script)), MAX_DETAIL)
}

/// The step with its result, followed by its command if that failed.
pub(super) fn describe_step(story: &Story, step: &Step) -> Vec<String> {
    let result = match step.round() {
        Some(round) if step.is_waived() => Some(round.explain_waiver()),
        Some(round) if !step.has_failed() => Some(round.describe_result()),
        _ => step.reason(),
    };
    let text = result.map_or(step.text.to_owned(), |reason| format!("{}: {reason}", step.text));
    [text].into_iter().chain(step.failed_command.map(|index| describe_command(&story.commands[index]))).collect()
}

pub(crate) fn truncate(text: &str, max_chars: usize) -> String {
    if text.chars().count() <= max_chars {
        return text.to_owned();
    }
    text.chars().take(max_chars - 1).chain(['…']).collect()
}

/// Breaks lines between words, and truncates words that are longer than a line.
pub(crate) fn wrapped(text: &str, max_chars: usize) -> Vec<String> {
    let mut lines: Vec<String> = Vec::new();
    for word in text.split_whitespace() {
        match lines.last_mut() {
            Some(line) if line.chars().count() + 1 + word.chars().count() <= max_chars => {
                line.push(' ');
                line.push_str(word);
            }
            _ => lines.push(truncate(word, max_chars)),
        }
    }
    lines
}
