//! Removes the containers, helper images and cgroups of drills that were killed together with their guards.
//!
//! No error here ends the present drill, and it waits only briefly for an engine, which it may not need itself.

use std::collections::BTreeSet;
use std::sync::mpsc::channel;
use std::time::Duration;

use anyhow::{Result, bail};
use nix::unistd::User;

use super::service::ServiceId;
use crate::linux::container::launch::{AbandonedParent, ContainerGroup, LaunchEngine};
use crate::linux::thread::start;

const ENGINE_TIMEOUT: Duration = Duration::from_secs(15);

/// Returns notes on what it has removed, and on what it could not. `engines` are the programs that the present drill
/// calls anyway, as `user`.
pub(crate) fn remove_containers(mut engines: BTreeSet<&'static str>, user: Option<&User>) -> Vec<String> {
    let parents = AbandonedParent::find_all(user);
    if !parents.is_empty() {
        // Only Docker has helper images.
        engines.insert("docker");
    }

    let mut notes = Vec::new();
    for parent in &parents {
        let name = parent.name();
        // This also thaws the cgroups, in which an engine could not remove a container.
        let service = ServiceId { cgroup: parent.scope.clone(), containers: None };
        notes.push(match service.kill_processes().and_then(|()| parent.remove()) {
            Ok(()) => format!("removed the cgroup {name}, which a killed drill had left behind"),
            Err(error) => format!("a killed drill has left the cgroup {name} behind: {error:#}"),
        });
    }
    for program in engines {
        match remove_with_timeout(program, user.cloned()) {
            Ok(names) => {
                for name in names {
                    notes.push(format!("removed {name} from {program}, where a killed drill had left it behind"));
                }
            }
            Err(error) => notes.push(format!("containers and images of a killed drill may remain: {error:#}")),
        }
    }
    notes
}

/// After the timeout, the removal continues beside the drill.
fn remove_with_timeout(program: &'static str, user: Option<User>) -> Result<BTreeSet<String>> {
    let (send, done) = channel();
    start(move || send.send(remove_from(program, user.as_ref())))?;
    let Ok(removed) = done.recv_timeout(ENGINE_TIMEOUT) else {
        bail!("{program} did not finish within {} s", ENGINE_TIMEOUT.as_secs());
    };
    removed
}

fn remove_from(program: &str, user: Option<&User>) -> Result<BTreeSet<String>> {
    match LaunchEngine::detect(vec![program.into()], user) {
        Ok(engine) => ContainerGroup::remove_abandoned(&engine),
        Err(error) => {
            // The killed drill may have used another engine. If the present one needs this engine, it reports the error.
            log::debug!("cannot search {program} for the containers of killed drills: {error:#}");
            Ok(BTreeSet::new())
        }
    }
}
