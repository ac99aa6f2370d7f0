//! A root session asks its unprivileged client to run `docker` and `podman`, and treats their output as untrusted.

use std::io;
use std::os::unix::process::ExitStatusExt;
use std::process::{Command, ExitStatus, Output};

use serde::{Deserialize, Serialize};

use crate::linux::container::EngineEnvironment;
use crate::linux::container::engine_proxy::{self, QUERY_TIMEOUT};
use crate::linux::process::tool::ToolError;

/// The client sends an [`EngineAnswer`] back.
#[derive(Serialize, Deserialize)]
pub(crate) struct EngineCall {
    engine: String,
    arguments: Vec<String>,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum EngineAnswer {
    Exited { wait_status: i32, stdout: String, stderr: String },
    TimedOut,
    NotStarted { errno: i32 },
}

impl EngineCall {
    pub(crate) fn run(&self) -> EngineAnswer {
        // The root session looks for English error messages.
        engine_proxy::query(Command::new(&self.engine).args(&self.arguments).env("LC_ALL", "C")).into()
    }
}

impl From<Result<Output, ToolError>> for EngineAnswer {
    fn from(result: Result<Output, ToolError>) -> Self {
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        match result {
            Ok(Output { status, stdout, stderr }) => {
                Self::Exited { wait_status: status.into_raw(), stdout: text(&stdout), stderr: text(&stderr) }
            }
            Err(ToolError::TimedOut(_)) => Self::TimedOut,
            Err(ToolError::Io(error)) => Self::NotStarted { errno: error.raw_os_error().unwrap_or(libc::EINVAL) },
        }
    }
}

impl From<&Command> for EngineCall {
    fn from(command: &Command) -> Self {
        let arguments = command.get_args().map(|argument| argument.to_string_lossy().into_owned()).collect();
        Self { engine: command.get_program().to_string_lossy().into_owned(), arguments }
    }
}

impl EngineAnswer {
    /// The result of `command`, as if it had run in this process.
    pub(crate) fn into_output(self, command: &Command) -> Result<Output, ToolError> {
        match self {
            Self::Exited { wait_status, stdout, stderr } => {
                Ok(Output { status: ExitStatus::from_raw(wait_status), stdout: stdout.into(), stderr: stderr.into() })
            }
            Self::TimedOut => Err(ToolError::timed_out(command, QUERY_TIMEOUT)),
            Self::NotStarted { errno } => Err(io::Error::from_raw_os_error(errno).into()),
        }
    }
}

/// Announces a client that runs the engines.
#[derive(Serialize, Deserialize)]
#[serde(tag = "do", rename = "relay")]
pub(crate) struct RelayRequest {
    /// For error messages.
    pub(crate) engines: EngineEnvironment,
    /// sudo drops the variable, and the sudoers rule allows no option.
    pub(crate) is_strict: bool,
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    /// Sends the call and its answer through JSON, as between a root session and its client.
    fn relay(command: &Command) -> Result<Output, ToolError> {
        let call: EngineCall = from_value(json!(EngineCall::from(command))).unwrap();
        from_value::<EngineAnswer>(json!(call.run())).unwrap().into_output(command)
    }

    #[test]
    fn the_client_runs_the_engine_in_english_and_returns_its_result() {
        let script = r#"echo "$0 $LC_ALL"; echo denied >&2; exit 125"#;
        let output = relay(Command::new("sh").args(["-c", script, "two words"])).unwrap();
        assert_eq!(output.status.code(), Some(125));
        assert_eq!(output.stdout, b"two words C\n");
        assert_eq!(output.stderr, b"denied\n");
    }

    #[test]
    fn a_killed_engine_has_not_succeeded() {
        let output = relay(Command::new("sh").args(["-c", "kill -KILL $$"])).unwrap();
        assert_eq!(output.status.signal(), Some(libc::SIGKILL));
    }

    #[test]
    fn a_missing_engine_is_reported_as_not_installed() {
        assert!(relay(&Command::new("/nonexistent/docker")).unwrap_err().is_not_installed());
    }

    #[test]
    fn a_timeout_stays_a_timeout() {
        let docker = Command::new("docker");
        let answer = json!(EngineAnswer::from(Err(ToolError::timed_out(&docker, QUERY_TIMEOUT))));
        let error = from_value::<EngineAnswer>(answer).unwrap().into_output(&docker).unwrap_err();
        assert!(matches!(error, ToolError::TimedOut(_)), "{error:?}");
    }
}
