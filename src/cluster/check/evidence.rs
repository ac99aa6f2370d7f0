//! Whether a health check may affect the cluster that it observes.
//!
//! An active request, such as a linearizable read, can change what the cluster does and hide a bug. A scenario's
//! background checks are therefore passive by default. A step checks actively only to resolve a role, or to test
//! `quorum`, `no-quorum`, `leader`, `not-leader` or `steady`.

use serde::{Deserialize, Serialize};

/// How a check finds out whether there is a quorum.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Evidence {
    /// With any request, including one that takes part in the cluster's protocol, such as a linearizable read.
    #[default]
    Active,
    /// Only from the member's own state, which can lag.
    Passive,
}

impl Evidence {
    pub(crate) fn is_active(self) -> bool {
        self == Self::Active
    }
}
