//! `--inside` without a sudo prefix: starts COMMAND through `sudo playdead enter`.
//!
//! Only root can enter a namespace. The root session must not do it, because its sudoers rule would then let the caller
//! run programs in any container's network. `enter` is a separate subcommand, which that rule does not cover.

use std::ffi::OsString;
use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::process::{self, Child};

use anyhow::{Context, Result};
use nix::unistd::Pid;
use serde::{Deserialize, Serialize};

use super::sudo_socket::{self, Sent};
use crate::error::Missing;
use crate::id::ProcessId;
use crate::ops::Inside;
use crate::session::sudo;

const SUBCOMMAND: &str = "enter";
const START_FAILURE: &str = "cannot start COMMAND in the target";

#[derive(Serialize, Deserialize)]
pub(super) struct Request {
    pub(super) inside: Inside,
    pub(super) program: OsString,
    pub(super) arguments: Vec<OsString>,
    pub(super) environment: Vec<(OsString, OsString)>,
}

/// Returns `sudo playdead enter`. Fails with [`Missing`] if sudo refuses it.
pub(super) fn sudo_command() -> Result<process::Command, Missing> {
    sudo::subcommand(SUBCOMMAND).map_err(|denial| {
        let command = sudo::own_command();
        Missing::new(format!(
            "--inside needs full sudo access, not only the rule for `playdead session`, and {denial}; run: {command}"
        ))
    })
}

/// Calls `prepare` with the PID of the command before it runs. Returns sudo, which passes on the exit code, and that PID.
pub(super) fn spawn(
    inside: &Inside,
    program: &OsString,
    arguments: &[OsString],
    (variable, value): (&str, &str),
    prepare: impl FnOnce(ProcessId) -> Result<()>,
) -> Result<(Child, Pid)> {
    let request = Request {
        inside: inside.clone(),
        program: program.clone(),
        arguments: arguments.to_vec(),
        environment: std::env::vars_os().chain([(variable.into(), value.into())]).collect(),
    };
    let Sent { mut sudo, pid, stream } = sudo_socket::send(sudo_command()?, &request).context(START_FAILURE)?;
    if let Err(error) = handshake(stream, || prepare(pid.into())) {
        // The stream is closed by now, which makes `enter` exit.
        let _ = sudo.wait();
        return Err(error);
    }
    Ok((sudo, pid))
}

/// Calls `prepare` while `enter` waits in `wait_before_exec`.
fn handshake(mut stream: UnixStream, prepare: impl FnOnce() -> Result<()>) -> Result<()> {
    // The PID only signals readiness here, because the socket's credentials already have it.
    let mut pid = [0; size_of::<i32>()];
    let proceed = [0];
    stream.read_exact(&mut pid).ok().context(START_FAILURE)?;
    prepare()?;
    Ok(stream.write_all(&proceed)?)
}
