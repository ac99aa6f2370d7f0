//! `--inside` without a sudo prefix: starts COMMAND through `sudo playdead enter`.
//!
//! Only root can enter a namespace. The root session must not do it, because its sudoers rule would then let the caller
//! run programs in any container's network. `enter` is a separate subcommand, which that rule does not cover.
//!
//! The caller describes the command over a Unix socket, since sudo would filter its environment and log its arguments.

use std::ffi::OsString;
use std::io::{Read, Write};
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixListener, UnixStream};
use std::process::{self, Child};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use nix::sys::socket::{getsockopt, sockopt::PeerCredentials};
use nix::unistd::Pid;
use serde::{Deserialize, Serialize};

use crate::error::Missing;
use crate::id::ProcessId;
use crate::linux::process::child::poll_until;
use crate::linux::process::status_field;
use crate::ops::Inside;
use crate::session::sudo;

const SUBCOMMAND: &str = "enter";
const START_FAILURE: &str = "cannot start COMMAND in the target";
const CONNECT_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Serialize, Deserialize)]
pub(super) struct Request {
    pub(super) inside: Inside,
    pub(super) program: OsString,
    pub(super) arguments: Vec<OsString>,
    pub(super) environment: Vec<(OsString, OsString)>,
    pub(super) umask: Option<u32>,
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
    prepare: impl FnOnce(ProcessId) -> Result<()>,
) -> Result<(Child, Pid)> {
    let request = Request {
        inside: inside.clone(),
        program: program.clone(),
        arguments: arguments.to_vec(),
        environment: std::env::vars_os().collect(),
        umask: status_field(ProcessId::own(), "Umask").and_then(|mask| u32::from_str_radix(&mask, 8).ok()),
    };
    let name = format!("playdead-enter-{:016x}", fastrand::u64(..));
    let listener = UnixListener::bind_addr(&SocketAddr::from_abstract_name(&name)?)?;
    listener.set_nonblocking(true)?;
    let mut sudo = sudo_command()?.arg(name).spawn().context("cannot run sudo")?;
    let mut connected = None;
    poll_until(Instant::now() + CONNECT_TIMEOUT, || {
        // Any user can connect to an abstract socket, and the environment may hold secrets.
        let with_root_pid = |(stream, _)| {
            let peer = getsockopt(&stream, PeerCredentials).ok().filter(|peer| peer.uid() == 0)?;
            Some((stream, Pid::from_raw(peer.pid())))
        };
        connected = listener.accept().ok().and_then(with_root_pid);
        connected.is_some() || !matches!(sudo.try_wait(), Ok(None))
    });
    let (stream, pid) = connected.context(START_FAILURE)?;
    if let Err(error) = handshake(stream, &request, || prepare(pid.into())) {
        // The stream is closed by now, which makes `enter` exit.
        let _ = sudo.wait();
        return Err(error);
    }
    Ok((sudo, pid))
}

/// Sends the request, and calls `prepare` while `enter` waits in `wait_before_exec`.
fn handshake(mut stream: UnixStream, request: &Request, prepare: impl FnOnce() -> Result<()>) -> Result<()> {
    // The PID only signals readiness here, because the socket's credentials already have it.
    let mut pid = [0; size_of::<i32>()];
    let proceed = [0];
    stream.write_all((serde_json::to_string(request)? + "\n").as_bytes()).context(START_FAILURE)?;
    stream.read_exact(&mut pid).ok().context(START_FAILURE)?;
    prepare()?;
    Ok(stream.write_all(&proceed)?)
}
