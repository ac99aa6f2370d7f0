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
use crate::drill::judge::pair::{IsolatedMember, other};
use crate::fault::PartitionRequest;
use crate::ops::{Injection, Subject};
use crate::record::{RoundReport, RoundResult};

/// The partition outlasts a steady takeover by this time. A leader that has stepped down may pause or restart, and then
/// read its own name from the member.
const WATCH_AFTER_TAKEOVER: Duration = Duration::from_secs(11);

/// The members that the earlier turns of a round have cut off.
#[derive(Default)]
pub(in crate::drill) struct TestedMembers {
    names: Vec<String>,
    /// Whether the last turn has passed, and its leader used a member that no turn has cut off.
    has_pending_turn: bool,
}

impl TestedMembers {
    /// Only `leader-no-quorum` reports members, so the other rounds have one turn.
    pub(in crate::drill) fn add_turn(&mut self, report: &RoundReport) {
        let roles = report.etcd.as_ref().map(|etcd| etcd.roles.clone()).unwrap_or_default();
        self.names.extend(roles.members);
        let has_untested = roles.members_in_use.iter().any(|member| !self.names.contains(member));
        self.has_pending_turn = has_untested && report.result == RoundResult::Passed;
    }

    pub(in crate::drill) fn has_pending_turn(&self) -> bool {
        self.has_pending_turn
    }
}

impl PairRound<'_> {
    pub(super) fn cut_off_with_member(&mut self, leader: usize, ttl: Duration) -> Result<()> {
        let isolated = self.choose_member(leader, ttl)?;
        let member = isolated.name.clone();
        self.journal.lock().isolated = Some(isolated);
        self.isolate(leader, &member)?;

        self.copies[leader].start_counting_answers()?;
        self.hold_until_takeover()?;
        self.watch_for(WATCH_AFTER_TAKEOVER)?;
        let has_answered = self.answers_by_member(leader)?.contains_key(&member);
        self.journal.lock().has_missed = !has_answered;
        self.heal()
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
        let of_standby = self.answers_by_member(other(leader))?;

        let is_untested = |member: &String| of_leader.contains_key(member) && !self.tested.names.contains(member);
        let best = self.etcd.names().into_iter().max_by_key(|member| (is_untested(member), of_leader.get(member)));
        let name = best.context("internal error: the cluster has no member")?;
        Ok(IsolatedMember {
            is_used_by_standby: of_standby.contains_key(&name),
            name,
            candidates: of_leader.into_keys().collect(),
        })
    }

    fn answers_by_member(&mut self, copy: usize) -> Result<BTreeMap<String, usize>> {
        let mut answers = BTreeMap::new();
        for (endpoint, count) in self.copies[copy].finish_counting_answers()? {
            if let Some(member) = self.etcd.name_at(endpoint) {
                *answers.entry(member.to_owned()).or_default() += count;
            }
        }
        Ok(answers)
    }

    fn isolate(&mut self, leader: usize, member: &str) -> Result<()> {
        let mut majority = self.etcd.names();
        majority.retain(|name| name != member);
        majority.push(self.name(other(leader)));
        let groups = PartitionRequest::of_groups(vec![vec![self.name(leader), member.to_owned()], majority]);

        let usual = &self.context.setup.drill.request;
        let partition = PartitionRequest { name: usual.name.clone(), overrides: usual.overrides(), ..groups };
        self.commit(&Injection { subject: Subject::Partition(partition), flap: None })?;
        self.phase(&format!("{} and {member} are cut off", self.name(leader)));
        Ok(())
    }
}
