//! The reply to `capabilities`, which is also the greeting of every session that playdead starts.
//!
//! Both ends of such a session must have the same [`Version`]. No other code asks what the other end supports.

use anyhow::{Result, bail};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::error::Missing;

/// A digest of the types that cross a session. tests/unprivileged/protocol.rs computes it.
const PROTOCOL: u32 = 0xd286_f9a7;

/// Listed in docs/json.md, for clients.
const CAPABILITIES: [&str; 12] = [
    "doctor",
    "extended-checks",
    "flap",
    "later",
    "outcomes",
    "quorum",
    "scope",
    "selectors",
    "slow",
    "strict",
    "targets",
    "unrecognized-faults",
];

/// Every release must be able to read this from every other.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Version {
    version: String,
    /// Tells builds between two releases apart.
    protocol: Option<u32>,
}

impl Version {
    fn own() -> Self {
        Self { version: env!("CARGO_PKG_VERSION").into(), protocol: Some(PROTOCOL) }
    }

    /// Fails with [`Missing`] unless this is the own version. `runner` is what runs the other end.
    pub(super) fn require_own(&self, runner: &str) -> Result<()> {
        let own = Self::own();
        if *self == own {
            return Ok(());
        }
        let build = if self.version == own.version { "another build of " } else { "" };
        bail!(Missing::new(format!(
            "{runner} runs {build}playdead {}, but this is playdead {}; install the same version in both places",
            self.version, own.version
        )))
    }
}

pub(crate) fn capabilities() -> Value {
    let mut reply = json!(Version::own());
    reply["capabilities"] = json!(CAPABILITIES);
    reply
}
