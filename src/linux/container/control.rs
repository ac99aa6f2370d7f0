//! Kills, stops, starts, pauses and resumes containers through their engine, and confirms the effect.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use serde::{Deserialize, Serialize};

use super::inspect::Details;
use super::{engine, engine_proxy, find, reason};
use crate::error::NotRunning;
use crate::linux::process;
use crate::linux::process::tool::Tool;

/// The time limit of a command, in addition to the container's own `stop_grace_period`.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(120);
/// How long the engine may take to report the new state after its command has returned.
const EFFECT_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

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
    // A clean-up gets its own attempt, even right after the timeout that made it necessary.
    engine_proxy::forget_timeouts();
    let (owner, id) = find(name)?.running_or_stopped(name)?;
    let container = owner.inspect(&[&id])?.pop().with_context(|| format!("container {name:?} was removed"))?;
    let is_running = container.is_running();
    let is_paused = container.state.paused;
    match control {
        Control::Kill | Control::Stop if container.host_config.auto_remove => {
            bail!("container {name:?} was started with --rm, so it could not be started again")
        }
        Control::Kill | Control::Pause if !is_running => {
            bail!(NotRunning { text: format!("container {name:?} is not running"), exists: true })
        }
        Control::Kill | Control::Stop => {
            if is_paused {
                resume(&container)?;
            }
            // A supervisor such as systemd may already have started or removed the container.
            let has_exited = |now: Option<&Details>| match now {
                Some(now) => !now.is_running() || has_started_since(&container, now),
                None => container.pid().is_none(),
            };
            change(
                &container,
                &[if control == Control::Kill { "kill" } else { "stop" }],
                "is still running",
                has_exited,
            )
        }
        Control::Start if !is_running => start(&container),
        Control::Pause if !is_paused => {
            change(&container, &["pause"], "is not paused", |now| now.is_some_and(|now| now.state.paused))
        }
        Control::Resume if is_paused => resume(&container),
        Control::Start | Control::Pause | Control::Resume => Ok(()),
    }
}

fn resume(container: &Details) -> Result<()> {
    change(container, &["unpause"], "is still paused", |now| now.is_none_or(|now| !now.state.paused))
}

/// Like Compose, this also restarts the containers that share the network, because they are left in the old namespace.
fn start(container: &Details) -> Result<()> {
    // A container that has exited again by itself was started nevertheless.
    let launch = |old: &Details, arguments: &[&str]| {
        change(old, arguments, "has not started", |now| now.is_some_and(|now| has_started_since(old, now)))
    };
    launch(container, &["start"])?;
    let running = container.engine.list(&[])?.map_err(anyhow::Error::msg)?;
    let is_owner = |owner: &str| owner == container.id || owner == container.name();
    for stranded in running.iter().filter(|other| other.network_owner().is_some_and(is_owner)) {
        launch(stranded, &["restart", "-t", "1"])?;
    }
    Ok(())
}

fn has_started_since(old: &Details, now: &Details) -> bool {
    now.state.started_at != old.state.started_at || (now.is_running() && now.state.pid != old.state.pid)
}

/// Runs the engine's command and waits for `is_done`, which receives `None` if the container was removed. `otherwise`
/// describes a container on which the command had no effect.
fn change(
    container: &Details,
    arguments: &[&str],
    otherwise: &str,
    is_done: impl Fn(Option<&Details>) -> bool,
) -> Result<()> {
    let shown = format!("`{} {} {}`", container.engine.program, arguments.join(" "), container.name());
    run(container, arguments, &shown)?;
    let start = Instant::now();
    let mut timeout = EFFECT_TIMEOUT;
    let inspect = || container.engine.inspect(&[&container.id]).with_context(|| format!("cannot confirm {shown}"));
    while !is_done(inspect()?.first()) {
        // Podman's `kill` returns before the container has exited, which is slow if it has much memory to release.
        if container.is_running() && process::read(container.state.pid, "cmdline").is_none_or(|line| line.is_empty()) {
            timeout = COMMAND_TIMEOUT;
        }
        ensure!(start.elapsed() < timeout, "{shown} exited with 0, but the container {otherwise}");
        std::thread::sleep(POLL_INTERVAL);
    }
    Ok(())
}

fn run(container: &Details, arguments: &[&str], shown: &str) -> Result<()> {
    let mut command = engine(container.engine.program, container.engine.user.as_ref());
    command.args(arguments).arg(&container.id);
    let timeout = COMMAND_TIMEOUT + container.stop_grace_period().unwrap_or_default();

    // An interrupted command would leave the container in an unknown state.
    let output =
        Tool::new(&mut command, timeout).uninterrupted().run().with_context(|| format!("cannot run {shown}"))?;
    ensure!(output.status.success(), "{shown} failed: {}", reason(&output.stderr));
    Ok(())
}
