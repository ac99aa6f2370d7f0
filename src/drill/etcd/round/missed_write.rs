//! Lets the user's request write a key that the service misses. drill itself never writes the service's keys.

use std::ops::RangeInclusive;
use std::time::{Duration, Instant};

use anyhow::Result;

use super::{Condition, Stop, Turn};
use crate::drill::etcd::judge::{Changes, Recording, WRITE_TIME};
use crate::drill::lab::History;
use crate::drill::stage::Steps;
use crate::record::outcome::Outcome;

/// How long a request may take to write on a busy machine.
const MAX_WRITE_TIME: Duration = Duration::from_secs(4);

impl Turn<'_, '_> {
    /// Keeps a request pending through the heal, so that the service has to catch up with its write.
    ///
    /// Returns the revisions of that write, if a start script may overwrite it and drill can read the keys.
    pub(super) fn keep_missed_write(&mut self, round: &mut Recording) -> Result<Option<RangeInclusive<i64>>, Stop> {
        self.spare_requests_for(self.execution.options.limits.timeout);
        let mut before = None;
        if round.misses_writes() {
            if self.plan.starts_service() && self.state.etcd.is_private() {
                before = Some(self.with_history(History::revision)?);
            }
            round.seen.lacks_write = !self.does_new_request_write()?;
        }
        let now = Instant::now();
        self.execution.wait_for_client(|client| {
            client.request_running_since().is_none_or(|since| since.min(now).elapsed() > WRITE_TIME)
        })?;

        let Some(before) = before else { return Ok(None) };
        Ok(Some(before + 1..=self.with_history(History::revision)?))
    }

    /// A start script that creates the service's keys after the heal replaces the value for which the request waits.
    pub(super) fn abandon_request_if_overwritten(
        &mut self,
        revisions: &RangeInclusive<i64>,
        round: &Recording,
    ) -> Result<()> {
        let healed = self.log().start + round.fault.recovery_start();
        let mut is_overwritten = false;
        while healed.elapsed() < round.limits.for_recovery() {
            // A request that has changed its own key gets this time to finish.
            self.observe_for(if is_overwritten { MAX_WRITE_TIME } else { WRITE_TIME })?;
            if self.execution.client.request_running_since().is_none_or(|since| since > healed) {
                break;
            }
            if is_overwritten {
                self.execution.client.abandon_requests();
                break;
            }
            // The query fails if the service has compacted those revisions.
            is_overwritten = self.with_history(|history| history.is_overwritten(revisions)).unwrap_or(false);
        }
        Ok(())
    }

    /// Finds out whether a request has any key to write. The leader of an election watches only its own key, which
    /// never changes. Revoking its lease causes an event on that watch, and none on a watch of other keys.
    pub(super) fn revoke_leases_and_count_events(&mut self, round: &mut Recording) -> Result<(), Stop> {
        let leased_keys = round.before.counts.keys.unwrap_or_default();
        if leased_keys == 0 || !round.may_be_only_writer() {
            return Ok(());
        }
        if round.judge().etcd.is_none_or(|etcd| etcd.outcome != Outcome::CatchUpUnproven) {
            return Ok(());
        }

        self.execution.phase("revoking the service's leases, to see whether it watches their keys");
        // The judge has waited out the recovery limit. What follows is a reaction to drill, and not late damage.
        self.state.service = Condition::Damaged;
        let puts_before = self.count_puts()?;
        let events_before = self.with_history(History::count_events)?;
        self.revoke_all_leases()?;
        self.observe_for(WRITE_TIME)?;

        let events = self.with_history(History::count_events)?.saturating_sub(events_before);
        if let (Some(before), Some(after)) = (puts_before, self.count_puts()?) {
            round.seen.after_revocation = Some(Changes { keys: leased_keys + after.saturating_sub(before), events });
        }
        Ok(())
    }

    /// The write of an older request could not be told from the service's last write before the outage.
    fn does_new_request_write(&mut self) -> Result<bool> {
        let Some(every) = self.execution.client.requests.as_ref().map(|requests| requests.every) else {
            return Ok(false);
        };
        let Some(before) = self.count_puts()? else { return Ok(false) };
        if self.execution.client.request_running_since().is_some() {
            self.execution.client.abandon_requests();
        }

        let deadline = self.execution.client.now() + every + MAX_WRITE_TIME;
        while self.execution.client.now() < deadline {
            self.observe_for(WRITE_TIME)?;
            if self.count_puts()? > Some(before) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Every member applies every write, but counts from its own start. So this always queries the same member.
    fn count_puts(&mut self) -> Result<Option<u64>> {
        let etcd = self.state.etcd;
        self.execution.while_polling(|| {
            let member = etcd.member(&etcd.names()[0])?;
            // A query can time out on a busy machine.
            Ok(member.puts().or_else(|_| member.puts()).ok())
        })
    }
}
