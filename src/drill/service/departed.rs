//! A freeze and a kill act on drill's cgroups. A process that has moved to another one, as a snap does, would miss both.

use std::thread;
use std::time::Duration;

use anyhow::{Result, bail};
use derive_more::Display;
use nix::sys::signal::{Signal, kill};

use super::log::message;
use super::process::Launcher;
use crate::cleanup::service::ServiceId;
use crate::id::ProcessId;
use crate::linux::container::launch::is_engine_daemon;
use crate::linux::process::{Stat, has_address_space};

const SAMPLE_INTERVAL: Duration = Duration::from_millis(40);

/// Has the name of the process.
#[derive(Debug, Display)]
#[display("the freeze has missed {_0}, which has moved to another cgroup; start it without snap or systemd-run")]
pub(crate) struct MissedFreeze(String);

impl std::error::Error for MissedFreeze {}

/// After a [`MissedFreeze`], the service is not frozen.
pub(crate) fn freeze(service: &ServiceId, launcher: &mut Launcher) -> Result<()> {
    let cgroups = service.cgroups();
    cgroups.set_frozen(true)?;
    // Only some samples search for the processes that have left.
    while launcher.observer.sample()?.has_skipped_search {
        thread::sleep(SAMPLE_INTERVAL);
    }
    if let Some(stat) = find_departed(service, launcher)?.into_iter().find_map(Stat::of) {
        cgroups.set_frozen(false)?;
        bail!(MissedFreeze(message(&stat.name)));
    }
    Ok(())
}

/// Call this before killing the service. Its end would give these processes SIGTERM, and so a clean shutdown.
pub(crate) fn kill_departed(service: &ServiceId, launcher: &mut Launcher) -> Result<()> {
    launcher.observer.sample()?;
    for pid in find_departed(service, launcher)? {
        let _ = kill(pid.into(), Signal::SIGKILL);
    }
    Ok(())
}

/// As of the last sample.
fn find_departed(service: &ServiceId, launcher: &mut Launcher) -> Result<Vec<ProcessId>> {
    let mut pids = Vec::from_iter(launcher.observer.processes()?);
    let members = service.cgroups().processes()?;
    pids.retain(|pid| !members.contains(pid) && !is_engine_daemon(*pid) && has_address_space(*pid));
    Ok(pids)
}
