//! The steps that change etcd's data in the private lab.

use std::time::Duration;

use anyhow::Result;

use super::{Executed, Stop, Turn};
use crate::drill::etcd::{GrantedLease, History};
use crate::drill::judge::etcd::{Grace, MAX_TTL};
use crate::record::outcome::{Note, Outcome};

impl<'b> Turn<'_, 'b> {
    fn change_history<T: Send>(&mut self, change: impl FnOnce(&History<'b>) -> Result<T> + Send) -> Result<T, Stop> {
        let history = History::of(self.state.etcd)?;
        let changed = self.execution.while_polling(|| Ok(change(&history)))?;
        changed.map_err(|error| Outcome::NotStaged(format!("{error:#}")).into())
    }

    pub(super) fn age_logins(&mut self) -> Result<(), Stop> {
        if self.state.etcd.is_lab_with_auth() {
            self.change_history(History::prevent_login_replay)?;
        }
        Ok(())
    }

    /// Returns all leases that the service had.
    pub(super) fn revoke_leases_up_to(&mut self, max_ttl: Duration) -> Result<Vec<GrantedLease>, Stop> {
        let spared = self.state.setup_leases.clone();
        self.change_history(|history| {
            let mut leases = history.leases()?;
            leases.retain(|lease| !spared.contains(&lease.id));
            for lease in leases.iter().filter(|lease| lease.ttl <= max_ttl) {
                history.revoke(lease.id)?;
            }
            Ok(leases)
        })
    }

    pub(super) fn end_leases(&mut self) -> Result<Executed, Stop> {
        let at = self.execution.client.now();
        let mut grace = None;
        let mut kept = Vec::new();
        for lease in self.revoke_leases_up_to(MAX_TTL)? {
            if lease.ttl > MAX_TTL {
                kept.push((lease.id, lease.ttl));
                continue;
            }
            let grace = grace.get_or_insert(Grace { from: at, ..Grace::default() });
            grace.extra_time = grace.extra_time.max(lease.ttl);
            if !lease.has_keys {
                // No count will show when the service has noticed.
                grace.earliest_end = grace.earliest_end.max(at + lease.ttl);
            }
        }
        self.execution.client.may_exit = grace.is_some();
        Ok(Executed { at, grace, note: (!kept.is_empty()).then_some(Note::LongLeases(kept)) })
    }

    pub(super) fn compact(&mut self) -> Result<Option<Note>, Stop> {
        self.execution.phase("compacting etcd's history");
        self.change_history(History::compact)?;
        if !self.uses_v2() {
            return Ok(None);
        }
        self.change_history(History::overflow_v2_history)?;
        Ok(Some(Note::V2KeysKept))
    }

    /// Then waits for a whole request, whose write shows the service a revision that the restore will take back.
    pub(super) fn save_snapshot(&mut self) -> Result<(), Stop> {
        if self.uses_v2() {
            return Err(Outcome::Unavailable("a snapshot does not contain the keys of the v2 API".into()).into());
        }
        self.execution.phase("saving a snapshot");
        self.change_history(History::save_snapshot)?;

        let saved = self.execution.client.now();
        self.wait_until_working(saved, self.execution.drill.limits.timeout)?.ok_or(Stop::Retry)?;
        Ok(())
    }

    /// An error ends the drill, because the members then have no data.
    pub(super) fn restore(&mut self) -> Result<()> {
        self.execution.phase("restoring the snapshot");
        let backup = History::of(self.state.etcd)?.backup()?;
        self.execution.while_polling(|| backup.restore())
    }

    fn uses_v2(&self) -> bool {
        let start = self.execution.client.log().start;
        self.state.census.since(start).iter().any(|(_, census)| census.has_v2_client())
    }
}
