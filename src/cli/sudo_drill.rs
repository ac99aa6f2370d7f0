//! `drill --etcd` or `--server` without a sudo prefix: repeats the command line through `sudo playdead sudo-drill`, so that the
//! commands can keep the caller's environment.
//!
//! A drill runs programs as root, such as `--etcd-binary`, so the sudoers rule for `playdead session` must not cover it.
//!
//! The caller may not signal a root process. It writes a byte to the socket instead, and its death closes the socket.

use std::ffi::OsString;
use std::io::{self, BufRead, IsTerminal, Write};
use std::os::unix::process::ExitStatusExt;

use anyhow::{Result, bail};
use nix::sys::signal::Signal;
use serde::{Deserialize, Serialize};
use signal_hook::consts::SIGINT;
use signal_hook::low_level::siginfo::Cause;

use super::args::parse::parse;
use super::args::{Cli, Verb};
use super::out;
use super::sudo_socket::{self, Received, Sent};
use crate::error::{Exit, Missing, Usage, shell_code};
use crate::linux::container::{self, EngineEnvironment};
use crate::linux::process::environment;
use crate::linux::process::privilege::calling_user;
use crate::linux::process::signals::{Signals, is_terminating, note_ctrl_c, signal_own_process};
use crate::linux::thread::start;
use crate::mask::remember_variables;
use crate::session::sudo;

const SUBCOMMAND: &str = "sudo-drill";

/// The prefixes of the variables that playdead itself obeys. Without them, root could drill another cluster than the
/// caller meant.
const OWN_SETTINGS: [&str; 12] = [
    "PLAYDEAD_",
    "ETCDCTL_",
    "ETCD_UNSUPPORTED_ARCH",
    "COMPOSE_PROJECT_NAME",
    "KUBECONFIG",
    "DOCKER_HOST",
    "DOCKER_CONTEXT",
    "CONTAINER_HOST",
    "CONTAINER_CONNECTION",
    "TMPDIR",
    "NO_COLOR",
    "CLICOLOR",
];

#[derive(Serialize, Deserialize)]
struct Request {
    arguments: Vec<OsString>,
    environment: Vec<(OsString, OsString)>,
}

/// Returns the exit code of root's drill. `option` needs root for `purpose`.
pub(super) fn run_as_root(option: &str, purpose: &str) -> Result<Exit> {
    let command = sudo::subcommand(SUBCOMMAND).map_err(|denial| {
        Missing::new(format!(
            "{option} needs full sudo access for {purpose}, not only the rule for `playdead session`, and {denial}; \
             run: {}",
            sudo::own_command()
        ))
    })?;
    let request = Request { arguments: std::env::args_os().collect(), environment: std::env::vars_os().collect() };
    let mut signals = Signals::catch()?;
    let Sent { mut sudo, mut stream, .. } = sudo_socket::send(command, &request)?;

    let status = loop {
        for origin in signals.drain() {
            let has_reached_sudo = origin.signal == SIGINT && origin.cause == Cause::Kernel;
            if is_terminating(&origin) && !has_reached_sudo {
                // The drill may have just ended.
                let _ = stream.write_all(&[0]);
            }
        }
        if let Some(status) = sudo.try_wait()? {
            break status;
        }
        signals.sleep(None);
    };

    // If sudo has given the drill its own terminal, Ctrl-C has reached only the drill.
    if status.signal() == Some(SIGINT) && io::stdin().is_terminal() {
        note_ctrl_c();
    }
    Ok(Exit::PassedOn(shell_code(status)))
}

/// Root's side. Returns the caller's command line. Call this before starting any thread.
pub(super) fn take_over(socket: &str) -> Result<Cli> {
    let internal = || Usage(format!("{SUBCOMMAND} is internal; use drill --etcd"));
    let Received::<Request> { caller, request, reader } =
        sudo_socket::receive(socket, calling_user().ok_or_else(internal)?)?;
    let cli = parse(request.arguments)?;
    let Verb::Drill(args) = &cli.verb else { bail!(internal()) };

    environment::adopt(&request.environment, &OWN_SETTINGS);
    remember_variables(request.environment.iter().cloned());
    environment::keep_for(caller.uid, request.environment.into_iter().collect());
    if args.privileged || args.user.as_ref().is_some_and(|user| *user != caller.name) {
        out::note("with --user or --privileged, the commands do not get your PATH and variables");
    }
    if !args.privileged {
        container::query_only_as(caller, EngineEnvironment::current());
    }

    start(move || end_with_caller(reader))?;
    Ok(cli)
}

fn end_with_caller(socket: impl BufRead) {
    for _forwarded_signal in socket.bytes().map_while(Result::ok) {
        signal_own_process(Signal::SIGTERM);
    }
    signal_own_process(Signal::SIGTERM);
}
