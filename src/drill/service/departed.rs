//! A freeze and a kill act on drill's cgroups. A process that has moved to another one, as a snap does, would miss both.

use anyhow::{Result, bail};
use derive_more::Display;
use nix::sys::signal::{Signal, kill};

use super::log::message;
use super::process::Launcher;
use crate::cleanup::service::ServiceId;
use crate::id::ProcessId;
use crate::linux::container::launch::is_engine_daemon;
use crate::linux::process::{Stat, has_address_space};

/// Has the name of the process.
#[derive(Debug, Display)]
#[display("the freeze has missed {_0}, which has moved to another cgroup; start it without snap or systemd-run")]
pub(crate) struct MissedFreeze(String);

impl std::error::Error for MissedFreeze {}

/// After a [`MissedFreeze`], the service is not frozen.
pub(crate) fn freeze(service: &ServiceId, launcher: &mut Launcher) -> Result<()> {
    let cgroups = service.cgroups();
    cgroups.set_frozen(true)?;
    if let Some(stat) = find_departed(service, launcher)?.into_iter().find_map(Stat::of) {
        cgroups.set_frozen(false)?;
        bail!(MissedFreeze(message(&stat.name)));
    }
    Ok(())
}

/// Call this before killing the service. Its end would give these processes SIGTERM, and so a clean shutdown.
pub(crate) fn kill_departed(service: &ServiceId, launcher: &mut Launcher) -> Result<()> {
    for pid in find_departed(service, launcher)? {
        let _ = kill(pid.into(), Signal::SIGKILL);
    }
    Ok(())
}

fn find_departed(service: &ServiceId, launcher: &mut Launcher) -> Result<Vec<ProcessId>> {
    // Only a sample searches for them.
    launcher.observer.sample()?;
    let mut pids = Vec::from_iter(launcher.observer.processes()?);
    let members = service.cgroups().processes()?;
    pids.retain(|pid| !members.contains(pid) && !is_engine_daemon(*pid) && has_address_space(*pid));
    Ok(pids)
}
