//! The value of `--scope`.

use crate::fault::ProgramScope;

pub(super) const SCOPE_HELP: &str = "Only this program and its descendants.";

pub(super) fn parse_scope(text: &str) -> Result<ProgramScope, String> {
    if text == "command" { Ok(ProgramScope::Command(std::process::id())) } else { ProgramScope::parse_running(text) }
}
