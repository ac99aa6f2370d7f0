//! Shows the steps of a scenario while it runs.

use std::time::Duration;

use indicatif::ProgressBar;

use crate::cli::{logging, out};
use crate::record::{Event, Stamped, printable};
use crate::scenario::ScenarioContext;

/// Returns an event handler that prints each finished step (except with `json`) and, on a terminal, shows a spinner for
/// the current step.
pub(super) fn printer(context: &ScenarioContext, has_command: bool, json: bool) -> impl FnMut(&Stamped) + Send + use<> {
    // The spinner is cleared only before the lines that are printed here. Others would land behind its text.
    let shares_terminal = context.has_visible_commands() || logging::is_verbose();
    let bar = if shares_terminal { ProgressBar::hidden() } else { ProgressBar::new_spinner() };
    bar.enable_steady_tick(Duration::from_millis(100));

    let background_steps = context.plan.background_steps();
    let count = context.plan.steps.len();
    let mut text = String::new();
    move |Stamped { step, event, .. }| {
        let id = step.as_deref().unwrap_or_default();
        match event {
            Event::Begin { text: description, .. } => {
                text.clone_from(description);
                bar.set_message(printable(&format!("step {id} of {count}: {text}")));
            }
            Event::End { took_ms, failed } if !json => {
                bar.set_message("waiting for the next step");
                let result = match failed {
                    Some(reason) => format!("FAILED: {reason} [{:.2} s]", took_ms / 1e3),
                    None if background_steps.contains(id) => "started".to_owned(),
                    None => format!("ok [{:.2} s]", took_ms / 1e3),
                };
                // A closed output must not abort the scenario.
                let _ = bar.suspend(|| out::print_verdicts(has_command, &format!("{id:>5}  {text}: {result}\n")));
            }
            // With a COMMAND, the JSON document shares stderr with the notes.
            Event::Note { text } if step.is_some() || !json => bar.suspend(|| out::note(text)),
            Event::Finish { .. } => bar.finish_and_clear(),
            _ => {}
        }
    }
}
