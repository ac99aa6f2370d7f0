//! The times of a round in the best and in the worst case that drill's own pauses allow.

use std::time::Duration;

use super::{Assume, Evidence};

/// If a pause delays the heal by more than this, the client has faced a longer outage than the user asked for.
const MAX_HEAL_DELAY: Duration = Duration::from_secs(1);

impl Evidence<'_> {
    pub(crate) fn assuming(self, assume: Assume) -> Self {
        Self { assume, ..self }
    }

    /// When the fault took effect. A pause may have delayed the timestamp of the commit.
    pub(crate) fn injection(&self) -> Duration {
        let fault = self.fault;
        match self.assume {
            Assume::Best => fault.injected,
            Assume::Worst => fault.injected.saturating_sub(self.trace.pauses.paused(fault.requested, fault.injected)),
        }
    }

    /// A connection that a sample has shown by this time was opened before the fault.
    pub(crate) fn old_connection_cutoff(&self) -> Duration {
        let fault = self.fault;
        let was_paused = !self.trace.pauses.just_before(fault.injected).is_zero();
        if self.assume == Assume::Worst && was_paused { fault.active } else { fault.injected }
    }

    pub(crate) fn since_injection(&self, at: Duration) -> Duration {
        self.since_action(self.injection(), at)
    }

    /// The time from the heal, or from the injection of a fault that is never healed.
    pub(crate) fn since_recovery_start(&self, at: Duration) -> Duration {
        let Some(healed) = self.fault.healed else { return self.since_injection(at) };
        self.since_action(healed, at) + self.hidden_recovery_time()
    }

    /// A pause right after an action may have delayed its effect, or stopped the client too before its next request.
    fn since_action(&self, action: Duration, at: Duration) -> Duration {
        let elapsed = self.trace.elapsed(action, at, self.assume);
        match self.assume {
            Assume::Best => elapsed.min(self.trace.pauses.least_since_action(action, at)),
            Assume::Worst => elapsed,
        }
    }

    /// The part of a slow recovery that a late heal may hide, because the client's backoff ran on under the fault.
    pub(crate) fn hidden_recovery_time(&self) -> Duration {
        let Some(healed) = self.fault.healed else { return Duration::ZERO };
        match self.assume {
            Assume::Best => Duration::ZERO,
            Assume::Worst => self.overrun(healed).min(self.trace.pauses.paused(self.fault.requested, healed)),
        }
    }

    /// Whether a late heal excuses what follows `--down`. In a longer outage, a client may back off further or give up.
    pub(crate) fn is_excused_by_late_heal(&self) -> bool {
        let Some(completed) = self.fault.heal_completed else { return false };
        let longest_pause = self.trace.pauses.longest(self.fault.requested, completed);
        self.assume == Assume::Best && self.overrun(completed).min(longest_pause) > MAX_HEAL_DELAY
    }

    /// How much longer than `--down` the fault may have lasted by this time.
    pub(crate) fn overrun(&self, at: Duration) -> Duration {
        at.saturating_sub(self.assuming(Assume::Worst).injection() + self.fault.down)
    }
}
