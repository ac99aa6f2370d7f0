//! Tells the service's watches from those of other clients. etcd reports only each member's total.
//!
//! While the service has no connection to a member, all watches there are foreign. Later, any watch beyond that number
//! may be the service's. Whenever the numbers do not add up, every watch may be.

use std::collections::BTreeMap;

/// The number of open watches on each member that has answered.
pub(crate) type OpenWatches = BTreeMap<String, u64>;

#[derive(Default)]
pub(crate) struct WatchOwners {
    foreign: OpenWatches,
    /// The most watches that the service was seen to have.
    own: u64,
    /// Whether other clients may have changed members since their watches were counted.
    pub(crate) have_moved: bool,
}

impl WatchOwners {
    /// Takes the counts of members to which the service had no connection.
    pub(crate) fn count_foreign(&mut self, open: OpenWatches) {
        self.foreign.extend(open);
    }

    /// Takes counts that include the working service.
    pub(crate) fn count_own(&mut self, open: &OpenWatches) {
        let own = self.foreign.keys().map(|member| self.surplus(member, open)).sum();
        self.own = self.own.max(own);
    }

    pub(crate) fn total_foreign(&self) -> u64 {
        self.foreign.values().sum()
    }

    pub(crate) fn are_all_foreign(&self, member: &str, open: &OpenWatches) -> bool {
        if !open.contains_key(member) {
            return false;
        }
        if self.have_moved {
            return self.own == 0 && open.values().sum::<u64>() <= self.total_foreign();
        }
        // Otherwise a foreign watch has ended, and one of the service may have taken its place.
        let are_own_elsewhere = open.keys().map(|other| self.surplus(other, open)).sum::<u64>() >= self.own;
        self.surplus(member, open) == 0 && are_own_elsewhere
    }

    fn surplus(&self, member: &str, open: &OpenWatches) -> u64 {
        open.get(member).unwrap_or(&0).saturating_sub(*self.foreign.get(member).unwrap_or(&0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn open(counts: &[u64]) -> OpenWatches {
        ["a".into(), "b".into()].into_iter().zip(counts.iter().copied()).collect()
    }

    #[test]
    fn a_member_that_has_not_answered_may_have_a_watch_of_the_service() {
        assert!(!WatchOwners::default().are_all_foreign("b", &open(&[0])));
    }

    #[test]
    fn the_watches_of_the_first_member_are_foreign_only_if_the_numbers_add_up() {
        for (name, without_service, with_service, now, have_moved, are_foreign) in [
            ("the service has none", &[2, 0][..], [2, 0], [2, 0], false, true),
            ("it has one elsewhere", &[2, 1], [2, 2], [2, 2], false, true),
            ("it has one here", &[2, 0], [3, 0], [3, 0], false, false),
            ("it has moved here", &[2, 0], [2, 1], [3, 0], false, false),
            ("it has begun to watch", &[2, 0], [2, 0], [3, 0], false, false),
            ("a foreign one has ended", &[2, 0], [3, 0], [2, 0], false, false),
            ("never counted", &[], [2, 0], [2, 0], false, false),
            ("foreign ones have moved here", &[0, 2], [0, 2], [2, 0], true, true),
            ("they have moved, and one is new", &[0, 2], [0, 2], [3, 0], true, false),
            ("they may have swapped with its own", &[1, 0], [1, 1], [1, 1], true, false),
        ] {
            let mut owners = WatchOwners { have_moved, ..WatchOwners::default() };
            owners.count_foreign(open(without_service));
            owners.count_own(&open(&with_service));
            assert_eq!(owners.are_all_foreign("a", &open(&now)), are_foreign, "{name}");
        }
    }
}
