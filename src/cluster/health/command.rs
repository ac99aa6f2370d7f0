//! The quorum answer of `check = { command = ... }`.

use std::collections::BTreeMap;
use std::process::{Command, ExitStatus};
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use crate::cluster::check::{Evidence, QueryError, Quorum};
use crate::cluster::node::Node;
use crate::cluster::via::{Via, script};
use crate::error::{NOT_EXECUTABLE, NOT_FOUND, shell_code};
use crate::linux::process::privilege::in_own_session;
use crate::linux::process::tool::{TimedOut, Tool, ToolError};

/// A remote shell prints this before the command. Without it, the failure is that of the login.
const STARTED: &str = "playdead-check-started";

/// Runs the command in the namespace of the calling thread, or on the host of a `via` node.
pub(super) fn quorum(node: &Node, command: &str, timeout: Duration, evidence: Evidence) -> Quorum {
    if evidence == Evidence::Passive {
        return Quorum::Unknown("a passive check does not run the check command".into());
    }
    let status = match run(node, command, timeout) {
        Ok(Some(status)) => status,
        Ok(None) => return Quorum::No(format!("check command: {}", QueryError::Timeout(timeout))),
        Err(error) => return Quorum::Unknown(format!("{error:#}")),
    };
    match (shell_code(status), node.via()) {
        (0, _) => Quorum::Yes,
        (NOT_EXECUTABLE | NOT_FOUND, _) => {
            Quorum::Unknown(format!("the check command was not found or is not executable ({status})"))
        }
        (255, Some(via)) => Quorum::Unknown(format!("{via} failed ({status})")),
        _ => Quorum::No(format!("the check command failed ({status})")),
    }
}

/// Returns `None` after killing a command that timed out.
fn run(node: &Node, command: &str, timeout: Duration) -> Result<Option<ExitStatus>> {
    let env = BTreeMap::from([
        ("PLAYDEAD_NODE".to_owned(), node.name.clone()),
        ("PLAYDEAD_ADDRESS".to_owned(), node.addresses.first().map_or_else(String::new, ToString::to_string)),
        ("PLAYDEAD_PORT".to_owned(), node.client_port.map_or_else(String::new, |port| port.to_string())),
    ]);
    let mut shell = node.via().map_or_else(|| Command::new("sh"), Via::shell);
    if node.via().is_none() {
        in_own_session(shell.args(["-c", command]).envs(&env).current_dir(&node.directory));
    }
    node.privilege()?.apply(&mut shell);

    let tool = Tool::new(&mut shell, timeout);
    let tool = match node.via() {
        // A remote command is killed when its stdin closes.
        Some(_) => tool.with_input(format!("echo {STARTED}; exec >/dev/null 2>&1; {}", script(command, &env))),
        None => tool.without_output(),
    };
    let (status, stdout) = match tool.run() {
        Ok(output) => (Some(output.status), output.stdout),
        Err(ToolError::TimedOut(TimedOut { stdout, .. })) => (None, stdout),
        Err(ToolError::Io(error)) => return Err(error).context("cannot run sh"),
    };

    if let Some(via) = node.via() {
        ensure!(String::from_utf8_lossy(&stdout).contains(STARTED), "{via} did not start the check command");
    }
    Ok(status)
}
