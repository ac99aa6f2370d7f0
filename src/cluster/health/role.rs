//! Selects a node by its current role: `leader` or `a-follower`.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};

use super::monitor::poll_health;
use super::snapshot::Snapshot;
use crate::cluster::check::Question;
use crate::cluster::resolve::Cluster;
use crate::error::Usage;

const ELECTION_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    Leader,
    /// A voter with a quorum, other than the leader.
    Follower,
}

impl Cluster {
    /// The role that a peer or target stands for. Without members, or if a service has that name, it is no role.
    pub(crate) fn role(&self, name: &str) -> Option<Role> {
        Role::parse(name).filter(|_| self.members().next().is_some() && self.replicas(name).next().is_none())
    }
}

impl Role {
    pub(crate) fn parse(name: &str) -> Option<Self> {
        match name {
            "leader" => Some(Self::Leader),
            "a-follower" => Some(Self::Follower),
            _ => None,
        }
    }

    /// Rejects a cluster whose checks can never name a leader.
    pub(crate) fn require_support(cluster: &Cluster) -> Result<()> {
        cluster.require_members()?;
        let any = cluster.members().map(|member| member.require(Question::Leader)).reduce(|first, next| next.or(first));
        Ok(any.unwrap_or(Ok(())).map_err(Usage)?)
    }

    /// Chooses one of the nodes that have the role, by `seed`. Waits for a running election.
    pub(crate) fn choose(self, cluster: &Cluster, seed: u64, check: impl Fn() -> Result<Snapshot>) -> Result<String> {
        Self::require_support(cluster)?;
        let snapshot = poll_health(ELECTION_TIMEOUT, check, |snapshot| self.holders(cluster, snapshot).is_ok())?;
        fastrand::Rng::with_seed(seed).choice(self.holders(cluster, &snapshot)?).context("no node has that role")
    }

    fn holders(self, cluster: &Cluster, snapshot: &Snapshot) -> Result<Vec<String>> {
        let Some(leader) = snapshot.leader() else { bail!("{}; see `playdead quorum`", snapshot.why_no_leader()) };
        ensure!(
            cluster.node(leader).is_ok(),
            "leader {leader} is not a known node; nodes: {}",
            cluster.names().join(", ")
        );
        if self == Self::Leader {
            return Ok(vec![leader.to_owned()]);
        }
        let followers = snapshot.with_quorum().into_iter().filter(|name| *name != leader && snapshot.is_voter(name));
        let followers: Vec<_> = followers.map(str::to_owned).collect();
        ensure!(!followers.is_empty(), "leader {leader} has no followers; see `playdead quorum`");
        Ok(followers)
    }
}
