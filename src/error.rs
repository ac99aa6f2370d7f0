//! Error classes, which determine the exit code. Context is added with anyhow.

use std::fmt;
use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;

use anyhow::{Error, Result};
use serde::{Deserialize, Serialize};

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

/// Whether the message tells the user to run playdead under sudo.
pub(crate) fn advises_sudo(message: &str) -> bool {
    message.split("; ").any(is_sudo_advice)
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

/// Another fault has this derived name.
#[derive(Debug)]
pub(crate) struct NameTaken(pub(crate) String);

impl fmt::Display for NameTaken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "another fault has taken the name {}; try again or use --name", self.0)
    }
}

impl std::error::Error for NameTaken {}

/// An error that can be stored, or sent to another process.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct ErrorReport {
    pub(crate) error: String,
    /// The exit code.
    code: u8,
    /// Set for [`NameTaken`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    taken_name: Option<String>,
}

impl From<&Error> for ErrorReport {
    fn from(error: &Error) -> Self {
        let taken_name = error.downcast_ref().map(|NameTaken(name)| name.clone());
        Self { error: format!("{error:#}"), code: exit_code(error), taken_name }
    }
}

impl From<ErrorReport> for Error {
    fn from(ErrorReport { error, code, taken_name }: ErrorReport) -> Self {
        match (code, taken_name) {
            (_, Some(name)) => NameTaken(name).into(),
            (2, None) => Usage(error).into(),
            (4, None) => Missing(error).into(),
            (_, None) => Self::msg(error),
        }
    }
}

/// For `#[serde(with)]` on a list of errors.
pub(crate) mod as_reports {
    use serde::{Deserialize, Deserializer, Serializer};

    use super::{Error, ErrorReport};

    pub(crate) fn serialize<S: Serializer>(errors: &[Error], serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(errors.iter().map(ErrorReport::from))
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<Error>, D::Error> {
        Ok(Vec::<ErrorReport>::deserialize(deserializer)?.into_iter().map(Error::from).collect())
    }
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
