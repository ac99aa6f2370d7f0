//! Counts the rounds of `drill --etcd` that have started, and estimates the time left.

use std::time::Duration;

use crate::drill::{Drill, PairPlan, Plan, Victims};
use crate::record::RoundReport;

/// The duration of a round with two copies and a TTL of 10 s.
const USUAL_PAIR_SECONDS: u64 = 75;

pub(super) struct EtcdProgress {
    jobs: Vec<JobProgress>,
    /// The usual duration of a turn: its warm-up, its failure and its recovery.
    turn: Duration,
    /// For how long drill watches the service after the last round.
    final_watch: Duration,
    members_in_use: usize,
    pairs: PairProgress,
}

/// The rounds with two copies. Their duration depends on a TTL that drill learns only in each round.
#[derive(Default)]
struct PairProgress {
    total: usize,
    started: usize,
    jobs: usize,
}

struct JobProgress {
    plans: Vec<&'static Plan>,
    /// The number of `plans` that have started.
    started: usize,
    /// The current turn of the last of those, counted from 1.
    turn: usize,
}

impl JobProgress {
    fn new(plans: &[&'static Plan]) -> Self {
        Self { plans: plans.to_vec(), started: 0, turn: 0 }
    }
}

impl EtcdProgress {
    pub(super) fn new(drill: &Drill) -> Option<Self> {
        let pair_rounds = if let Drill::Leaders(drill) = drill { drill.pair.plans.len() } else { 0 };
        let drill = drill.etcd()?;
        let options = &drill.options;
        Some(Self {
            jobs: drill.plans_by_job().map(JobProgress::new).collect(),
            turn: options.down + options.settle * 4,
            final_watch: options.limits.for_gaps(),
            members_in_use: 1,
            pairs: PairProgress { total: pair_rounds, started: 0, jobs: options.jobs },
        })
    }

    pub(super) fn add(&mut self, round: &RoundReport) {
        self.members_in_use = round.etcd.as_ref().map_or(0, |etcd| etcd.roles.members_in_use.len()).max(1);
    }

    /// Returns the title of a step that starts now. Step 1 has no fault, and step 2.3 is the third turn of the first round.
    pub(super) fn begin(&mut self, step: &str, name: &str) -> String {
        if PairPlan::named(name).is_some() {
            let is_first_turn = !step.contains('.');
            self.pairs.started += usize::from(is_first_turn);
            return format!("[{}] {name}", self.count());
        }
        for job in &mut self.jobs {
            if let Some(index) = job.plans.iter().position(|plan| plan.name == name) {
                job.started = index + 1;
                job.turn = step.split_once('.').and_then(|(_, turn)| turn.parse().ok()).unwrap_or(1);
                return self.title(name);
            }
        }
        name.to_owned()
    }

    fn count(&self) -> String {
        let started: usize = self.jobs.iter().map(|job| job.started).sum();
        let total: usize = self.jobs.iter().map(|job| job.plans.len()).sum();
        format!("{}/{}", started + self.pairs.started, total + self.pairs.total)
    }

    fn title(&self, name: &str) -> String {
        let turns = self.jobs.iter().map(|job| self.turns_left(job)).max().unwrap_or_default();
        let pair_batches = self.pairs.total.div_ceil(self.pairs.jobs.max(1));
        let seconds =
            self.turn.as_secs() * turns as u64 + self.final_watch.as_secs() + USUAL_PAIR_SECONDS * pair_batches as u64;
        format!("[{}, about {} min left] {name}", self.count(), seconds.div_ceil(60))
    }

    /// Includes the current turn.
    fn turns_left(&self, job: &JobProgress) -> usize {
        let (started, later) = job.plans.split_at(job.started);
        let current = started.last().map_or(0, |plan| 1 + self.turns(plan).saturating_sub(job.turn));
        current + later.iter().map(|plan| self.turns(plan)).sum::<usize>()
    }

    fn turns(&self, plan: &Plan) -> usize {
        match plan.victims {
            Victims::InUse => self.members_in_use,
            Victims::UnusedThenBusiest if self.members_in_use <= 2 => 2,
            _ => 1,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn progress(jobs: &[&[&'static Plan]]) -> EtcdProgress {
        let minute = Duration::from_secs(60);
        let jobs = jobs.iter().copied().map(JobProgress::new).collect();
        EtcdProgress { jobs, turn: minute, final_watch: minute, members_in_use: 3, pairs: PairProgress::default() }
    }

    #[test]
    fn the_slowest_job_decides_the_time_left() {
        let plans = Plan::all(true);
        let mut progress = progress(&[&plans[..2], &plans[2..3]]);
        assert_eq!(progress.begin("4", "dead-host"), "[1/3, about 7 min left] dead-host");
        assert_eq!(progress.begin("3.3", "hung-process"), "[3/3, about 4 min left] hung-process");
    }

    #[test]
    fn the_turns_of_a_round_share_its_number_and_each_takes_time() {
        let mut progress = progress(&[&Plan::all(true)[..2]]);
        assert_eq!(progress.begin("1", "no fault"), "no fault");
        assert_eq!(progress.begin("2", "dead-process"), "[1/2, about 7 min left] dead-process");
        assert_eq!(progress.begin("3.3", "hung-process"), "[2/2, about 2 min left] hung-process");
    }
}
