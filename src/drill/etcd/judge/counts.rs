//! What etcd's own counts show. A request can succeed although one worker has lost its watch, or the service its
//! registration. A member that gives no answer counts as having none, so missing evidence never passes a round.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::Recording;
use crate::cluster::{Lease, Watches};
use crate::drill::etcd::plan::Demand;
use crate::record::outcome::{Outcome, Shortage};

/// drill does not wait for a longer lease to be renewed or to end.
pub(crate) const MAX_TTL: Duration = Duration::from_secs(60);
/// A new leader renews every lease and adds its election timeout, so an earlier renewal may not be the service's.
const LEADERS_RENEWAL: Duration = Duration::from_secs(1);

/// One reading. `None` stands for no answer.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Census {
    pub(crate) watches: BTreeMap<String, Option<Watches>>,
    /// Read only in the private cluster.
    pub(crate) leases: Option<Vec<Lease>>,
}

#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub(crate) struct Counts {
    pub(crate) watches: u64,
    /// The keys with a lease. `None` if they could not be read.
    pub(crate) keys: Option<u64>,
}

impl Census {
    pub(crate) fn has_all_members(&self) -> bool {
        self.watches.values().all(Option::is_some)
    }

    pub(crate) fn of(&self, member: &str) -> Option<Watches> {
        *self.watches.get(member)?
    }

    pub(crate) fn has_v2_client(&self) -> bool {
        self.watches.values().flatten().any(|member| member.has_v2_client)
    }

    pub(crate) fn watches_without(&self, excluded: &[String]) -> u64 {
        let others = self.watches.iter().filter(|(member, _)| !excluded.contains(member));
        others.map(|(_, watches)| watches.unwrap_or_default().open).sum()
    }

    fn keys(&self) -> Option<u64> {
        Some(self.leases.as_ref()?.iter().map(|lease| lease.keys).sum())
    }

    fn short_leases(&self) -> impl Iterator<Item = &Lease> {
        self.leases.iter().flatten().filter(|lease| lease.ttl <= MAX_TTL)
    }
}

impl Counts {
    pub(crate) fn lowest(censuses: &[(Duration, Census)]) -> Option<Self> {
        Self::combine(censuses, |counts| counts.into_iter().min())
    }

    /// What the service usually has at the end of these readings.
    pub(crate) fn usual(censuses: &[(Duration, Census)]) -> Option<Self> {
        Self::combine(censuses, median_of_last_three)
    }

    /// `None` unless all members have answered at least once.
    fn combine(censuses: &[(Duration, Census)], choose: fn(Vec<u64>) -> Option<u64>) -> Option<Self> {
        let complete = censuses.iter().filter(|(_, census)| census.has_all_members());
        Some(Self {
            watches: choose(complete.map(|(_, census)| census.watches_without(&[])).collect())?,
            keys: choose(censuses.iter().filter_map(|(_, census)| census.keys()).collect()),
        })
    }
}

/// A single reading can precede the service's start, or fall between two of its watches. Of two counts, this takes the
/// higher one, because expecting too little could pass a broken service.
fn median_of_last_three(counts: Vec<u64>) -> Option<u64> {
    let mut last: Vec<_> = counts.into_iter().rev().take(3).collect();
    last.sort_unstable();
    last.get(last.len() / 2).copied()
}

/// Whether each lease has been renewed by its owner after `since`, or has ended.
pub(crate) fn are_leases_renewed(censuses: &[(Duration, Census)], since: Duration, now: Duration) -> bool {
    let Some((at, census)) = censuses.iter().rfind(|(_, census)| census.leases.is_some()) else { return true };
    now > since + MAX_TTL * 2 || census.short_leases().all(|lease| *at > since + LEADERS_RENEWAL + lease.age)
}

pub(super) fn missing(round: &Recording) -> Option<Outcome> {
    let limit = round.limit_to_work();
    let leases = round.seen.censuses.iter().flat_map(|(_, census)| census.short_leases());
    let longest_ttl = leases.map(|lease| lease.ttl).max().unwrap_or_default();
    // The limit already includes the TTL of a revoked lease.
    let ttl = longest_ttl.saturating_sub(round.grace.unwrap_or_default().revoked_ttl);

    let expected = round.before.counts;
    if let Some(shortage) = shortage(&watches(round), expected.watches, limit) {
        return Some(Outcome::WatchesMissing(Some(shortage)));
    }
    shortage(&keys(round), expected.keys?, limit + ttl).map(Outcome::KeysMissing)
}

/// Whether a count is too low but has time left, or a lease may be about to end.
pub(super) fn are_undecided(round: &Recording) -> bool {
    let since = round.working_time().start.max(round.confirmed.clone().unwrap_or_default());
    let are_safe = are_complete(round) && are_leases_renewed(&round.seen.censuses, since, round.fault.end);
    !are_safe && !round.limits.allows_offline && missing(round).is_none()
}

/// Whether the latest reading has all watches and keys.
pub(super) fn are_complete(round: &Recording) -> bool {
    let expected = round.before.counts;
    let latest = |series: Vec<(Duration, u64)>| series.last().map_or(0, |(_, count)| *count);
    latest(watches(round)) >= expected.watches && latest(keys(round)) >= expected.keys.unwrap_or_default()
}

/// Whether the latest reading is later than `time`, and has too few watches.
pub(super) fn lacks_watch_after(round: &Recording, time: Duration) -> bool {
    watches(round).last().is_some_and(|&(at, count)| at > time && count < round.before.counts.watches)
}

pub(super) fn first_time_with_all_watches(round: &Recording) -> Option<Duration> {
    let (at, _) = watches(round).into_iter().find(|(_, count)| *count >= round.before.counts.watches)?;
    Some(at)
}

pub(super) fn has_lost_keys(round: &Recording) -> bool {
    let mut counts = round.seen.censuses.iter().filter_map(|(_, census)| census.keys());
    counts.any(|count| count < round.before.counts.keys.unwrap_or_default())
}

/// Whether a member that the service may use has a watch that it did not have before.
pub(super) fn has_new_watch(round: &Recording) -> bool {
    // A real failure makes other clients open their watches again too.
    let mut totals = watches(round).into_iter().filter(|(at, _)| round.working_time().contains(at));
    if round.effect.is_real() && totals.all(|(_, count)| count <= round.before.foreign_watches) {
        return false;
    }

    let fault = &round.fault;
    let censuses = &round.seen.censuses;
    // An earlier reading may have missed a poll that began just before an outage.
    let since = if round.demand == Demand::Recovery { (fault.active + fault.ended()) / 2 } else { fault.requested };
    let must_grow = round.before.is_shared && round.demand == Demand::Failover && !round.is_start();

    let members = censuses.last().into_iter().flat_map(|(_, census)| census.watches.keys());
    for member in members {
        let mut earlier = Vec::new();
        let mut later = Vec::new();
        for (at, census) in censuses {
            if *at < since {
                earlier.extend(census.of(member));
            } else if round.working_time().contains(at) && !unusable_members(round, *at).contains(member) {
                later.extend(census.of(member));
            }
        }
        let Some(before) = earlier.last() else { continue };
        let is_new =
            if must_grow { has_grown(&earlier, &later) } else { later.iter().any(|now| now.has_new_since(before)) };
        if is_new {
            return true;
        }
    }
    false
}

/// Other clients keep replacing their watches, but one that moves to a member adds to its count. A single reading can
/// fall into such a replacement, so each side needs two.
fn has_grown(earlier: &[Watches], later: &[Watches]) -> bool {
    let before = earlier.iter().rev().take(2).map(|reading| reading.open).max().unwrap_or_default();
    later.iter().filter(|reading| reading.open > before).count() >= 2
}

fn unusable_members(round: &Recording, at: Duration) -> &[String] {
    if round.demand == Demand::Failover && at < round.fault.ended() { &round.before.roles.members } else { &[] }
}

fn judged_censuses(round: &Recording) -> impl Iterator<Item = &(Duration, Census)> {
    round.seen.censuses.iter().filter(|(at, _)| *at > round.working_time().start)
}

fn watches(round: &Recording) -> Vec<(Duration, u64)> {
    judged_censuses(round).map(|(at, census)| (*at, census.watches_without(unusable_members(round, *at)))).collect()
}

fn keys(round: &Recording) -> Vec<(Duration, u64)> {
    judged_censuses(round).map(|(at, census)| (*at, census.keys().unwrap_or_default())).collect()
}

/// The first count that has been below `expected` for longer than `allowed`.
fn shortage(series: &[(Duration, u64)], expected: u64, allowed: Duration) -> Option<Shortage> {
    for run in series.split(|(_, count)| *count >= expected) {
        let Some(&(from, _)) = run.first() else { continue };
        if let Some(&(until, found)) = run.iter().find(|(at, _)| *at > from + allowed) {
            return Some(Shortage { found, expected, length: until.saturating_sub(from) });
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reading(count: u64) -> (Duration, Census) {
        let watches = [("etcd1".into(), Some(Watches { open: count, ..Watches::default() }))].into();
        let leases = Some(vec![Lease { keys: count, ttl: MAX_TTL, age: Duration::ZERO }]);
        (Duration::ZERO, Census { watches, leases })
    }

    #[test]
    fn neither_the_start_nor_a_single_reading_sets_the_usual_counts() {
        let cases: [(&str, &[u64], u64); 6] = [
            ("a slow start", &[0, 0, 0, 1, 3, 3], 3),
            ("one reading since the start", &[0, 3], 3),
            ("more during the start", &[5, 5, 5, 5, 3, 3], 3),
            ("a replacement", &[1, 1, 1, 0], 1),
            ("a brief extra one", &[1, 1, 1, 2], 1),
            ("none", &[0, 0, 0], 0),
        ];
        for (name, counts, expected) in cases {
            let readings: Vec<_> = counts.iter().copied().map(reading).collect();
            let usual = Counts::usual(&readings).unwrap();
            assert_eq!((usual.watches, usual.keys), (expected, Some(expected)), "{name}");
        }
    }
}
