//! The health of a lab, as its agent sees it.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};

use super::check::{Access, Evidence};
use super::health::{Observer, Snapshot, check_health, poll_health};
use super::node::Node;
use super::resolve::{Cluster, OtherNames};
use super::source::lab_nodes;
use crate::fault::joined;
use crate::lab::{self, Made};
use crate::linux::remedy;

const START_TIMEOUT: Duration = Duration::from_secs(30);

/// Checks all members of a lab from its agent only.
pub(crate) fn check_from_agent(lab: &str, timeout: Duration) -> Result<Snapshot> {
    check_with(lab, &Access::default(), timeout)
}

fn check_with(lab: &str, access: &Access, timeout: Duration) -> Result<Snapshot> {
    let members = lab_nodes(Some(lab))?.into_iter().filter(Node::is_member);
    let members = members.map(|node| Node { location: None, access: access.clone(), ..node });
    let cluster = Cluster::new(members.collect(), OtherNames::InLab(Some(lab.to_owned())));
    cluster.target("agent")?;
    check_health(Evidence::Active, &cluster, &[Observer::Node("agent".into())], timeout)
}

/// Waits until a new lab is healthy or `cancelled` is set, and returns the time since its start. After an error the lab
/// stays, so that its logs can be read.
pub(crate) fn wait_for_lab(lab: &str, made: &Made, cancelled: &AtomicBool) -> Result<Duration> {
    let healthy = wait_for_members(lab, &Access::default(), made, || cancelled.load(Ordering::Relaxed));
    healthy.with_context(|| {
        let logs = lab::log_directory(lab);
        let down = format!("{} lab down --lab {lab}", remedy::playdead_command());
        format!("lab {lab:?} was created but is not healthy (see the logs in {}, and run `{down}`)", logs.display())
    })?;
    Ok(made.start.elapsed())
}

/// Waits until the members of a new lab are healthy, or the wait is cancelled.
pub(crate) fn wait_for_members(lab: &str, access: &Access, made: &Made, is_cancelled: impl Fn() -> bool) -> Result<()> {
    // etcd never answers a request that arrives before it is ready. So the first timeouts are short.
    let start = Instant::now();
    let check =
        || check_with(lab, access, (start.elapsed() / 4).clamp(Duration::from_millis(200), Duration::from_secs(2)));
    let is_done = |snapshot: &Snapshot| snapshot.is_healthy() || is_cancelled();
    let snapshot = poll_health(START_TIMEOUT, check, |snapshot| is_done(snapshot) || made.check_members().is_err())?;
    made.check_members()?;
    if is_done(&snapshot) {
        return Ok(());
    }
    let unhealthy = snapshot.views.iter().filter_map(|view| Some(format!("{}: {}", view.node, view.reason()?)));
    bail!("timed out after {} s: {}", START_TIMEOUT.as_secs(), joined(unhealthy, ", "))
}
