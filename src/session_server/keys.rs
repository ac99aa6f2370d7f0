//! The `key` that a client can give a fault. Unlike a name, it still finds the fault's evidence after a heal or a
//! replacement, until the client has asked for the final outcome.

use std::collections::HashMap;

use anyhow::{Context, Result, bail};

use crate::error::Usage;
use crate::fault::Name;
use crate::id::NetnsId;
use crate::inject::HealedFault;

/// A name is unique only within a namespace.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Slot {
    /// `None` for a partition.
    pub(super) namespace: Option<NetnsId>,
    pub(super) name: Name,
}

#[derive(Default)]
pub(super) struct Keys(HashMap<String, Keyed>);

#[derive(Clone)]
pub(super) struct Keyed {
    pub(super) slot: Slot,
    /// The setting of the injection.
    pub(super) requires_hits: bool,
    /// Set once the fault has left its slot.
    pub(super) healed: Option<HealedFault>,
    /// Whether the client has had a pending outcome, so that the next one is final.
    pub(super) was_reported_pending: bool,
}

impl Keyed {
    pub(super) fn new(slot: Slot, requires_hits: bool) -> Self {
        Self { slot, requires_hits, healed: None, was_reported_pending: false }
    }
}

impl Keys {
    pub(super) fn require_unused(&self, key: &str) -> Result<()> {
        if self.0.contains_key(key) {
            bail!(Usage(format!(
                "key {key:?} is in use; end its fault with an outcome request, or choose another key"
            )));
        }
        Ok(())
    }

    pub(super) fn add(&mut self, key: String, keyed: Keyed) {
        self.0.insert(key, keyed);
    }

    pub(super) fn get(&self, key: &str) -> Result<&Keyed> {
        self.0.get(key).with_context(|| format!("this session has no fault with key {key:?}"))
    }

    /// Keeps the result of the fault that has just left the slot, if it has a key.
    pub(super) fn record_heal(&mut self, slot: &Slot, healed: &HealedFault) {
        if let Some(keyed) = self.0.values_mut().find(|keyed| keyed.slot == *slot && keyed.healed.is_none()) {
            keyed.healed = Some(healed.clone());
        }
    }

    pub(super) fn has_active(&self, slot: &Slot) -> bool {
        self.0.values().any(|keyed| keyed.slot == *slot && keyed.healed.is_none())
    }

    pub(super) fn remove(&mut self, key: &str) {
        self.0.remove(key);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::inject::FaultEvidence;

    fn slot(inode: u64) -> Slot {
        Slot { namespace: Some(NetnsId { device: 0, inode }), name: "db".parse().unwrap() }
    }

    fn healed(packets: u64) -> HealedFault {
        let evidence = FaultEvidence { packets: Some([packets, 0].into()), ..FaultEvidence::default() };
        HealedFault { evidence, ..HealedFault::default() }
    }

    #[test]
    fn each_key_keeps_the_result_of_its_own_fault() {
        let mut keys = Keys::default();
        keys.add("elsewhere".into(), Keyed::new(slot(2), true));
        keys.add("first".into(), Keyed::new(slot(1), true));
        keys.record_heal(&slot(1), &healed(10));
        keys.add("second".into(), Keyed::new(slot(1), true));
        keys.record_heal(&slot(1), &healed(20));
        // A third fault in that slot had no key.
        keys.record_heal(&slot(1), &healed(30));

        let packets = |key| Some(keys.get(key).unwrap().healed.as_ref()?.evidence.packets?.total());
        assert_eq!(["first", "second", "elsewhere"].map(packets), [Some(10), Some(20), None]);
    }

    #[test]
    fn a_key_stays_in_use_after_its_fault_is_healed() {
        let mut keys = Keys::default();
        keys.add("k".into(), Keyed::new(slot(1), true));
        keys.record_heal(&slot(1), &healed(1));
        assert!(keys.require_unused("k").unwrap_err().is::<Usage>());

        keys.remove("k");
        assert!(keys.require_unused("k").is_ok());
        assert!(keys.get("k").is_err());
    }
}
