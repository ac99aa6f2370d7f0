//! The faults of one holder: a session, a root session, or a scenario or drill.
//!
//! A commit may delete the tables of older faults, and their evidence with them. So a holder that may have older faults
//! commits in three steps: [`FaultSet::inspect`], the commit itself, and [`FaultSet::insert`]. They are separate
//! calls, so that a holder can release its lock during a slow commit.

use std::collections::BTreeMap;
use std::ops::Index;
use std::time::Instant;

use crate::fault::Name;
use crate::inject::{Backend, EarlyEnd, FaultHandle, HealedFault, SharedReadings};

/// Dropping the set removes the faults that are [held locally](Backend::is_held_locally). One with a lease stays,
/// because it may be the reason why its holder ends.
pub(crate) struct FaultSet<K, B: Backend + ?Sized = dyn Backend> {
    faults: BTreeMap<K, FaultHandle<B>>,
}

/// Which older faults a commit may replace.
#[derive(Default)]
pub(crate) struct Replacement {
    pub(super) names: Vec<Name>,
    /// Whether it also replaces overlapping faults of other names.
    pub(super) of_overlapping: bool,
    pub(super) is_remote: bool,
}

impl<K: Ord + Clone, B: Backend + ?Sized> FaultSet<K, B> {
    /// Records the evidence that a commit may destroy. Call this just before the commit.
    pub(crate) fn inspect(&mut self, replacement: &Replacement) {
        let shared = SharedReadings::default();
        for older in self.faults.values_mut() {
            // A local commit cannot replace a remote fault.
            if older.backend().is_remote() && !replacement.is_remote {
                continue;
            }
            if replacement.of_overlapping || replacement.names.iter().any(|name| older.backend().has_name(name)) {
                older.record_early_ends(&shared);
            } else {
                // Any commit deletes the tables of expired faults.
                older.check_planned_end();
            }
        }
    }

    /// Adds a fault that has just been committed. Older faults give up the namespaces in which it has replaced them.
    /// Heals and returns the fault that had this key.
    pub(crate) fn insert(&mut self, key: K, fault: FaultHandle<B>) -> Option<HealedFault> {
        if !fault.backend().replaced_names().is_empty() {
            let injected = fault.injected();
            for older in self.faults.values_mut() {
                older.yield_to(&injected);
            }
        }
        self.faults.insert(key, fault).map(|mut previous| previous.heal())
    }

    /// Heals a fault and forgets it.
    pub(crate) fn heal(&mut self, key: &K) -> Option<HealedFault> {
        self.take(key).map(|mut fault| fault.heal())
    }

    /// Heals and forgets the selected faults. Remote hosts, the final checks and `on_healed` may be slow, so all local
    /// rules are removed first.
    pub(crate) fn heal_selected(
        &mut self,
        is_selected: impl Fn(&K, &FaultHandle<B>) -> bool,
        mut on_healed: impl FnMut(K, HealedFault),
    ) {
        let mut keys = Vec::new();
        for (key, fault) in &self.faults {
            if is_selected(key, fault) {
                keys.push(key.clone());
            }
        }
        let mut selected: Vec<_> = keys.iter().filter_map(|key| self.faults.remove_entry(key)).collect();
        selected.sort_by_key(|(_, fault)| fault.backend().is_remote());

        for (_, fault) in &mut selected {
            fault.remove_rules();
        }
        for (key, mut fault) in selected {
            on_healed(key, fault.heal());
        }
    }

    /// Forgets a fault without healing it.
    pub(crate) fn take(&mut self, key: &K) -> Option<FaultHandle<B>> {
        self.faults.remove(key)
    }

    /// When [`check_if_due`](Self::check_if_due) must be called next.
    pub(crate) fn next_check(&self) -> Option<Instant> {
        self.faults.values().filter_map(FaultHandle::next_check).min()
    }

    /// Takes the evidence that would be gone by the time the faults are healed. Cheap enough to poll.
    pub(crate) fn check_if_due(&mut self) {
        for fault in self.faults.values_mut() {
            fault.check_planned_end();
        }

        let now = Instant::now();
        if self.faults.values().any(|fault| fault.is_watch_due(now)) {
            let shared = SharedReadings::default();
            for fault in self.faults.values_mut() {
                fault.watch_if_due_soon(&shared);
            }
        }
    }

    /// Call this on a wake signal. Removes the rules of the faults that another process is waiting to replace.
    pub(crate) fn poll(&mut self) {
        for fault in self.faults.values_mut() {
            fault.poll();
        }
    }

    /// Records the early ends so far. Does not query remote nodes, which a fault may have cut off.
    pub(crate) fn record_early_ends(&mut self) {
        let shared = SharedReadings::default();
        for fault in self.faults.values_mut() {
            if fault.backend().is_remote() {
                fault.record_node_changes();
            } else {
                fault.record_early_ends(&shared);
            }
        }
    }

    /// Removes all rules after a terminating signal. The faults stay in the set, with that as their early end.
    pub(crate) fn interrupt(&mut self) {
        for fault in self.faults.values_mut() {
            fault.end_early(EarlyEnd::interrupted());
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.faults.is_empty()
    }

    pub(crate) fn get(&self, key: &K) -> Option<&FaultHandle<B>> {
        self.faults.get(key)
    }

    pub(crate) fn get_mut(&mut self, key: &K) -> Option<&mut FaultHandle<B>> {
        self.faults.get_mut(key)
    }

    /// In the order of the keys.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&K, &FaultHandle<B>)> {
        self.faults.iter()
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = (&K, &mut FaultHandle<B>)> {
        self.faults.iter_mut()
    }
}

impl<K, B: Backend + ?Sized> Default for FaultSet<K, B> {
    fn default() -> Self {
        Self { faults: BTreeMap::new() }
    }
}

impl<K: Ord, B: Backend + ?Sized> Index<&K> for FaultSet<K, B> {
    type Output = FaultHandle<B>;

    fn index(&self, key: &K) -> &Self::Output {
        &self.faults[key]
    }
}

impl<K, B: Backend + ?Sized> Drop for FaultSet<K, B> {
    fn drop(&mut self) {
        for fault in self.faults.values_mut().filter(|fault| fault.backend().is_held_locally()) {
            fault.remove_rules();
        }
    }
}

#[cfg(test)]
mod tests;
