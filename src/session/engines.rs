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
    Exited {
        wait_status: i32,
        stdout: String,
        stderr: String,
    },
    /// `ETIMEDOUT` means that the engine hung. A root session of an earlier release would not see a new variant as an
    /// answer, and would wait for ever.
    NotStarted {
        errno: i32,
    },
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
            Err(ToolError::TimedOut(_)) => Self::NotStarted { errno: libc::ETIMEDOUT },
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
            Self::NotStarted { errno: libc::ETIMEDOUT } => Err(ToolError::timed_out(command, QUERY_TIMEOUT)),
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
}
