//! Selects nodes by their current role: `leader`, `a-follower` or `followers`.

use std::time::Duration;

use anyhow::{Result, bail, ensure};

use super::monitor::poll_health;
use super::snapshot::Snapshot;
use crate::cluster::alias::Aliases;
use crate::cluster::check::Question;
use crate::cluster::resolve::Cluster;
use crate::error::Usage;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Role {
    Leader,
    /// A voter with a quorum, other than the leader.
    Follower,
    /// `a-follower` in an assertion: one of [`Followers`](Self::Followers). The same seed gives the node that was the
    /// [`Follower`](Self::Follower) of the healthy cluster, so a healthy node cannot answer for one that has failed.
    AssertedFollower,
    /// All voters other than the leader, whatever their health. Otherwise `quorum = "followers"` could never fail.
    Followers,
}

impl Cluster {
    /// The role that a peer or target stands for. Without members, or if a node or service has that name, it is no role.
    pub(crate) fn role(&self, name: &str) -> Option<Role> {
        Role::parse(name).filter(|_| self.members().next().is_some() && !self.has_name(name))
    }

    /// Whether a member votes, by its definition or the last health check that could tell.
    pub(crate) fn last_known_vote(&self, name: &str) -> Option<bool> {
        if self.with_membership(name, |membership| membership.is_removed).ok()? {
            return Some(false);
        }
        self.node(name).ok()?.voter.or_else(|| self.remember_voter(name, None))
    }
}

impl Role {
    /// How long to wait for a running election.
    pub(crate) const ELECTION_TIMEOUT: Duration = Duration::from_secs(10);

    pub(crate) fn parse(name: &str) -> Option<Self> {
        [Self::Leader, Self::Follower, Self::Followers].into_iter().find(|role| role.name() == name)
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Leader => "leader",
            Self::Follower | Self::AssertedFollower => "a-follower",
            Self::Followers => "followers",
        }
    }

    /// Rejects a cluster whose checks can never name a leader.
    pub(crate) fn require_support(cluster: &Cluster) -> Result<()> {
        cluster.require_members()?;
        let any = cluster.members().map(|member| member.require(Question::Leader)).reduce(|first, next| next.or(first));
        Ok(any.unwrap_or(Ok(())).map_err(Usage)?)
    }

    /// Finds the nodes of all roles in one snapshot, so that they agree on the leader. `seed` chooses `a-follower`. The
    /// inner error says why a role still has no node after `limit`.
    pub(crate) fn resolve(
        roles: &[Self],
        cluster: &Cluster,
        seed: u64,
        limit: Duration,
        check: impl Fn() -> Result<Snapshot>,
    ) -> Result<Result<Aliases>> {
        if roles.is_empty() {
            return Ok(Ok(Aliases::default()));
        }
        Self::require_support(cluster)?;
        let resolve = |snapshot: &Snapshot| -> Result<Aliases> {
            roles.iter().map(|role| Ok((role.name(), role.nodes(cluster, snapshot, seed)?))).collect()
        };
        Ok(resolve(&poll_health(limit, check, |snapshot| resolve(snapshot).is_ok())?))
    }

    /// Never empty.
    fn nodes(self, cluster: &Cluster, snapshot: &Snapshot, seed: u64) -> Result<Vec<String>> {
        let Some(leader) = snapshot.leader() else { bail!("{}; see `playdead quorum`", snapshot.why_no_leader()) };
        ensure!(
            cluster.node(leader).is_ok(),
            "leader {leader} is not a known node; nodes: {}",
            cluster.names().join(", ")
        );
        let mut nodes = match self {
            Self::Leader => return Ok(vec![leader.to_owned()]),
            Self::Follower => snapshot.with_quorum().into_iter().map(str::to_owned).collect(),
            Self::AssertedFollower | Self::Followers => cluster.member_names(),
        };
        nodes.retain(|name| name != leader && snapshot.is_voter(name));
        ensure!(!nodes.is_empty(), "leader {leader} has no followers; see `playdead quorum`");
        if self != Self::Followers {
            nodes = Vec::from_iter(fastrand::Rng::with_seed(seed).choice(nodes));
        }
        Ok(nodes)
    }
}
