//! Checks the health of a cluster repeatedly.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;

use super::request::{EtcdMembers, HealthRequest};
use super::sudo::{Call, Sudo};
use super::targets::Targets;
use crate::cluster::{
    Cluster, EtcdCluster, EtcdRoutes, Evidence, Observer, OtherNames, Snapshot, check_health, poll_health,
    validate_members,
};
use crate::fault::Members;
use crate::inject::NetnsTarget;

pub(crate) struct HealthWatch(Checker);

enum Checker {
    Direct { cluster: Arc<Cluster>, observers: Vec<Observer>, timeout: Duration },
    Etcd(Box<EtcdWatch>),
    Sudo(Sudo),
}

/// Reads the member list for every check, because members may start, join or leave in between.
struct EtcdWatch {
    etcd: EtcdCluster,
    routes: EtcdRoutes,
    which: Members,
    selected: Vec<String>,
    target: NetnsTarget,
    timeout: Duration,
    is_first_check: bool,
}

impl EtcdWatch {
    fn new(target: NetnsTarget, members: &EtcdMembers, timeout: Duration) -> Result<Self> {
        let contacts: Vec<_> = members.contacts.iter().map(String::as_str).collect();
        let etcd = EtcdCluster::discover_any(&target.ns, &contacts)?;
        let which = members.which;
        let routes = EtcdRoutes::new(&contacts);
        Ok(Self { selected: etcd.select(which)?, etcd, routes, which, target, timeout, is_first_check: true })
    }

    fn check(&mut self) -> Result<Snapshot> {
        if !std::mem::take(&mut self.is_first_check) {
            self.etcd.refresh(self.timeout);
        }
        // Roles are selected only once, because there is no leader during an election.
        if matches!(self.which, Members::All | Members::Others) {
            self.selected = self.etcd.select(self.which)?;
        }
        let cluster = Cluster::new(self.routes.nodes(&self.etcd, &self.selected), OtherNames::Rejected);
        check_health(Evidence::Active, &cluster, &[Observer::Namespace(self.target.try_clone()?)], self.timeout)
    }
}

impl HealthWatch {
    pub(super) fn direct(cluster: Arc<Cluster>, request: &HealthRequest) -> Result<(Self, Vec<String>)> {
        if let Some(members) = &request.etcd {
            let target = Targets::open(&cluster, &request.selectors)?.into_single("quorum etcd://")?;
            return Ok((Self(Checker::Etcd(Box::new(EtcdWatch::new(target, members, request.timeout)?))), Vec::new()));
        }
        let mut observers: Vec<_> = request.from.iter().cloned().map(Observer::Node).collect();
        if !request.selectors.is_empty() {
            let targets = Targets::open(&cluster, &request.selectors)?.into_local("quorum --node")?;
            observers.extend(targets.into_iter().map(Observer::Namespace));
        }
        let mut labels = HashSet::new();
        observers.retain(|observer| labels.insert(observer.label().to_owned()));
        let notes = validate_members(&cluster, request.needs_quorum)?;
        for name in &request.from {
            cluster.target(name)?;
        }
        Ok((Self(Checker::Direct { cluster, observers, timeout: request.timeout }), notes))
    }

    pub(super) fn through(sudo: Sudo) -> Self {
        Self(Checker::Sudo(sudo))
    }

    pub(crate) fn check(&mut self) -> Result<Snapshot> {
        match &mut self.0 {
            Checker::Direct { cluster, observers, timeout } => {
                check_health(Evidence::Active, cluster, observers, *timeout)
            }
            Checker::Etcd(watch) => watch.check(),
            Checker::Sudo(sudo) => sudo.call(&Call::CheckHealth),
        }
    }
}

pub(crate) struct QuorumReport {
    pub(crate) snapshot: Snapshot,
    /// Describes the deadlock of a StatefulSet, if that is why there is no quorum.
    pub(crate) deadlock: Option<String>,
    pub(crate) has_timed_out: bool,
    /// Why a strict check fails, or a wait although every voter has a quorum.
    pub(crate) problems: Vec<String>,
}

impl QuorumReport {
    /// Checks once, or for up to `wait` until the cluster [passes](Snapshot::passes).
    pub(crate) fn poll(
        wait: Option<Duration>,
        is_strict: bool,
        check: impl FnMut() -> Result<Snapshot>,
        find_deadlock: impl Fn(&Snapshot) -> Option<String>,
    ) -> Result<Self> {
        let is_done = |snapshot: &Snapshot| wait.is_none() || snapshot.passes(is_strict);
        let snapshot = poll_health(wait.unwrap_or_default(), check, is_done)?;
        let has_timed_out = !is_done(&snapshot);
        let problems = if is_strict {
            snapshot.strict_problems()
        } else if has_timed_out && snapshot.is_healthy() {
            Vec::from_iter(snapshot.describe_alarms())
        } else {
            Vec::new()
        };
        Ok(Self { problems, deadlock: find_deadlock(&snapshot), has_timed_out, snapshot })
    }
}
