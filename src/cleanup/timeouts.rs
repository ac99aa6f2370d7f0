//! How long a process gets to exit, whether it is a command, its leftover or a service.

use std::time::Duration;

/// Time between SIGTERM and SIGKILL.
pub(super) const TERM_GRACE_PERIOD: Duration = Duration::from_secs(2);
/// Maximum time to wait for an exit after SIGKILL. Freeing much memory or waiting for a disk can take seconds.
pub(super) const KILL_TIMEOUT: Duration = Duration::from_secs(10);
