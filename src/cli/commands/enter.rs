//! `playdead enter`: as root, enters a namespace, becomes the user who called sudo, and executes that user's command.

use std::io;
use std::os::unix::process::CommandExt;
use std::process;

use anyhow::Result;

use crate::cli::child::not_started;
use crate::cli::sudo_enter::Request;
use crate::cli::sudo_socket::{self, Received};
use crate::error::{Exit, Usage};
use crate::lab;
use crate::linux::process::child::wait_before_exec;
use crate::linux::process::privilege::{Privilege, calling_user};

/// Without a socket, it only shows that sudo allows it.
pub(in crate::cli) fn run(socket: Option<&str>) -> Result<Exit> {
    let Some(socket) = socket else { return Ok(Exit::Success) };
    let caller = calling_user().ok_or_else(|| Usage("enter is internal; use --inside with a fault".into()))?;
    let Received::<Request> { caller, request, reader } = sudo_socket::receive(socket, caller)?;
    let ns = request.inside.open()?;

    let mut command = process::Command::new(&request.program);
    Privilege::Dropped(Some(caller)).apply(command.args(request.arguments)).env_clear().envs(request.environment);
    lab::unset_proxies_in(&ns, &mut command);
    // A scope accepts only the caller's processes, so this wait comes after the change of user.
    wait_before_exec(&mut command, reader.into_inner());
    let error: io::Error = ns.run_with_etc(|| command.exec())?;
    // The caller reports why it has cancelled the command.
    let is_cancelled = error.raw_os_error() == Some(libc::ECANCELED);
    Ok(if is_cancelled { Exit::Failure } else { Exit::PassedOn(not_started(&request.program, &error)) })
}
