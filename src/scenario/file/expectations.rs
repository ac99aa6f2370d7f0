//! Finds the steps that expect nothing, which a strict scenario must not have.
//!
//! This reads the file instead of the plan, so that the seed does not decide whether a scenario is refused.

use toml::Spanned;

use super::{Action, Step};
use crate::cluster::Lines;

const PROBE_ADVICE: &str = "a strict probe step needs --expect KIND or --expect alive";
const BACKGROUND_ADVICE: &str = "a strict background step must say how it ends; set `exit = 0`, or `keeps-running = true` \
                                 for a server or a watch";

/// `prefix` starts the numbers of the steps. The error has the form `LINE: FIELD: what is wrong`.
pub(in crate::scenario) fn require(steps: &[Spanned<Step>], lines: &Lines, prefix: &str) -> Result<(), String> {
    for (index, spanned) in steps.iter().enumerate() {
        let step = spanned.get_ref();
        let id = format!("{prefix}{}", index + 1);
        let locate = |advice| format!("{}: step {id}: {}: {advice}", lines.number(spanned.span().start), step.key);
        match &step.action {
            Action::Repeat(repeat) => require(&repeat.steps, lines, &format!("{id}.1."))?,
            Action::OneOf(branches) => {
                for (index, branch) in branches.iter().enumerate() {
                    require(&branch.steps, lines, &format!("{id}.{}.", index + 1))?;
                }
            }
            // The arguments can be parsed only once their variables have values. The plan's check does that.
            Action::Probe(probe) if !probe.arguments.contains("--expect") => return Err(locate(PROBE_ADVICE)),
            Action::Run(run) if run.background && run.exit.is_none() && !run.any_exit && !run.keeps_running => {
                return Err(locate(BACKGROUND_ADVICE));
            }
            _ => {}
        }
    }
    Ok(())
}
