//! The steps that change etcd's data in the private cluster.

use anyhow::{Context, Result};

use super::{Executed, Stop, Turn};
use crate::drill::etcd::judge::{Grace, MAX_TTL};
use crate::drill::lab::{GrantedLease, History};
use crate::drill::stage::Steps;
use crate::record::outcome::{Note, Outcome};

/// A restored cluster begins at term 2, or slightly later after split votes.
const TERM_BEFORE_RESTORE: i64 = 6;

impl<'b> Turn<'_, 'b> {
    pub(super) fn with_history<T: Send>(
        &mut self,
        work: impl FnOnce(&History<'b>) -> Result<T> + Send,
    ) -> Result<T, Stop> {
        let history = History::of(self.state.etcd)?;
        let result = self.execution.while_polling(|| Ok(work(&history)))?;
        result.map_err(|error| Outcome::NotStaged(format!("{error:#}")).into())
    }

    pub(super) fn flush_logins(&mut self) -> Result<(), Stop> {
        if self.state.etcd.is_lab_with_auth() {
            self.with_history(History::flush_logins)?;
        }
        Ok(())
    }

    /// All leases but those of `--setup`.
    fn list_leases(&mut self) -> Result<Vec<GrantedLease>, Stop> {
        let mut leases = self.with_history(History::leases)?;
        leases.retain(|lease| !self.state.setup_leases.contains(&lease.id));
        Ok(leases)
    }

    fn revoke(&mut self, leases: &[GrantedLease]) -> Result<(), Stop> {
        self.with_history(|history| {
            for lease in leases {
                history.revoke(&lease.id)?;
            }
            Ok(())
        })
    }

    pub(super) fn revoke_all_leases(&mut self) -> Result<(), Stop> {
        let leases = self.list_leases()?;
        self.revoke(&leases)
    }

    pub(super) fn remember_leases(&mut self) -> Result<(), Stop> {
        self.state.leases_at_outage = self.list_leases()?;
        Ok(())
    }

    pub(super) fn end_leases(&mut self) -> Result<Executed, Stop> {
        let at = self.execution.client.now();
        let living = self.list_leases()?;
        let mut leases = std::mem::take(&mut self.state.leases_at_outage);
        leases.retain(|lease| living.iter().any(|other| other.id == lease.id));
        let kept: Vec<_> =
            leases.extract_if(.., |lease| lease.ttl > MAX_TTL).map(|lease| (lease.id.to_string(), lease.ttl)).collect();
        self.execution.client.may_exit = !leases.is_empty();
        self.revoke(&leases)?;

        let mut grace = None;
        for lease in leases {
            let grace = grace.get_or_insert(Grace { from: at, ..Grace::default() });
            grace.revoked_ttl = grace.revoked_ttl.max(lease.ttl);
            if !lease.has_keys {
                // No count will show when the service has noticed.
                grace.earliest_end = grace.earliest_end.max(at + lease.ttl);
            }
        }
        let note = (!kept.is_empty()).then_some(Note::LongLeases(kept));
        Ok(Executed { at, grace, note })
    }

    pub(super) fn compact(&mut self) -> Result<Option<Note>, Stop> {
        self.execution.phase("compacting etcd's history");
        self.with_history(History::compact)?;
        if self.state.etcd.has_v2_client() { Ok(Some(Note::HiddenV2Keys)) } else { Ok(None) }
    }

    /// Saves a snapshot, then waits for a request whose write the restore will lose.
    pub(super) fn save_snapshot(&mut self) -> Result<(), Stop> {
        if self.state.etcd.has_v2_client() {
            return Err(Outcome::Unavailable("a snapshot does not contain the keys of the v2 API".into()).into());
        }
        self.raise_term()?;
        self.execution.phase("saving a snapshot");
        self.with_history(History::save_snapshot)?;

        let saved = self.execution.client.now();
        self.wait_until_working(saved, self.execution.options.limits.timeout)?.ok_or(Stop::Retry)?;
        Ok(())
    }

    /// A cluster in production has had elections, so a restore also lowers its term. Patroni rejects such members.
    fn raise_term(&mut self) -> Result<(), Stop> {
        let names = self.state.etcd.names();
        for _ in self.with_history(History::raft_term)?..TERM_BEFORE_RESTORE {
            let leader = self.wait_for_steady_cluster()?.ok_or(Stop::Retry)?;
            let successor = names.iter().find(|member| **member != leader).context("no other member")?;
            self.transfer_leadership(&leader, successor);
        }
        if self.with_history(History::raft_term)? < TERM_BEFORE_RESTORE { Err(Stop::Retry) } else { Ok(()) }
    }

    /// An error ends the drill, because the members then have no data.
    pub(super) fn restore(&mut self) -> Result<()> {
        self.execution.phase("restoring the snapshot");
        let history = History::of(self.state.etcd)?;
        self.execution.while_polling(|| history.backup()?.restore())
    }
}
