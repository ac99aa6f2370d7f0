//! A fault that interrupts no open connection tests only how the client connects, so a connect timeout is enough to
//! pass it. A pause of drill must not be the reason why the fault found none.

use std::time::Duration;

use super::{Connection, Evidence};
use crate::inject::Verdict;

/// A fault can miss a shorter connection even if drill is not paused.
pub(crate) const RELIABLY_INTERRUPTIBLE: Duration = Duration::from_millis(200);

impl Evidence<'_> {
    /// Whether the fault matched nothing because the client had no connection, and not because of a pause.
    pub(crate) fn has_found_no_connection(&self) -> bool {
        self.fault.evidence.verdict() == Verdict::Untested && !self.may_have_missed_connection()
    }

    /// Whether a pause may have kept the fault from interrupting an open connection.
    pub(crate) fn may_have_missed_connection(&self) -> bool {
        self.fault.kind.can_hang_client() && (self.may_have_missed_run() || self.may_have_emptied_pool())
    }

    /// The run of a command can end during a pause before the commit.
    fn may_have_missed_run(&self) -> bool {
        let fault = self.fault;
        let Some(mid_run) = fault.mid_run else { return false };
        let was_interrupted = |one: &Connection| one.first_seen <= mid_run && one.last_seen >= fault.injected;
        !self.trace.pauses.paused(mid_run, fault.injected).is_zero()
            && !self.sockets.connections.iter().any(was_interrupted)
    }

    /// drill starts no operation during a pause, so a pool can close its idle connections before any of them is used
    /// under the fault. A long-running client starts its own operations.
    pub(crate) fn may_have_emptied_pool(&self) -> bool {
        if self.trace.operations().is_empty() {
            return false;
        }

        let fault = self.fault;
        let mut has_expired = false;
        for connection in &self.sockets.connections {
            if connection.first_seen > fault.injected {
                continue;
            }
            if connection.waits.iter().any(|wait| wait.until >= fault.active) {
                return false;
            }
            has_expired |= self.may_have_expired_in_pause(connection);
        }
        has_expired
    }

    /// Whether drill was paused between the last reply on a lasting connection and its close.
    fn may_have_expired_in_pause(&self, connection: &Connection) -> bool {
        let Some(closed) = connection.closed else { return false };
        if connection.lifetime() < RELIABLY_INTERRUPTIBLE {
            return false;
        }

        let pauses = &self.trace.pauses;
        let last_reply = connection.receipts.last().copied().unwrap_or(connection.first_seen);
        let unobserved = pauses.just_before(last_reply) + pauses.paused(last_reply, closed);
        !unobserved.is_zero()
    }
}
