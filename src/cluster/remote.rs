//! Starts a `playdead session` for a node, on another host or in another namespace of this one.

use std::process::{Command, ExitStatus};
use std::time::Duration;

use anyhow::{Context, Error, Result, anyhow};

use super::kube::Route;
use super::node::{Node, NodeLocation};
use super::via::Via;
use crate::error::{Exit, Missing, NOT_FOUND, last_line};
use crate::inject::NetnsSelector;
use crate::linux::process::privilege::in_own_session;
use crate::session::protocol::{Hello, Request};
use crate::session::{Client, sudo};

/// Time limit for the login and the first reply.
pub(crate) const LOGIN_TIMEOUT: Duration = Duration::from_secs(30);

impl Node {
    /// Starts a session, and checks its version.
    pub(crate) fn start_session(&self, timeout: Duration) -> Result<Client> {
        let command = command(self)?;
        let node = self.clone();
        log::debug!("{}: starting a session with {}", self.name, command.get_program().display());
        let mut session = Client::start(command, move |status, stderr| explain_exit(&node, status, stderr))?;
        session.greet(timeout)?;
        Ok(session)
    }

    /// Starts a session that this process controls, and reads the facts of its namespace.
    pub(crate) fn open_session(&self, timeout: Duration) -> Result<(Client, Hello)> {
        let mut session = self.start_session(timeout)?;
        let hello = session.call(&Request::Hello { name: self.name.clone() }, timeout)?;
        Ok((session, hello))
    }
}

fn command(node: &Node) -> Result<Command> {
    let remote = |via: &Via, option: Option<&str>| {
        let mut command = via.command(&["playdead", "session"]);
        node.privilege()?.apply(command.args(option));
        Ok(command)
    };
    let option = match node.require_location()? {
        NodeLocation::Via(via) => {
            let Some(pod) = &node.pod else { return remote(via, None) };
            let option = format!("--pod={}", pod.qualified_name());
            match pod.route()? {
                Route::Agent(agent) => return remote(&agent, Some(&option)),
                Route::ThisHost => Some(option),
            }
        }
        NodeLocation::Lab(name) => Some(format!("--node={name}")),
        NodeLocation::Local(NetnsSelector::Here) => None,
        NodeLocation::Local(NetnsSelector::NetNs(name)) => Some(format!("--netns={name}")),
        NodeLocation::Local(NetnsSelector::Pid(pid)) => Some(format!("--pid={pid}")),
        NodeLocation::Local(NetnsSelector::Container(name)) => Some(format!("--container={name}")),
        NodeLocation::Local(NetnsSelector::Pod(name)) => Some(format!("--pod={name}")),
    };
    sudo::require_privileges("using local and remote nodes together")?;
    let mut command = Command::new(std::env::current_exe().context("cannot find the playdead executable")?);
    // Ctrl-C must not end the session that is needed to heal.
    in_own_session(command.arg("session").args(option));
    Ok(command)
}

fn explain_exit(node: &Node, status: ExitStatus, stderr: &str) -> Error {
    let via = node.via().filter(|_| node.pod.is_none()).map_or_default(|via| format!("{via}: "));
    // `kubectl exec` appends a line with the exit code.
    let stderr = stderr.rsplit_once("command terminated with exit code").map_or(stderr, |(earlier, _)| earlier);
    let message = last_line(stderr).trim_start_matches("playdead: ");
    let message = if message.is_empty() { "no error message" } else { message };
    let exit = status.code().and_then(|code| u8::try_from(code).ok()).map(Exit::from);
    match exit {
        Some(Exit::PassedOn(NOT_FOUND)) => {
            Missing::new(format!("{via}playdead not found on the remote host; install it there")).into()
        }
        // The session has rejected its options, or lacks privileges.
        Some(Exit::Usage | Exit::Missing) => Missing::new(format!("{via}{message}")).into(),
        Some(Exit::Success) => anyhow!("{via}connection lost"),
        _ => anyhow!("{via}{message} ({status})"),
    }
}
