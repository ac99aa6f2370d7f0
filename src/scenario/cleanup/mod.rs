//! Makes sure that commands end and real failures are undone, also after a signal or a crash.

pub(super) mod cancel;
pub(super) mod guard;
pub(super) mod job;
mod watchdog;
