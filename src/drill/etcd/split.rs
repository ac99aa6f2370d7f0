//! Splits the rounds of `--etcd` among the jobs. The split is fixed before the first fault, because a job must know
//! which of its rounds is the last.

use std::cmp::Reverse;

use super::plan::{Plan, Victims};

/// A round with its number.
pub(super) type Round = (usize, &'static Plan);

/// The turns of a round for a service that uses every member of the private cluster.
pub(super) const MAX_TURNS: usize = 3;

// The usual lengths with the default limits, in seconds.
const TURN: usize = 26;
const START_ROUND: usize = 33;
/// Less the head start of the first job, which gets it.
const SERIES: usize = 52;
/// Before a start round, drill watches the old run for the late damage of an earlier round.
const LATE_DAMAGE: usize = 15;

/// Gives each round, longest first, to the job that is then the shortest.
pub(super) fn split_rounds(rounds: &[Round], jobs: usize, members_in_use: usize) -> Vec<Vec<Round>> {
    let mut longest_first = rounds.to_vec();
    longest_first.sort_by_key(|round| Reverse((round.1.is_series(), length(&[*round], members_in_use))));

    let mut shares: Vec<Vec<Round>> = vec![Vec::new(); jobs.min(rounds.len())];
    for round in longest_first {
        let shortest = shares.iter_mut().min_by_key(|share| length(&[&share[..], &[round]].concat(), members_in_use));
        shortest.expect("there is at least one job").push(round);
    }

    for share in &mut shares {
        share.sort_by_key(|(number, plan)| (plan.starts_service(), *number));
    }
    shares
}

/// More jobs would only wait for the longest round of a service that uses one member.
pub(super) fn useful_jobs(rounds: &[Round]) -> usize {
    let longest = |jobs| split_rounds(rounds, jobs, 1).iter().map(|share| length(share, 1)).max();
    (1..rounds.len()).find(|jobs| longest(*jobs) == longest(rounds.len())).unwrap_or(rounds.len())
}

fn length(share: &[Round], members_in_use: usize) -> usize {
    let mut total = 0;
    for (_, plan) in share {
        total += match plan.victims {
            _ if plan.is_series() => SERIES,
            _ if plan.starts_service() => START_ROUND,
            Victims::InUse => TURN * members_in_use.max(1),
            Victims::UnusedThenBusiest if members_in_use < MAX_TURNS => TURN * 2,
            _ => TURN,
        };
    }
    let starts = share.iter().filter(|(_, plan)| plan.starts_service()).count();
    total + LATE_DAMAGE * starts.min(share.len().saturating_sub(1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_round_runs_once_and_in_order_and_no_job_is_idle() {
        let rounds: Vec<_> = (0..).zip(Plan::defaults(true)).collect();
        for jobs in (1..=rounds.len()).chain([usize::MAX]) {
            let shares = split_rounds(&rounds, jobs, MAX_TURNS);
            assert_eq!(shares.len(), jobs.min(rounds.len()));
            for share in &shares {
                assert!(!share.is_empty() && share.is_sorted_by_key(|(number, _)| *number), "{share:?}");
            }

            let mut numbers: Vec<_> = shares.iter().flatten().map(|(number, _)| *number).collect();
            numbers.sort_unstable();
            assert_eq!(numbers, (0..rounds.len()).collect::<Vec<_>>());
        }
    }

    #[test]
    fn two_short_rounds_share_a_job_beside_a_long_one() {
        let find_plan = |name| Plan::all(true).into_iter().find(|plan| plan.name == name).unwrap();
        let useful = |names: [_; 3]| useful_jobs(&(0..).zip(names.map(find_plan)).collect::<Vec<_>>());
        assert_eq!(useful(["all-silent", "all-refused", "election"]), 2);
        assert_eq!(useful(["all-silent", "start-alone", "election"]), 3);
        assert_eq!(useful(["all-silent", "all-refused", "dead-host"]), 3);
    }

    #[test]
    fn a_round_weighs_as_much_as_its_turns() {
        let find_plan = |name| Plan::all(true).into_iter().find(|plan| plan.name == name).unwrap();
        let rounds: Vec<_> = (0..).zip(["all-silent", "election", "all-refused", "dead-host"].map(find_plan)).collect();
        for (members_in_use, expected) in [
            (1, ["election dead-host", "all-silent all-refused"]),
            (3, ["dead-host", "all-silent election all-refused"]),
        ] {
            let mut names = Vec::new();
            for share in split_rounds(&rounds, 2, members_in_use) {
                names.push(share.iter().map(|(_, plan)| plan.name).collect::<Vec<_>>().join(" "));
            }
            assert_eq!(names, expected);
        }
    }
}
