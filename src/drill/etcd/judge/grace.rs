//! The time after drill itself has stopped the service or ended its leases. Until the service has recovered from that,
//! it may exit and `--always` does not count.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{Recording, counts};
use crate::drill::etcd::plan::Demand;
use crate::drill::evidence::{Assume, Streak};

#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub(crate) struct Grace {
    pub(crate) from: Duration,
    /// Before this time, a service that works may not have noticed its loss yet.
    pub(crate) earliest_end: Duration,
    pub(crate) until: Option<Duration>,
    /// How long the service takes to start without a fault, if drill has started it.
    pub(crate) start_time: Duration,
    /// The longest TTL among the leases that drill has revoked.
    pub(crate) revoked_ttl: Duration,
}

impl Grace {
    pub(super) fn covers(self, time: Duration) -> bool {
        time >= self.from && self.until.is_none_or(|until| time <= until)
    }
}

impl Recording {
    pub(crate) fn begin_grace(&mut self, grace: Grace) {
        let extra_time = grace.start_time + grace.revoked_ttl;
        let limits = &mut self.limits;
        if self.demand == Demand::Recovery {
            limits.recover = Some(limits.for_recovery() + extra_time);
        } else {
            limits.gap = Some(limits.for_gaps() + extra_time);
            limits.notice += extra_time;
        }
        self.grace = Some(grace);
    }

    pub(crate) fn is_in_grace(&self) -> bool {
        self.grace.is_some_and(|grace| grace.until.is_none())
    }

    /// Whether the service works, and has everything back or has had its time to.
    pub(crate) fn is_grace_over(&self, does_always_hold: bool) -> bool {
        let now = self.fault.end;
        let works = self.working_streak().is_some_and(|streak| streak.last >= streak.first + self.pace.settle);
        let has_noticed = self.grace.is_none_or(|grace| now >= grace.earliest_end);
        let is_complete = has_noticed && does_always_hold && counts::are_complete(self);
        let is_late = self.seen.trace.pauses.unpaused(self.working_time().start, now) > self.limit_to_work();
        works && (is_complete || is_late)
    }

    pub(super) fn working_streak(&self) -> Option<Streak> {
        let time = self.working_time();
        self.seen.trace.streak(time.start, time.end, self.limits.for_gaps(), Assume::Best)
    }
}
