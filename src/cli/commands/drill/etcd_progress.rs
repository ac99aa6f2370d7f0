//! Counts the rounds of `drill --etcd` that have started, and estimates the time left.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::drill::{Drill, PairPlan, Plan};
use crate::record::RoundReport;

/// The duration of a round with two copies and a TTL of 10 s.
const USUAL_PAIR_SECONDS: usize = 75;

pub(super) struct EtcdProgress {
    plans: Vec<&'static Plan>,
    /// The number of rounds with two copies. Their duration depends on a TTL that drill learns only in each round.
    pairs: usize,
    pub(super) jobs: usize,
    /// The number of turns that each round has begun.
    begun: BTreeMap<&'static str, usize>,
    /// The usual duration of a turn: its warm-up, its failure and its recovery.
    turn: Duration,
    /// For how long drill watches the service after the last round.
    final_watch: Duration,
    members_in_use: usize,
}

impl EtcdProgress {
    pub(super) fn new(drill: &Drill) -> Option<Self> {
        let pairs = if let Drill::Leaders(drill) = drill { drill.pair.plans.len() } else { 0 };
        let drill = drill.etcd()?;
        let options = &drill.options;
        Some(Self {
            plans: drill.etcd.plans.clone(),
            pairs,
            jobs: 1,
            begun: BTreeMap::new(),
            turn: options.down + options.settle * 4,
            final_watch: options.limits.for_gaps(),
            members_in_use: 1,
        })
    }

    pub(super) fn add(&mut self, round: &RoundReport) {
        self.members_in_use = round.etcd.as_ref().map_or(0, |etcd| etcd.roles.members_in_use.len());
    }

    /// Returns the title of a step that starts now.
    pub(super) fn begin(&mut self, name: &str) -> String {
        if let Some(plan) = PairPlan::named(name) {
            self.begun.insert(plan.name, 1);
            return format!("[{}] {name}", self.count());
        }
        let Some(plan) = self.plans.iter().find(|plan| plan.name == name) else { return name.to_owned() };
        *self.begun.entry(plan.name).or_default() += 1;

        // One job has all outages.
        let outages = self.plans.iter().filter(|plan| plan.is_outage() && !self.begun.contains_key(plan.name));
        let turns = 1 + self.turns_not_begun().div_ceil(self.jobs).max(outages.count());
        let time = self.turn * u32::try_from(turns).unwrap_or_default() + self.final_watch;
        let seconds = time.as_secs() + (USUAL_PAIR_SECONDS * self.pairs.div_ceil(self.jobs)) as u64;
        format!("[{}, about {} min left] {name}", self.count(), seconds.div_ceil(60))
    }

    fn count(&self) -> String {
        format!("{}/{}", self.begun.len(), self.plans.len() + self.pairs)
    }

    fn turns_not_begun(&self) -> usize {
        let mut count = 0;
        for plan in &self.plans {
            let turns = plan.turns(self.members_in_use);
            count += turns.saturating_sub(self.begun.get(plan.name).copied().unwrap_or_default());
        }
        count
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn progress(rounds: usize, jobs: usize) -> EtcdProgress {
        let minute = Duration::from_secs(60);
        let plans = Plan::all(true)[..rounds].to_vec();
        EtcdProgress {
            plans,
            pairs: 0,
            jobs,
            begun: BTreeMap::new(),
            turn: minute,
            final_watch: minute,
            members_in_use: 3,
        }
    }

    #[test]
    fn the_jobs_share_the_time_left() {
        let mut progress = progress(3, 2);
        assert_eq!(progress.begin("dead-host"), "[1/3, about 6 min left] dead-host");
        assert_eq!(progress.begin("in-a-row"), "in-a-row");
    }

    #[test]
    fn the_turns_of_a_round_share_its_number_and_each_takes_time() {
        let mut progress = progress(2, 1);
        assert_eq!(progress.begin("no fault"), "no fault");
        assert_eq!(progress.begin("dead-process"), "[1/2, about 7 min left] dead-process");
        assert_eq!(progress.begin("dead-process"), "[1/2, about 6 min left] dead-process");
        assert_eq!(progress.begin("hung-process"), "[2/2, about 5 min left] hung-process");
    }
}
