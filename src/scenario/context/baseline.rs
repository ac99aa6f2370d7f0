//! The members that have been down, or without a quorum, since before the run.
//!
//! Such a member satisfies `no-quorum`, `not-live` and `not-able` whatever a fault does. From the first fault on, these
//! claims therefore need another member as evidence, unless the scenario shows that it expects the member to be down.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::Result;

use super::ScenarioContext;
use super::claims::subjects;
use crate::cleanup::cancel::CancelToken;
use crate::cleanup::verb::Verb;
use crate::cluster::{Cluster, Evidence, Snapshot, Vitals, poll_health};
use crate::linux::thread::lock;
use crate::scenario::file::{Action, Claim, ClusterTest, Test};

/// The run may begin during an election.
const ELECTION_TIME: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(in crate::scenario) struct Baseline {
    /// The members that no check has found alive, with their first state.
    down: BTreeMap<String, Vitals>,
    /// The members that were live at first, but that no check has found with a quorum.
    isolated: BTreeSet<String>,
    /// The members that the scenario expects to be down, until it starts them.
    intended: BTreeSet<String>,
    is_disrupted: bool,
}

impl Baseline {
    pub(super) fn observe(&mut self, snapshot: &Snapshot) {
        for view in &snapshot.views {
            if view.quorum() == Some(true) {
                self.isolated.remove(&view.node);
            }
            let Some(first) = self.down.get(&view.node) else { continue };
            let now = Vitals::of(&view.answer);
            if now.responds == Some(true) || now.has_new_listener(first) {
                self.down.remove(&view.node);
            }
        }
    }

    pub(in crate::scenario) fn mark_started(&mut self, nodes: &[String], cluster: &Cluster) {
        for name in nodes {
            let was_intended = self.intended.remove(name);
            // Its absence may be why the others have had no quorum.
            if was_intended || self.down.contains_key(name) {
                self.isolated.clear();
            }
            // A check command cannot show that a member runs without a quorum.
            if cluster.node(name).is_ok_and(|node| node.client_port.is_none()) {
                self.down.remove(name);
            }
        }
    }

    /// Takes a test that `snapshot` meets, and fails if it would have been met without any fault.
    pub(in crate::scenario) fn accept(
        &mut self,
        test: &ClusterTest,
        cluster: &Cluster,
        snapshot: &Snapshot,
    ) -> Result<(), String> {
        let mut voters = cluster.member_names();
        voters.retain(|name| snapshot.is_voter(name));

        for (claim, names) in test.claims.iter().filter(|(claim, _)| claim.holds_when_down()) {
            let names = subjects(*claim, names, cluster, |member| voters.contains(&member.name));
            if !self.is_disrupted {
                self.intended.extend(names);
                continue;
            }

            let down = self.unexpectedly_down(&names);
            if down.len() == names.len() {
                return Err(proves_nothing(&down, "down"));
            }
            let down = self.unexpectedly_down(&voters);
            if *claim != Claim::NotLive && 2 * down.len() >= voters.len() && !down.is_empty() {
                return Err(proves_nothing(&down, "down"));
            }
            if *claim == Claim::NoQuorum && names.iter().all(|name| self.unexpectedly_lacks_quorum(name)) {
                return Err(proves_nothing(&names, "without a quorum"));
            }
        }
        Ok(())
    }

    /// A member that is meant to be down may be why the others have no quorum.
    fn unexpectedly_lacks_quorum(&self, name: &str) -> bool {
        self.intended.is_empty() && (self.isolated.contains(name) || self.down.contains_key(name))
    }

    fn unexpectedly_down(&self, names: &[String]) -> Vec<String> {
        names.iter().filter(|name| self.down.contains_key(*name) && !self.intended.contains(*name)).cloned().collect()
    }
}

fn negative_test(action: &Action) -> Option<&ClusterTest> {
    let (Action::Wait(condition) | Action::Expect(condition)) = action else { return None };
    let Test::Cluster(test) = &condition.test else { return None };
    let is_negative = test.claims.iter().any(|(claim, _)| claim.holds_when_down());
    is_negative.then_some(test)
}

fn isolated_members(snapshot: &Snapshot) -> BTreeSet<String> {
    let isolated = snapshot.views.iter().filter(|view| view.is_live_without_quorum());
    isolated.map(|view| view.node.clone()).collect()
}

fn proves_nothing(members: &[String], state: &str) -> String {
    format!(
        "{} {} been {state} since before the run, so the condition holds without any fault; if that is intended, \
         expect `not-live` or `no-quorum` before the first fault",
        members.join(", "),
        if members.len() == 1 { "has" } else { "have" }
    )
}

impl ScenarioContext {
    /// Finds the members that are down before the first step, if a condition depends on that.
    pub(in crate::scenario) fn take_baseline(&self, cancel: &CancelToken) -> Result<()> {
        if self.negative_tests().is_empty() || !self.plan.steps.iter().any(|planned| planned.step.action.disrupts()) {
            return Ok(());
        }
        let is_settled = |snapshot: &Snapshot| cancel.is_cancelled() || isolated_members(snapshot).is_empty();
        let snapshot = match poll_health(ELECTION_TIME, || self.check_for_life(cancel), is_settled) {
            Err(_) if cancel.is_cancelled() => return Ok(()),
            snapshot => snapshot?,
        };

        let mut baseline = lock(&self.baseline);
        for view in &snapshot.views {
            let vitals = Vitals::of(&view.answer);
            if vitals.responds == Some(false) {
                baseline.down.entry(view.node.clone()).or_insert(vitals);
            }
        }
        baseline.isolated = isolated_members(&snapshot);
        baseline.observe(&snapshot);
        baseline.intended = self.meant_to_be_down(baseline.down.len() == self.cluster.members().count())?;
        Ok(())
    }

    /// Call this before each fault, which may hide a member that has come up since the last check.
    pub(in crate::scenario) fn update_baseline(&self, cancel: &CancelToken) -> Result<()> {
        lock(&self.baseline).is_disrupted = true;
        let down = lock(&self.baseline).unexpectedly_down(&self.cluster.member_names());
        if !down.is_empty() || !lock(&self.baseline).isolated.is_empty() {
            self.check_for_life(cancel)?;
        }
        Ok(())
    }

    fn negative_tests(&self) -> Vec<&ClusterTest> {
        let mut tests = Vec::new();
        for planned in &self.plan.steps {
            tests.extend(negative_test(&planned.step.action));
        }
        tests
    }

    fn check_for_life(&self, cancel: &CancelToken) -> Result<Snapshot> {
        // Only an observer can find a member down that has only addresses.
        let mut observers = BTreeSet::new();
        if self.cluster.members().any(|member| member.location.is_none()) {
            observers.extend(self.negative_tests().iter().filter_map(|test| test.from.clone()));
        }
        let needs_command = self.cluster.members().any(|member| member.client_port.is_none());
        let evidence = if needs_command { Evidence::Active } else { Evidence::Passive };
        self.check_health(evidence, &Vec::from_iter(observers), self.verdict_timeout(), cancel)
    }

    /// A scenario that starts nodes before it has stopped any expects them to be down. If it brings up a cluster that is
    /// entirely down, it also means to leave out the members that it does not start.
    fn meant_to_be_down(&self, is_cluster_down: bool) -> Result<BTreeSet<String>> {
        let mut nodes = BTreeSet::new();
        for planned in &self.plan.steps {
            match &planned.step.action {
                Action::Do(Verb::Start, _) | Action::Restart(_) if is_cluster_down => {
                    return Ok(BTreeSet::from_iter(self.cluster.member_names()));
                }
                Action::Do(Verb::Start, names) if !names.is_all() => nodes.extend(self.expand_all(names)?),
                Action::Do(Verb::Kill | Verb::Stop, _) => break,
                action if is_cluster_down && negative_test(action).is_some() => break,
                _ => {}
            }
        }
        Ok(nodes)
    }
}
