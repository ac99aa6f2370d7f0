//! Checks the health of a cluster repeatedly.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;

use super::request::HealthRequest;
use super::sudo::{Call, Sudo};
use super::targets::Targets;
use crate::cluster::{Cluster, Observer, Snapshot, check_health, poll_health, validate_members};

pub(crate) struct HealthWatch(Checker);

enum Checker {
    Direct { cluster: Arc<Cluster>, observers: Vec<Observer>, timeout: Duration },
    Sudo(Sudo),
}

impl HealthWatch {
    pub(super) fn direct(cluster: Arc<Cluster>, request: &HealthRequest) -> Result<(Self, Vec<String>)> {
        let mut observers: Vec<_> = request.from.iter().cloned().map(Observer::Node).collect();
        if !request.places.is_empty() {
            let targets = Targets::open(&cluster, &request.places)?.into_local("quorum --node")?;
            observers.extend(targets.into_iter().map(Observer::Namespace));
        }
        let mut labels = HashSet::new();
        observers.retain(|observer| labels.insert(observer.label().to_owned()));
        let notes = validate_members(&cluster, request.needs_quorum)?;
        request.from.iter().try_for_each(|name| cluster.target(name).map(drop))?;
        Ok((Self(Checker::Direct { cluster, observers, timeout: request.timeout }), notes))
    }

    pub(super) fn through(sudo: Sudo) -> Self {
        Self(Checker::Sudo(sudo))
    }

    pub(crate) fn check(&self) -> Result<Snapshot> {
        match &self.0 {
            Checker::Direct { cluster, observers, timeout } => check_health(cluster, observers, *timeout),
            Checker::Sudo(sudo) => sudo.call(&Call::CheckHealth),
        }
    }
}

pub(crate) struct QuorumReport {
    pub(crate) snapshot: Snapshot,
    /// Describes the deadlock of a StatefulSet, if that is why there is no quorum.
    pub(crate) deadlock: Option<String>,
    pub(crate) has_timed_out: bool,
}

impl QuorumReport {
    /// Checks once, or for up to `wait` until every voter has a quorum.
    pub(crate) fn poll(
        wait: Option<Duration>,
        check: impl FnMut() -> Result<Snapshot>,
        find_deadlock: impl Fn(&Snapshot) -> Option<String>,
    ) -> Result<Self> {
        let is_done = |snapshot: &Snapshot| wait.is_none() || snapshot.is_healthy();
        let snapshot = poll_health(wait.unwrap_or_default(), check, is_done)?;
        Ok(Self { deadlock: find_deadlock(&snapshot), has_timed_out: !is_done(&snapshot), snapshot })
    }
}
