//! `leader-no-quorum`: the leader keeps one member, which has no quorum. That member still answers pings and
//! serializable reads, and keeps its watches open.
//!
//! With a member that the leader does not use, this round would only repeat `leader-cut-off`. Many clients contact all
//! members when they start, so the choice ignores that time, and the leader must use the member under the fault too.
//!
//! A leader may renew its lease on one member and read from another, so the round has a turn for each member in use.
//! Each turn needs a new lab, because only a member that was cut off before the takeover still names the old leader.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result};

use super::PairRound;
use crate::drill::leaders::judge::IsolatedMember;
use crate::record::{RoundReport, RoundResult};

/// The partition outlasts a steady takeover by this time. A leader that has stepped down may pause or restart, and then
/// read its own name from the member.
const WATCH_AFTER_TAKEOVER: Duration = Duration::from_secs(11);

/// The members that the earlier turns of a round have cut off.
#[derive(Default)]
pub(crate) struct TestedMembers(Vec<String>);

impl TestedMembers {
    /// A turn that has passed needs another if its leader used a member that no turn has cut off. Only
    /// `leader-no-quorum` reports members, so the other rounds have one turn.
    pub(crate) fn add_turn(&mut self, report: RoundReport) -> RoundReport {
        let roles = report.etcd.as_ref().map_or_default(|etcd| etcd.roles.clone());
        self.0.extend(roles.members);
        let has_untested = roles.members_in_use.iter().any(|member| !self.0.contains(member));
        RoundReport { has_pending_turn: has_untested && report.result == RoundResult::Passed, ..report }
    }
}

impl PairRound<'_> {
    pub(super) fn cut_off_with_member(&mut self, leader: usize, ttl: Duration) -> Result<()> {
        let isolated = self.choose_member(leader, ttl)?;
        let member = isolated.name.clone();
        self.journal.lock().isolated = Some(isolated);

        let mut majority = self.coordinator.etcd()?.names();
        majority.retain(|name| *name != member);
        majority.push(self.name(self.standby()));
        self.commit(self.context.setup.options.partition([vec![self.name(leader), member.clone()], majority]), None)?;
        self.phase(&format!("{} and {member} are cut off", self.name(leader)));
        self.copies[leader].start_counting_answers()
    }

    pub(super) fn require_member_use(&mut self, leader: usize) -> Result<()> {
        self.watch_for(WATCH_AFTER_TAKEOVER)?;
        let answers = self.answers_by_member(leader)?;
        let mut recording = self.journal.lock();
        recording.has_missed = !recording.isolated.as_ref().is_some_and(|member| answers.contains_key(&member.name));
        Ok(())
    }

    /// Watches for one TTL, which includes a renewal of the lease. Prefers a member that the leader uses and no earlier
    /// turn has tested, and then the one that answers the leader most often.
    fn choose_member(&mut self, leader: usize, ttl: Duration) -> Result<IsolatedMember> {
        self.phase(&format!("finding the members that {} uses", self.name(leader)));
        for copy in self.copies.iter_mut() {
            copy.start_counting_answers()?;
        }
        self.watch_for(ttl)?;
        let of_leader = self.answers_by_member(leader)?;
        let of_standby = self.answers_by_member(self.standby())?;

        let is_untested = |member: &String| of_leader.contains_key(member) && !self.tested.0.contains(member);
        let best = self
            .coordinator
            .etcd()?
            .names()
            .into_iter()
            .max_by_key(|member| (is_untested(member), of_leader.get(member)));
        let name = best.context("the cluster has no members")?;
        Ok(IsolatedMember {
            is_used_by_standby: of_standby.contains_key(&name),
            name,
            candidates: of_leader.into_keys().collect(),
        })
    }

    fn answers_by_member(&mut self, copy: usize) -> Result<BTreeMap<String, usize>> {
        let mut answers = BTreeMap::new();
        for (endpoint, count) in self.copies[copy].finish_counting_answers()? {
            if let Some(member) = self.coordinator.etcd()?.name_at(endpoint) {
                *answers.entry(member.to_owned()).or_default() += count;
            }
        }
        Ok(answers)
    }
}
