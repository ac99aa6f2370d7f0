//! The quorum answer of `check = { command = ... }`.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Write;
use std::process::{Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use crate::cluster::check::{Evidence, QueryError, Quorum};
use crate::cluster::node::Node;
use crate::cluster::via::{Via, script};
use crate::error::{NOT_EXECUTABLE, NOT_FOUND, shell_code};
use crate::linux::process::child::{kill_group, wait};
use crate::linux::process::output::{contains, unnamed_file};
use crate::linux::process::privilege::in_own_session;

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
    let login_output = node.via().map(|_| unnamed_file()).transpose()?;
    let stdout = login_output.as_ref().map(File::try_clone).transpose()?.map_or_else(Stdio::null, Stdio::from);
    node.privilege()?.apply(shell.stdin(Stdio::piped()).stdout(stdout).stderr(Stdio::null()));
    let mut child = shell.spawn().context("cannot run sh")?;
    // A remote command is killed when its stdin closes.
    let mut stdin = child.stdin.take().filter(|_| node.via().is_some());
    if let Some(stdin) = &mut stdin {
        let script = format!("echo {STARTED}; exec >/dev/null; {}", script(command, &env));
        stdin.write_all(script.as_bytes()).context("cannot send the command to sh")?;
    }
    let status = wait(&mut child, Instant::now() + timeout)?;
    if status.is_none() {
        kill_group(&mut child);
    }
    if let Some((via, login_output)) = node.via().zip(login_output) {
        ensure!(contains(&login_output, STARTED)?, "{via} did not start the check command");
    }
    Ok(status)
}
