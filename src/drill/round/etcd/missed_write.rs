//! Lets the user's request write a key that the service misses. drill itself never writes the service's keys.

use std::time::{Duration, Instant};

use anyhow::Result;

use super::Turn;
use crate::drill::judge::etcd::{Recording, WRITE_TIME};

/// How long a request may take to write on a busy machine.
const MAX_WRITE_TIME: Duration = Duration::from_secs(4);

impl Turn<'_, '_> {
    /// Keeps a request pending through the heal, so that the service has to catch up with its write.
    pub(super) fn keep_missed_write(&mut self, round: &mut Recording) -> Result<()> {
        self.spare_requests_for(self.execution.drill.limits.timeout);
        if round.must_catch_up() {
            round.seen.lacks_write = !self.does_new_request_write()?;
        }
        let now = Instant::now();
        self.execution.wait_for_client(|client| {
            client.request_running_since().is_none_or(|since| since.min(now).elapsed() > WRITE_TIME)
        })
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
            let next = self.execution.client.now() + WRITE_TIME;
            self.execution.wait(|_, now| now > next)?;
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
