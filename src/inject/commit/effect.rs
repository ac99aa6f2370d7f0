//! Takes a fault from committed rules to its full effect.
//!
//! The search for witnesses must see the connections before the fault closes them, and the leak check must not see the
//! closes. A [`LocalFault`] leaves this module only with its search started.

use std::time::Instant;

use anyhow::{Context, Result};

use super::connections;
use super::local_fault::LocalFault;
use crate::fault::in_place;
use crate::inject::evidence::surroundings::Surroundings;
use crate::inject::evidence::witness::{Activity, BeforeCommit};
use crate::inject::scope::sweep;

/// A fault whose rules are committed, and which has not touched any connection yet.
pub(in crate::inject) struct CommittedRules {
    pub(super) fault: LocalFault,
    /// One for each part.
    pub(super) before_commit: Vec<BeforeCommit>,
    /// No rule was active before this time.
    pub(super) began: Instant,
}

impl CommittedRules {
    /// For a flap, which closes connections and checks for leaks in each of its active phases.
    pub(in crate::inject) fn leave_inactive(self) -> LocalFault {
        let Self { mut fault, before_commit, began } = self;
        for (part, before) in fault.parts.iter_mut().zip(before_commit) {
            part.witnesses = before.start_search(&part.plan, &Surroundings::of(&part.plan), Activity::Flapping, began);
        }
        fault
    }

    /// Ends the open connections that a steady fault ends, and starts its checks. Rolls the fault back on an error.
    pub(super) fn take_effect(self) -> Result<LocalFault> {
        self.fault.or_roll_back(|fault| {
            for (part, before) in fault.parts.iter_mut().zip(self.before_commit) {
                let surroundings = Surroundings::of(&part.plan);
                part.witnesses = before.start_search(&part.plan, &surroundings, Activity::Steady, self.began);
                // The leak baseline must follow the closes. Without any, it can share the list of sockets.
                if !connections::closes_any(&part.plan.fault) {
                    part.leaks.start(&part.plan, &surroundings);
                }
            }
            for part in &mut fault.parts {
                let closed = part.close_connections(&part.replaced);
                part.closed = closed.with_context(|| in_place(&part.plan.place.label))?;
            }
            for part in fault.active_parts().filter(|part| connections::closes_any(&part.plan.fault)) {
                part.leaks.start(&part.plan, &Surroundings::of(&part.plan));
            }

            // Nothing else would put back a server that only a replaced fault had moved.
            if fault.parts.iter().flat_map(|part| &part.replaced).any(|old| old.moved.is_some()) {
                sweep();
            }
            Ok(())
        })
    }
}
