//! Numbers the rounds of `drill --etcd` as its report does, and estimates the time left.

use std::time::Duration;

use crate::drill::{Drill, Plan, Victims};
use crate::record::RoundReport;

pub(super) struct EtcdProgress {
    plans: Vec<&'static Plan>,
    /// The usual duration of a turn: its warm-up, its failure and its recovery.
    turn: Duration,
    /// For how long drill watches the service after the last round.
    final_watch: Duration,
    members_in_use: usize,
}

impl EtcdProgress {
    pub(super) fn new(drill: &Drill) -> Option<Self> {
        let plans = drill.etcd.as_ref()?.plans.clone();
        Some(Self {
            plans,
            turn: drill.down + drill.settle * 4,
            final_watch: drill.limits.for_gaps(),
            members_in_use: 1,
        })
    }

    pub(super) fn add(&mut self, round: &RoundReport) {
        self.members_in_use = round.etcd.as_ref().map_or(0, |etcd| etcd.roles.members_in_use.len()).max(1);
    }

    /// Step 1 has no fault, and step 2.3 is the third turn of the first round.
    pub(super) fn title(&self, step: &str, name: &str) -> String {
        let Some(index) = self.plans.iter().position(|plan| plan.name == name) else { return name.to_owned() };
        let turn: usize = step.split_once('.').and_then(|(_, turn)| turn.parse().ok()).unwrap_or(1);

        let later: usize = self.plans[index + 1..].iter().map(|plan| self.turns(plan)).sum();
        let turns = 1 + self.turns(self.plans[index]).saturating_sub(turn) + later;
        let seconds = self.turn.as_secs() * turns as u64 + self.final_watch.as_secs();
        format!("[{}/{}, about {} min left] {name}", index + 1, self.plans.len(), seconds.div_ceil(60))
    }

    fn turns(&self, plan: &Plan) -> usize {
        if plan.victims == Victims::InUse { self.members_in_use } else { 1 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_turns_of_a_round_share_its_number_and_each_takes_time() {
        let minute = Duration::from_secs(60);
        let progress =
            EtcdProgress { plans: Plan::all(true)[..2].to_vec(), turn: minute, final_watch: minute, members_in_use: 3 };
        assert_eq!(progress.title("1", "no fault"), "no fault");
        assert_eq!(progress.title("2", "dead-process"), "[1/2, about 7 min left] dead-process");
        assert_eq!(progress.title("3.3", "hung-process"), "[2/2, about 2 min left] hung-process");
    }
}
