//! Error classes, which determine the exit code. Context is added with anyhow.

use std::fmt;
use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;

use anyhow::{Error, Result};

/// Invalid usage: exit code 2.
#[derive(Debug)]
pub struct Usage(pub String);

/// Privileges or kernel support are missing: exit code 4. The text says which, and how to fix it.
#[derive(Debug)]
pub struct Missing(pub String);

/// A container, pod, process or named namespace is known not to be running: exit code 1.
#[derive(Debug, Clone)]
pub struct NotRunning {
    /// The message for the user.
    pub text: String,
    /// Whether it exists but is stopped. Otherwise its name may be mistyped.
    pub exists: bool,
}

impl NotRunning {
    pub(crate) fn not_found(text: String) -> Self {
        Self { text, exists: false }
    }
}

impl fmt::Display for NotRunning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl fmt::Display for Usage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Display for Missing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Usage {}
impl std::error::Error for Missing {}
impl std::error::Error for NotRunning {}

/// The fault was inactive for a while, although its holder is still running.
#[derive(Debug)]
pub(crate) struct LeaseLapsed(pub(crate) String);

impl fmt::Display for LeaseLapsed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for LeaseLapsed {}

/// Whether the error, or one that caused it, is of this type.
pub fn is_of<E: std::error::Error + 'static>(error: &Error) -> bool {
    error.chain().any(<dyn std::error::Error>::is::<E>)
}

/// Returns the exit code for the error.
pub fn exit_code(error: &Error) -> u8 {
    match () {
        () if is_of::<Usage>(error) => 2,
        () if is_of::<Missing>(error) => 4,
        () => 1,
    }
}

/// A shell's exit codes for a command that it cannot start.
pub const NOT_EXECUTABLE: u8 = 126;
pub const NOT_FOUND: u8 = 127;

/// Returns a program's status as a shell reports it: the exit code, or 128 plus the signal number.
pub fn shell_code(status: ExitStatus) -> u8 {
    let code = status.code().unwrap_or_else(|| 128 + status.signal().unwrap_or(0));
    u8::try_from(code & 0xff).unwrap_or(1)
}

/// Combines errors into one. A single error is returned unchanged.
pub fn all_of(mut failed: Vec<Error>) -> Result<()> {
    match failed.len() {
        0 => Ok(()),
        1 => Err(failed.remove(0)),
        _ => {
            let text = failed.iter().map(|error| format!("{error:#}")).collect::<Vec<_>>().join("; ");
            let text = deduplicate_sudo_advice(&text);
            Err(if failed.iter().any(is_of::<Missing>) { Missing(text).into() } else { Error::msg(text) })
        }
    }
}

fn is_sudo_advice(clause: &str) -> bool {
    clause.starts_with("use sudo")
}

/// Keeps only the last of several identical "use sudo" clauses.
fn deduplicate_sudo_advice(message: &str) -> String {
    let mut kept = Vec::new();
    for clause in message.split("; ") {
        if is_sudo_advice(clause) {
            kept.retain(|earlier| *earlier != clause);
        }
        kept.push(clause);
    }
    kept.join("; ")
}

/// Formats an error without its "use sudo" clauses, for a caller that appends more specific advice.
pub(crate) fn without_sudo_advice(error: &Error) -> String {
    format!("{error:#}").split("; ").filter(|clause| !is_sudo_advice(clause)).collect::<Vec<_>>().join("; ")
}

/// Returns the last non-blank line, which is where a program usually reports why it failed. Empty if there is none.
pub fn last_line(output: &str) -> &str {
    output.lines().map(str::trim).rfind(|line| !line.is_empty()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn combined_permission_errors_advise_sudo_once() {
        let errors = ["a", "b"].map(|name| Missing(format!("in {name}: denied; use sudo")).into());
        let error = all_of(errors.into()).unwrap_err();
        assert_eq!(error.to_string(), "in a: denied; in b: denied; use sudo");
        assert_eq!(exit_code(&error), 4);
        assert_eq!(without_sudo_advice(&error), "in a: denied; in b: denied");
    }
}
