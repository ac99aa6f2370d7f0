//! Judges claims about the cluster. An unknown answer satisfies neither a claim nor its opposite.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};

use crate::cluster::{Check, Cluster, Evidence, Live, Node, Question, Role, Snapshot, View};
use crate::error::Usage;
use crate::scenario::file::{Claim, ClusterTest, Names};

/// Rejects claims that the nodes' checks can never answer.
pub(super) fn validate(test: &ClusterTest, cluster: &Cluster) -> Result<()> {
    cluster.require_members()?;
    let steady = test.steady.map(|_| (Claim::Quorum, Names::all()));
    for (claim, names) in test.claims.iter().chain(&steady) {
        if matches!(claim, Claim::Leader | Claim::NotLeader) {
            Role::require_support(cluster)?;
        }
        for name in subjects(*claim, names, cluster, |member| member.voter != Some(false)) {
            validate_claim(*claim, &name, test.from.is_some(), cluster).map_err(Usage)?;
        }
    }
    if let Some(from) = &test.from {
        cluster.target(from)?;
    }
    Ok(())
}

fn validate_claim(claim: Claim, name: &str, has_observer: bool, cluster: &Cluster) -> Result<(), String> {
    let can_lead = |node: &Node| {
        node.is_member() || node.client_port.is_some() || cluster.non_member_leaders().any(|other| other == node)
    };
    if matches!(claim, Claim::Leader | Claim::NotLeader) && cluster.node(name).is_ok_and(can_lead) {
        return Ok(());
    }
    let Some(node) = cluster.members().find(|member| member.name == name) else {
        return Err(format!("{name:?} is not a cluster member; members: {}", cluster.member_names().join(", ")));
    };
    let can_confirm = matches!(claim, Claim::Quorum | Claim::Live) && cluster.has_located_member();
    match claim {
        _ if node.location.is_none() && !has_observer && !can_confirm => {
            Err(format!("node {name} has only addresses; set from = \"NODE\" to check it from another node"))
        }
        Claim::Quorum | Claim::NoQuorum => node.require(Question::Quorum),
        Claim::Live | Claim::NotLive if node.client_port.is_none() => {
            Err(format!("cannot check `live`: node {name} has no client-port"))
        }
        Claim::Able | Claim::NotAble if has_observer => {
            Err("`able` is always checked from the member's own namespace; remove `from`".into())
        }
        Claim::Able | Claim::NotAble => match cluster.members().find(|member| member.peer_port.is_none()) {
            Some(member) => Err(format!("cannot check `able`: node {} has no peer-port", member.name)),
            None => Ok(()),
        },
        Claim::Live | Claim::NotLive | Claim::Leader | Claim::NotLeader => Ok(()),
    }
}

/// Only a quorum needs proof, and a leader is trusted only from a member with a quorum.
pub(in crate::scenario) fn needed_evidence(test: &ClusterTest) -> Evidence {
    let needs_quorum = |(claim, _): &(Claim, Names)| match claim {
        Claim::Quorum | Claim::NoQuorum | Claim::Leader | Claim::NotLeader => true,
        Claim::Able | Claim::NotAble | Claim::Live | Claim::NotLive => false,
    };
    if test.steady.is_some() || test.claims.iter().any(needs_quorum) { Evidence::Active } else { Evidence::Passive }
}

/// Rejects a cluster whose recovery can never be observed.
pub(super) fn validate_recovery(cluster: &Cluster) -> Result<()> {
    if let Some(member) = cluster.members().next().filter(|_| !cluster.has_located_member()) {
        bail!(Usage(format!("cannot check recovery: node {} has only addresses", member.name)));
    }
    Ok(())
}

/// The nodes that a claim is about. For claims about the quorum, `all` means the voters.
pub(super) fn subjects(
    claim: Claim,
    names: &Names,
    cluster: &Cluster,
    is_voter: impl Fn(&Node) -> bool,
) -> Vec<String> {
    if !names.is_all() {
        return cluster.expand_groups(&names.0);
    }
    cluster
        .members()
        .filter(|member| !claim.needs_vote() || is_voter(member))
        .map(|member| member.name.clone())
        .collect()
}

/// The members that must be up for the test to hold.
pub(in crate::scenario) fn required_members(test: &ClusterTest, cluster: &Cluster, snapshot: &Snapshot) -> Vec<String> {
    let steady = test.steady.map(|_| (Claim::Quorum, Names::all()));
    let mut members = Vec::new();
    for (claim, names) in test.claims.iter().chain(&steady) {
        if matches!(claim, Claim::Quorum | Claim::Live) {
            members.extend(subjects(*claim, names, cluster, |member| snapshot.is_voter(&member.name)));
        }
    }
    members
}

/// Describes each part of the test that is false or unknown.
pub(in crate::scenario) fn unmet(
    test: &ClusterTest,
    cluster: &Cluster,
    snapshot: &Snapshot,
    steady: &mut Steady,
) -> Vec<String> {
    let mut unmet = Vec::new();
    for (claim, names) in &test.claims {
        let names = subjects(*claim, names, cluster, |member| snapshot.is_voter(&member.name));
        match claim {
            _ if names.is_empty() => unmet.push("the cluster has no voting members".into()),
            Claim::Leader | Claim::NotLeader => {
                unmet.extend(judge_leader(*claim == Claim::Leader, &names, cluster, snapshot));
            }
            _ => unmet.extend(names.iter().filter_map(|name| match snapshot.view(name, test.from.as_deref()) {
                Some(view) => judge(*claim, view),
                None => Some(format!("no health check result for node {name}")),
            })),
        }
    }
    let cluster_problems = cluster_problems(test, cluster, snapshot);
    if let Some(duration) = test.steady {
        let voters = snapshot.views.iter().filter(|view| view.is_voter());
        let mut problems: Vec<_> = voters.filter_map(|view| judge(Claim::Quorum, view)).collect();
        if problems.is_empty() && !snapshot.is_healthy() {
            problems.push("the cluster has no voting members".into());
        }
        problems.extend(missing_leader(cluster, snapshot));
        problems.extend(cluster_problems);
        unmet.extend(steady.observe(snapshot, problems, duration));
    } else {
        unmet.extend(cluster_problems);
    }
    unmet
}

/// A quorum excludes alarms. A test of the whole cluster must also account for each removed member.
fn cluster_problems(test: &ClusterTest, cluster: &Cluster, snapshot: &Snapshot) -> Vec<String> {
    let needs_quorum = test.steady.is_some() || test.claims.iter().any(|(claim, _)| *claim == Claim::Quorum);
    if !needs_quorum {
        return Vec::new();
    }

    let mut problems = Vec::from_iter(snapshot.describe_alarms());
    if test.steady.is_none() && !test.claims.contains(&(Claim::Quorum, Names::all())) {
        return problems;
    }
    let mut removed = removed_voters(cluster, snapshot);
    for (_, names) in test.claims.iter().filter(|(claim, _)| claim.holds_when_down()) {
        let expected_down = cluster.expand_groups(&names.0);
        removed.retain(|name| !expected_down.contains(name));
    }
    for name in removed {
        problems.push(format!("{name} is not in the member list (if that is intended, add `no-quorum = \"{name}\"`)"));
    }
    problems
}

/// The nodes that the cluster does not list, except those with `voter = false`.
fn removed_voters(cluster: &Cluster, snapshot: &Snapshot) -> Vec<String> {
    let mut names = Vec::new();
    for member in cluster.members() {
        let is_removed = snapshot.views.iter().any(|view| view.node == member.name && view.answer.is_removed);
        if is_removed && member.voter != Some(false) {
            names.push(member.name.clone());
        }
    }
    names
}

/// A member has recovered if it has a quorum. If it has no vote or its check cannot tell, it must be live. It
/// must have no alarm. A voter must be in the member list.
pub(in crate::scenario) fn unrecovered(cluster: &Cluster, snapshot: &Snapshot) -> Vec<String> {
    let judge_member = |view: &View| {
        let node = cluster.node(&view.node).ok()?;
        let needs_quorum = node.can_answer(Question::Quorum) && (view.is_voter() || node.client_port.is_none());
        judge(if needs_quorum { Claim::Quorum } else { Claim::Live }, view).or_else(|| describe_alarms(view))
    };
    let views = snapshot.views.iter().filter(|view| !view.answer.is_removed);
    let mut problems: Vec<_> = views.filter_map(judge_member).chain(missing_leader(cluster, snapshot)).collect();
    for name in removed_voters(cluster, snapshot) {
        problems.push(format!("{name} is not in the member list (if that is intended, set `voter = false`)"));
    }
    if !problems.is_empty() && snapshot.describe_alarms().is_some() {
        problems.push("fix the alarm's cause, such as a small quota, and run `etcdctl alarm disarm`".into());
    }
    problems
}

fn describe_alarms(view: &View) -> Option<String> {
    let alarms = &view.answer.alarms;
    if alarms.is_empty() {
        return None;
    }
    Some(format!("{} rejects writes (alarm {})", view.node, alarms.join(", ")))
}

/// In etcd and ZooKeeper a quorum implies a single leader, even if it is none of the nodes. Other checks must name it.
fn missing_leader(cluster: &Cluster, snapshot: &Snapshot) -> Option<String> {
    let must_name = |member: &Node| {
        member.can_answer(Question::Leader) && !matches!(member.check, Some(Check::Etcd | Check::Zookeeper))
    };
    if snapshot.leader().is_some() || !cluster.members().any(must_name) {
        return None;
    }
    Some(snapshot.why_no_leader())
}

/// Returns why the claim does not hold for this member, if it does not.
fn judge(claim: Claim, view: &View) -> Option<String> {
    let (answer, yes, no) = match claim {
        Claim::Quorum | Claim::NoQuorum => (view.quorum(), "has a quorum", "has no quorum"),
        Claim::Live | Claim::NotLive => (view.live(), "is live", "is not live"),
        Claim::Able | Claim::NotAble => (view.able(), "reaches enough voters", "does not reach enough voters"),
        Claim::Leader | Claim::NotLeader => (None, "is the leader", "is not the leader"),
    };
    let reason = match (claim, &view.answer.live) {
        (Claim::Live | Claim::NotLive, Live::No(reason) | Live::Unknown(reason)) => Some(reason.as_str()),
        _ => view.reason(),
    };
    let name = &view.node;
    let reason = reason.map_or_default(|reason| format!(" ({reason})"));
    match answer {
        Some(answer) if answer == matches!(claim, Claim::Quorum | Claim::Live | Claim::Able) => None,
        Some(true) => Some(format!("{name} {yes}")),
        Some(false) => Some(format!("{name} {no}{reason}")),
        None => Some(format!("cannot tell whether {name} {yes}{reason}")),
    }
}

fn judge_leader(must_be_among: bool, names: &[String], cluster: &Cluster, snapshot: &Snapshot) -> Option<String> {
    let Some(leader) = snapshot.leader() else { return Some(snapshot.why_no_leader()) };
    // A leader that matches no node may be a member at another address, or one that could not report its id.
    let has_id = |name: &String| snapshot.views.iter().any(|view| view.node == *name && view.answer.id.is_some());
    let is_address = leader.parse::<SocketAddr>().is_ok();
    if cluster.node(leader).is_err() && (is_address || !names.iter().all(has_id)) {
        return Some(format!("leader {leader} is not a known node"));
    }
    let is_among = names.iter().any(|name| name == leader);
    if is_among == must_be_among { None } else { Some(format!("the leader is {leader}")) }
}

/// Tracks how long the cluster has been healthy with the same leader and term.
#[derive(Default)]
pub(in crate::scenario) struct Steady {
    first_check: Option<Instant>,
    since: Option<Instant>,
    leadership: (Option<String>, Option<u64>),
}

impl Steady {
    /// Returns `problems`, or a note that the state is not yet stable until `duration` has passed without any.
    pub(in crate::scenario) fn observe(
        &mut self,
        snapshot: &Snapshot,
        problems: Vec<String>,
        duration: Duration,
    ) -> Vec<String> {
        self.first_check.get_or_insert_with(Instant::now);
        let leadership = (snapshot.leader().map(str::to_owned), snapshot.term());
        if !problems.is_empty() {
            self.since = None;
            return problems;
        }
        match self.since.filter(|_| self.leadership == leadership).map(|since| since.elapsed()) {
            Some(lasted) if lasted >= duration => Vec::new(),
            Some(lasted) => vec![format!("steady for only {:.2} s", lasted.as_secs_f64())],
            None => {
                self.since = Some(Instant::now());
                self.leadership = leadership;
                vec!["not steady yet".into()]
            }
        }
    }

    /// Describes a snapshot that meets the test.
    pub(in crate::scenario) fn summary(&self, snapshot: &Snapshot) -> String {
        let settled = self.first_check.zip(self.since).map(|(first, since)| (since - first).as_secs_f64());
        snapshot.summary() + &settled.map_or_default(|seconds| format!(", steady {seconds:.2} s after this step began"))
    }
}
