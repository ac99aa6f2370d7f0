//! Error classes, which determine the exit code. Context is added with anyhow.

use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;

use anyhow::{Error, Result};
use derive_more::Display;
use serde::{Deserialize, Serialize};

/// Invalid usage: `Exit::Usage`.
#[derive(Debug, Display)]
pub struct Usage(pub String);

/// Privileges or kernel support are missing: `Exit::Missing`. The text says which, and how to fix it.
///
/// The advice to use sudo is kept apart from the problem, because the entry point knows better how to get privileges.
#[derive(Debug, Clone, Display, Serialize, Deserialize)]
#[display("{}", clauses.iter().map(|clause| clause.text.as_str()).collect::<Vec<_>>().join("; "))]
pub struct Missing {
    /// Displayed with semicolons between them. [`all_of`] combines several problems, each with its remedy.
    clauses: Vec<Clause>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Clause {
    text: String,
    is_sudo_remedy: bool,
    /// Whether this is advice for root. It is not serialized, so a session's client sees only the text.
    #[serde(skip)]
    is_root_remedy: bool,
}

impl Missing {
    pub(crate) fn new(problem: impl Into<String>) -> Self {
        Self { clauses: vec![Clause { text: problem.into(), is_sudo_remedy: false, is_root_remedy: false }] }
    }

    /// Adds the remedy "use sudo", for a user who is known not to be root. Otherwise, use `linux::remedy`.
    pub(crate) fn use_sudo(self) -> Self {
        self.use_sudo_with("")
    }

    /// Adds the remedy "use sudo", followed directly by `suffix`, such as an alternative.
    pub(crate) fn use_sudo_with(mut self, suffix: &str) -> Self {
        self.clauses.push(Clause { text: format!("use sudo{suffix}"), is_sudo_remedy: true, is_root_remedy: false });
        self
    }

    /// Adds a remedy for a process that is already root.
    pub(crate) fn advise_root(mut self, remedy: String) -> Self {
        self.clauses.push(Clause { text: remedy, is_sudo_remedy: false, is_root_remedy: true });
        self
    }

    /// Puts `context` and a colon before the text.
    pub(crate) fn at(mut self, context: &str) -> Self {
        if let Some(first) = self.clauses.first_mut() {
            first.text = format!("{context}: {}", first.text);
        }
        self
    }

    /// The text without the advice to use sudo, for a caller that appends more specific advice.
    pub(crate) fn problem(mut self) -> String {
        self.clauses.retain(|clause| !clause.is_sudo_remedy);
        self.to_string()
    }

    /// Of several identical remedies, only the last one remains.
    fn append(&mut self, other: Self) {
        let is_remedy = |clause: &Clause| clause.is_sudo_remedy || clause.is_root_remedy;
        self.clauses.retain(|clause| !(is_remedy(clause) && other.clauses.contains(clause)));
        self.clauses.extend(other.clauses);
    }
}

/// Copies the text of any error, including its context, and keeps the remedies.
impl From<&Error> for Missing {
    fn from(error: &Error) -> Self {
        let Some(cause) = error.root_cause().downcast_ref::<Self>() else {
            return Self::new(format!("{error:#}"));
        };
        let mut missing = cause.clone();
        for context in error.chain().rev().skip(1) {
            missing = missing.at(&context.to_string());
        }
        missing
    }
}

/// A container, pod, process or named namespace is known not to be running: `Exit::Failure`.
#[derive(Debug, Clone, Display)]
#[display("{text}")]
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

impl std::error::Error for Usage {}
impl std::error::Error for Missing {}
impl std::error::Error for NotRunning {}
impl std::error::Error for LeaseLapsed {}
impl std::error::Error for NameTaken {}

/// The fault was inactive for a while, although its holder is still running.
#[derive(Debug, Display)]
pub(crate) struct LeaseLapsed(pub(crate) String);

/// Whether the error, or one that caused it, is of this type.
pub fn is_of<E: std::error::Error + 'static>(error: &Error) -> bool {
    error.chain().any(<dyn std::error::Error>::is::<E>)
}

/// How playdead exits. Sessions send it as its number.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "u8", into = "u8")]
pub(crate) enum Exit {
    Success,
    /// An error, or an inconclusive probe.
    Failure,
    Usage,
    /// An expectation was not met, or a fault had no hits or ended early.
    Unmet,
    /// Privileges or kernel support are missing.
    Missing,
    /// As a stand-in for Docker or Podman, playdead could not start a container.
    EngineFailure,
    /// The status of a command or of another playdead, as from [`shell_code`]. It may have the number of any other
    /// variant, so compare by [`Self::code`] where one can occur.
    PassedOn(u8),
}

impl Exit {
    pub(crate) fn code(self) -> u8 {
        match self {
            Self::Success => 0,
            Self::Failure => 1,
            Self::Usage => 2,
            Self::Unmet => 3,
            Self::Missing => 4,
            Self::EngineFailure => 125,
            Self::PassedOn(code) => code,
        }
    }

    pub(crate) fn of_error(error: &Error) -> Self {
        if is_of::<Usage>(error) {
            Self::Usage
        } else if is_of::<Missing>(error) {
            Self::Missing
        } else {
            Self::Failure
        }
    }

    /// Ends the process from any thread, without running destructors.
    pub(crate) fn now(self) -> ! {
        std::process::exit(self.code().into())
    }
}

/// Reads the exit code of another playdead.
impl From<u8> for Exit {
    fn from(code: u8) -> Self {
        let own = [Self::Success, Self::Failure, Self::Usage, Self::Unmet, Self::Missing, Self::EngineFailure];
        own.into_iter().find(|exit| exit.code() == code).unwrap_or(Self::PassedOn(code))
    }
}

impl From<Exit> for u8 {
    fn from(exit: Exit) -> Self {
        exit.code()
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
    if failed.len() <= 1 {
        return failed.pop().map_or(Ok(()), Err);
    }

    let mut combined = Missing { clauses: Vec::new() };
    for error in &failed {
        combined.append(Missing::from(error));
    }
    Err(if failed.iter().any(is_of::<Missing>) { combined.into() } else { Error::msg(combined.to_string()) })
}

/// Whether a remedy of the error is to run playdead under sudo.
pub(crate) fn needs_sudo(error: &Error) -> bool {
    let missing = error.root_cause().downcast_ref::<Missing>();
    missing.is_some_and(|missing| missing.clauses.iter().any(|clause| clause.is_sudo_remedy))
}

/// Whether the error already tells root how to get the missing privileges.
pub(crate) fn has_root_remedy(error: &Error) -> bool {
    let missing = error.root_cause().downcast_ref::<Missing>();
    missing.is_some_and(|missing| missing.clauses.iter().any(|clause| clause.is_root_remedy))
}

/// Returns the last non-blank line, which is where a program usually reports why it failed. Empty if there is none.
pub fn last_line(output: &str) -> &str {
    output.lines().map(str::trim).rfind(|line| !line.is_empty()).unwrap_or_default()
}

/// Another fault has this derived name.
#[derive(Debug, Display)]
#[display("another fault has taken the name {_0}; try again or use --name")]
pub(crate) struct NameTaken(pub(crate) String);

/// An error that can be stored, or sent to another process.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct ErrorReport {
    error: String,
    code: Exit,
    /// Set for [`NameTaken`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    taken_name: Option<String>,
    /// Set if the error [`needs_sudo`]. Public replies lack this field: see [`Self::flatten`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    with_remedy: Option<Missing>,
}

impl ErrorReport {
    pub(crate) fn edit_text(&mut self, edit: impl Fn(&str) -> String) {
        self.error = edit(&self.error);
        for clause in self.with_remedy.iter_mut().flat_map(|missing| &mut missing.clauses) {
            clause.text = edit(&clause.text);
        }
    }

    /// Leaves the remedy only in the text. On another host, sudo here would not be the remedy anyway.
    pub(crate) fn flatten(&mut self) {
        self.with_remedy = None;
    }
}

impl From<&Error> for ErrorReport {
    fn from(error: &Error) -> Self {
        Self {
            error: format!("{error:#}"),
            code: Exit::of_error(error),
            taken_name: error.downcast_ref().map(|NameTaken(name)| name.clone()),
            with_remedy: if needs_sudo(error) { Some(Missing::from(error)) } else { None },
        }
    }
}

impl From<ErrorReport> for Error {
    fn from(ErrorReport { error, code, taken_name, with_remedy }: ErrorReport) -> Self {
        match (code, taken_name) {
            (_, Some(name)) => NameTaken(name).into(),
            (Exit::Usage, None) => Usage(error).into(),
            (Exit::Missing, None) => with_remedy.unwrap_or_else(|| Missing::new(error)).into(),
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

/// Names the first character that looks like a space or like nothing, as in text that was pasted from a web page.
#[cfg(feature = "quorum")]
pub(crate) fn invisible_character(text: &str) -> Option<String> {
    let hidden = text.chars().find(|character| !character.is_ascii() && character.escape_debug().len() > 1)?;
    Some(format!("the line contains the invisible character {}; retype it", hidden.escape_debug()))
}

#[cfg(test)]
mod tests {
    use anyhow::anyhow;
    use serde_json::json;

    use super::*;

    fn denied(namespace: &str) -> Error {
        Error::new(Missing::new("denied").use_sudo()).context(format!("in {namespace}"))
    }

    #[test]
    fn combined_permission_errors_advise_sudo_once() {
        let error = all_of(vec![denied("a"), denied("b")]).unwrap_err();
        assert_eq!(error.to_string(), "in a: denied; in b: denied; use sudo");
        assert_eq!(Exit::of_error(&error), Exit::Missing);
        assert!(needs_sudo(&error));
        assert_eq!(Missing::from(&error).problem(), "in a: denied; in b: denied");
    }

    #[test]
    fn combined_permission_errors_advise_root_once_and_without_sudo() {
        let denied = |problem| Error::new(Missing::new(problem).advise_root("add the capability".into()));
        let error = all_of(vec![denied("a"), denied("b")]).unwrap_err();
        assert_eq!(error.to_string(), "a; b; add the capability");
        assert!(has_root_remedy(&error) && !needs_sudo(&error));
    }

    #[test]
    fn different_remedies_stay_with_their_problems() {
        let path = Missing::new("a path").use_sudo_with(", or give a name");
        let inner = all_of(vec![denied("a"), path.into()]).unwrap_err().context("node n").context("step 1");
        let error = all_of(vec![inner, anyhow!("broken"), denied("b")]).unwrap_err();
        let expected = "step 1: node n: in a: denied; a path; use sudo, or give a name; broken; in b: denied; use sudo";
        assert_eq!(error.to_string(), expected);
    }

    #[test]
    fn text_that_mentions_sudo_is_not_a_remedy() {
        let error = Missing::new("the tool printed: a; use sudo").into();
        assert!(!needs_sudo(&error));
        assert_eq!(Missing::from(&error).problem(), "the tool printed: a; use sudo");
    }

    #[test]
    fn a_report_keeps_the_remedy() {
        let mut report = ErrorReport::from(&denied("a"));
        report.edit_text(|text| text.replace("denied", "***"));
        let error = Error::from(serde_json::from_value::<ErrorReport>(json!(report)).unwrap());
        assert_eq!(error.to_string(), "in a: ***; use sudo");
        assert_eq!(Exit::of_error(&error), Exit::Missing);
        assert!(needs_sudo(&error));
    }

    #[test]
    fn a_flattened_report_has_only_the_public_fields() {
        let mut report = ErrorReport::from(&denied("a"));
        report.flatten();
        assert_eq!(json!(report), json!({"error": "in a: denied; use sudo", "code": 4}));
        assert_eq!(Exit::of_error(&report.into()), Exit::Missing);
    }
}
