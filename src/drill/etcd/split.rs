//! Splits the rounds of `--etcd` among the jobs. The split is fixed before the first fault, because a job must know
//! which of its rounds is the last.
//!
//! The outages stay in one job, although that job then decides how long the drill takes. A leak or a growing backoff
//! may need all of them at their full length, and nothing outside the service shows that it has begun.

use std::cmp::Reverse;

use super::plan::Plan;

/// A round with its number.
pub(super) type Round = (usize, &'static Plan);

/// The turns of a round for a service that uses every member of the private cluster.
pub(super) const MAX_TURNS: usize = 3;

// The usual lengths with the default limits, in seconds.
const TURN: usize = 26;
const START_ROUND: usize = 33;
const SERIES: usize = 95;
/// Before a start round, drill watches the old run for the late damage of an earlier round.
const LATE_DAMAGE: usize = 15;

/// Gives each group of rounds, longest first, to the job that is then the shortest.
pub(super) fn split_rounds(rounds: &[Round], jobs: usize, members_in_use: usize) -> Vec<Vec<Round>> {
    let mut groups = group(rounds);
    groups.sort_by_key(|group| Reverse(length(group, members_in_use)));

    let mut shares: Vec<Vec<Round>> = vec![Vec::new(); jobs.min(groups.len())];
    for group in groups {
        let shortest = shares.iter_mut().min_by_key(|share| length(&[&share[..], &group].concat(), members_in_use));
        shortest.expect("there is at least one job").extend(group);
    }

    for share in &mut shares {
        share.sort_by_key(|(number, plan)| (plan.starts_service(), *number));
    }
    shares
}

/// The most jobs that can each get a round.
pub(super) fn max_jobs(rounds: &[Round]) -> usize {
    group(rounds).len()
}

/// The rounds of a group must run in one job.
fn group(rounds: &[Round]) -> Vec<Vec<Round>> {
    let (outages, others): (Vec<_>, Vec<_>) = rounds.iter().partition(|(_, plan)| plan.is_outage());
    let mut groups = Vec::from_iter(others.into_iter().map(|round| vec![round]));
    if !outages.is_empty() {
        groups.push(outages);
    }
    groups
}

fn length(share: &[Round], members_in_use: usize) -> usize {
    let mut total = 0;
    for (_, plan) in share {
        total += if plan.is_series() {
            SERIES
        } else if plan.starts_service() {
            START_ROUND
        } else {
            TURN * plan.turns(members_in_use)
        };
    }
    let starts = share.iter().filter(|(_, plan)| plan.starts_service()).count();
    total + LATE_DAMAGE * starts.min(share.len().saturating_sub(1))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn numbered(names: &str) -> Vec<Round> {
        let find_plan = |name| Plan::all(true).into_iter().find(|plan| plan.name == name).unwrap();
        (0..).zip(names.split(' ').map(find_plan)).collect()
    }

    fn names(share: &[Round]) -> String {
        share.iter().map(|(_, plan)| plan.name).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn every_round_runs_once_and_in_order_and_no_job_is_idle() {
        let rounds: Vec<_> = (0..).zip(Plan::defaults(true)).collect();
        for jobs in (1..=rounds.len()).chain([usize::MAX]) {
            let shares = split_rounds(&rounds, jobs, MAX_TURNS);
            assert_eq!(shares.len(), jobs.min(max_jobs(&rounds)));
            for share in &shares {
                assert!(!share.is_empty() && share.is_sorted_by_key(|(number, _)| *number), "{share:?}");
            }

            let mut numbers: Vec<_> = shares.iter().flatten().map(|(number, _)| *number).collect();
            numbers.sort_unstable();
            assert_eq!(numbers, (0..rounds.len()).collect::<Vec<_>>());
        }
    }

    #[test]
    fn one_job_has_every_outage() {
        let rounds: Vec<_> = (0..).zip(Plan::all(true)).collect();
        let outages = ["all-refused", "all-silent", "all-restart", "majority-down", "long-outage", "restore"];
        for jobs in 1..=rounds.len() {
            let shares = split_rounds(&rounds, jobs, 1);
            let has_all = |share: &Vec<Round>| outages.iter().all(|name| names(share).contains(name));
            assert!(shares.iter().any(has_all), "{shares:?}");
        }
    }

    #[test]
    fn two_short_rounds_share_a_job_beside_a_long_one() {
        let shares = split_rounds(&numbered("flap-host dead-host election"), 2, MAX_TURNS);
        assert_eq!(shares.iter().map(|share| names(share)).collect::<Vec<_>>(), ["dead-host", "flap-host election"]);
    }

    #[test]
    fn a_round_weighs_as_much_as_its_turns() {
        let rounds = numbered("all-silent election flap-host dead-host");
        for (members_in_use, expected) in
            [(1, ["all-silent election", "flap-host dead-host"]), (3, ["dead-host", "all-silent election flap-host"])]
        {
            let shares = split_rounds(&rounds, 2, members_in_use);
            assert_eq!(shares.iter().map(|share| names(share)).collect::<Vec<_>>(), expected);
        }
    }
}
