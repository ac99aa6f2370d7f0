//! Splits the rounds of `--etcd` among the jobs. The split is fixed before the start, because a job must know which of
//! its rounds is the last.

use std::cmp::Reverse;

use super::plan::{Plan, REFUSED, Victims};

/// The turns of a round for a service that uses every member of the private cluster.
const MAX_TURNS: usize = 3;

/// The turns of `election` for a service that does not use every member.
const ELECTION_TURNS: usize = 2;

/// A round ends with its first failed turn. Few services fail `dead-process`, so it usually takes much longer than the
/// other rounds with turns.
const DEAD_PROCESS_COST: usize = 5;

/// Before a start round, drill watches the old run for late damage, and measures a start without a fault.
const START_COST: usize = 2;

/// Gives each round, longest first, to the job that has the least work so far.
pub(super) fn split_plans(plans: &[&'static Plan], jobs: usize) -> Vec<Vec<&'static Plan>> {
    let mut longest_first = plans.to_vec();
    longest_first.sort_by_key(|plan| Reverse(cost(plan)));

    let mut shares: Vec<Vec<&Plan>> = vec![Vec::new(); jobs.min(plans.len())];
    for plan in longest_first {
        let smallest = shares.iter_mut().min_by_key(|share| share.iter().copied().map(cost).sum::<usize>());
        smallest.expect("there is at least one job").push(plan);
    }

    for share in &mut shares {
        share.sort_by_key(|plan| plans.iter().position(|other| other.name == plan.name));
    }
    shares
}

fn cost(plan: &Plan) -> usize {
    match plan.victims {
        Victims::InUse if plan.fault_kind() == Some(REFUSED) => DEAD_PROCESS_COST,
        Victims::InUse => MAX_TURNS,
        Victims::UnusedThenBusiest => ELECTION_TURNS,
        _ if plan.starts_service() => START_COST,
        _ => 1,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_round_runs_once_and_in_order_and_no_job_is_idle() {
        let plans = Plan::all(true);
        let position = |plan: &&Plan| plans.iter().position(|other| other.name == plan.name).unwrap();
        for jobs in (1..=plans.len()).chain([usize::MAX]) {
            let shares = split_plans(&plans, jobs);
            assert_eq!(shares.len(), jobs.min(plans.len()));
            for share in &shares {
                assert!(!share.is_empty() && share.iter().map(position).is_sorted(), "{share:?}");
            }

            let mut positions: Vec<_> = shares.iter().flatten().map(position).collect();
            positions.sort_unstable();
            assert_eq!(positions, (0..plans.len()).collect::<Vec<_>>());
        }
    }

    #[test]
    fn a_round_weighs_as_much_as_its_turns() {
        let find_plan = |name| Plan::all(true).into_iter().find(|plan| plan.name == name).unwrap();
        let plans = ["all-silent", "election", "all-refused", "all-restart", "dead-host"].map(find_plan);
        let mut names = Vec::new();
        for share in split_plans(&plans, 2) {
            names.push(share.iter().map(|plan| plan.name).collect::<Vec<_>>().join(" "));
        }
        assert_eq!(names, ["all-refused dead-host", "all-silent election all-restart"]);
    }
}
