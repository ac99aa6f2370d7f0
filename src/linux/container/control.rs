//! Kills, stops, starts, pauses and resumes containers through their engine.

use std::os::unix::process::CommandExt;
use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use serde::{Deserialize, Serialize};

use super::inspect::Details;
use super::{engine, find, reason};
use crate::error::NotRunning;
use crate::linux::process::child::{kill_group, wait};

/// Must exceed a container's `stop_grace_period`.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(120);

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Control {
    Kill,
    Stop,
    Start,
    Pause,
    Resume,
}

/// Returns once the container is in the new state. The engines do not apply a restart policy after their own `kill` and
/// `stop`. Starting and resuming do nothing if they are not needed, so that a clean-up can always call them.
pub(crate) fn control(name: &str, control: Control) -> Result<()> {
    let (owner, id) = find(name)?.running_or_stopped(name)?;
    let container = owner.inspect(&[&id])?.pop().with_context(|| format!("container {name:?} was removed"))?;
    let (is_running, is_paused) = (container.is_running(), container.state.paused);
    match control {
        Control::Kill | Control::Stop if container.host_config.auto_remove => {
            bail!("container {name:?} was started with --rm, so it could not be started again")
        }
        Control::Kill | Control::Pause if !is_running => {
            bail!(NotRunning { text: format!("container {name:?} is not running"), exists: true })
        }
        Control::Kill | Control::Stop => {
            if is_paused {
                run(&container, &["unpause"])?;
            }
            run(&container, &[if control == Control::Kill { "kill" } else { "stop" }])?;
            // Podman's `kill` returns before the container has exited.
            if owner.inspect(&[&id])?.iter().any(|now| now.is_running() && now.state.pid == container.state.pid) {
                run(&container, &["wait"])?;
            }
            Ok(())
        }
        Control::Start if !is_running => start(&container),
        Control::Pause if !is_paused => run(&container, &["pause"]),
        Control::Resume if is_paused => run(&container, &["unpause"]),
        Control::Start | Control::Pause | Control::Resume => Ok(()),
    }
}

/// Like Compose, this also restarts the containers that share the network, because they are left in the old namespace.
fn start(container: &Details) -> Result<()> {
    run(container, &["start"])?;
    let running = container.engine.list(&[])?.map_err(anyhow::Error::msg)?;
    let is_owner = |owner: &str| owner == container.id || owner == container.name();
    let mut stranded = running.iter().filter(|other| other.network_owner().is_some_and(is_owner));
    stranded.try_for_each(|other| run(other, &["restart", "-t", "1"]))
}

fn run(container: &Details, arguments: &[&str]) -> Result<()> {
    let (program, user) = (container.engine.program, container.engine.user.as_ref());
    let shown = format!("`{program} {} {}`", arguments.join(" "), container.name());
    let mut command = engine(program, user);
    // In its own process group, Ctrl-C cannot leave the container in an unknown state.
    command.args(arguments).arg(&container.id).process_group(0).stdout(Stdio::null()).stderr(Stdio::piped());
    let mut child = command.spawn().with_context(|| format!("cannot run {shown}"))?;
    let Some(status) = wait(&mut child, Instant::now() + COMMAND_TIMEOUT)? else {
        kill_group(&mut child);
        bail!("{shown} timed out after {} s", COMMAND_TIMEOUT.as_secs());
    };
    ensure!(status.success(), "{shown} failed: {}", reason(&child.wait_with_output()?.stderr));
    Ok(())
}
