//! A root session asks its relay to run `docker` and `podman`, and treats their output as untrusted.

use std::io;
use std::os::unix::process::ExitStatusExt;
use std::process::{Command, ExitStatus, Output, Stdio};

use serde::{Deserialize, Serialize};

use super::channel::Channel;
use crate::linux::engine_proxy;

/// Sent instead of a reply. The next line is the [`EngineAnswer`].
#[derive(Serialize, Deserialize)]
pub(super) struct EngineCall {
    engine: String,
    arguments: Vec<String>,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum EngineAnswer {
    Exited { wait_status: i32, stdout: String, stderr: String },
    NotStarted { errno: i32 },
}

impl EngineCall {
    pub(super) fn run(&self) -> EngineAnswer {
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        // The root session looks for English error messages.
        match Command::new(&self.engine).args(&self.arguments).env("LC_ALL", "C").stdin(Stdio::null()).output() {
            Ok(Output { status, stdout, stderr }) => {
                EngineAnswer::Exited { wait_status: status.into_raw(), stdout: text(&stdout), stderr: text(&stderr) }
            }
            Err(error) => EngineAnswer::NotStarted { errno: error.raw_os_error().unwrap_or(libc::EINVAL) },
        }
    }
}

/// From now on, the relay at the other end of `channel` runs the container engines.
pub(super) fn leave_to_relay(channel: &Channel) {
    let ask = channel.asker();
    engine_proxy::set(move |command| {
        let engine = command.get_program().to_string_lossy().into_owned();
        let arguments = command.get_args().map(|argument| argument.to_string_lossy().into_owned()).collect();
        let answer = ask(&serde_json::to_value(EngineCall { engine, arguments })?).map_err(io::Error::other)?;
        match serde_json::from_slice(&answer)? {
            EngineAnswer::Exited { wait_status, stdout, stderr } => {
                Ok(Output { status: ExitStatus::from_raw(wait_status), stdout: stdout.into(), stderr: stderr.into() })
            }
            EngineAnswer::NotStarted { errno } => Err(io::Error::from_raw_os_error(errno)),
        }
    });
}
