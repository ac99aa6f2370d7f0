//! The messages between a controlling playdead and a remote `playdead session`, one JSON line each.
//!
//! Both ends have the same version, so these types can change freely.

use std::net::IpAddr;
use std::time::Duration;

use anyhow::Result;
use serde::{Deserialize, Serialize};

use crate::error::ErrorReport;
use crate::fault::partition::shares::NodeFacts;
use crate::fault::{Fault, MacAddresses, Name, Note, Overrides, PartitionExtent, Proto, ResolvedPeer, ResolvedRequest};
use crate::inject::CommitResult;

#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(tag = "do", rename_all = "kebab-case", rename_all_fields = "kebab-case")]
pub(crate) enum Request {
    /// Returns [`Hello`]. Later replies call the session's namespace by this name.
    Hello { name: String },
    /// Returns the monotonic clock in nanoseconds.
    Clock,
    /// Compiles a part and lets the kernel validate it. Returns [`PrepareReply`].
    Prepare(Box<Part>),
    /// Commits the prepared part at this time of the remote monotonic clock. Returns [`Committed`].
    Commit { at_ns: u64 },
    /// Returns the packets that a fault of this session has matched, and optionally heals it.
    Count { name: Name, heal: bool },
    /// Returns the view of a member from its own namespace. `cluster::HealthQuery` has the fields.
    Health {},
    /// Announces that an unprivileged playdead on the same host sends the requests, and runs the container engines.
    Relay {},
    /// Runs an operation for that playdead. `ops::Call` has the fields.
    Delegate {},
    /// The `quorum` request of docs/json.md.
    Quorum {},
    /// Returns the version. See `session::version`.
    Capabilities,
    /// Makes the session strict.
    Strict {},
    /// Returns the findings of `playdead doctor`.
    Doctor,
    /// One of the other requests in docs/json.md.
    #[serde(other)]
    Public,
}

impl Request {
    /// A scheduled commit must outlive its controller, but an operation such as a long probe must not.
    pub(crate) fn ends_with_caller(&self) -> bool {
        matches!(self, Self::Public | Self::Quorum {} | Self::Delegate {})
    }
}

/// What the root session tells an unprivileged playdead without being asked.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
#[serde(tag = "notice", rename_all = "kebab-case")]
pub(crate) enum Notice {
    /// A fault may have ended, because flapping is over or another process has replaced it.
    Woken,
    /// A terminating signal, such as that of `playdead heal`, has healed the faults.
    Interrupted,
    /// The session's output has ended. The client generates this notice itself.
    Closed,
}

/// One host's part of a fault on several hosts.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct Part {
    /// `None` if the part only removes the partitions in `gone`.
    pub(crate) rules: Option<PartRules>,
    /// Partitions to remove, because another host replaces its share of them.
    pub(crate) gone: Vec<Name>,
    /// Replaces the fault's lifetime, because the fault may cut the connection that would heal it.
    pub(crate) lease: Duration,
    /// Replaces the fault's own setting.
    pub(crate) allow_lockout: bool,
    /// See [`Fault::allows_no_hits`].
    pub(crate) allows_no_hits: bool,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) enum PartRules {
    Fault(ResolvedRequest),
    Share(Share),
}

/// One host's share of a partition. It is not a whole [`Fault`], because root must not get one unchecked.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Share {
    pub(crate) name: Name,
    /// Whether the name is derived, and must still be free at the commit.
    pub(crate) needs_free_name: bool,
    pub(crate) blocked: Vec<ResolvedPeer>,
    pub(crate) macs: MacAddresses,
    pub(crate) proto: Proto,
    pub(crate) partition: Option<PartitionExtent>,
    pub(crate) overrides: Overrides,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Hello {
    /// Its name is empty.
    pub(crate) facts: NodeFacts,
    pub(crate) namespace: String,
    /// The active shares of partitions, with the addresses that each blocks.
    pub(crate) partitions: Vec<(Name, Vec<IpAddr>)>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct PrepareReply {
    /// As text for `nft -f`. Empty if the part only removes faults.
    pub(crate) rules: String,
    pub(crate) fault: Fault,
    pub(crate) notes: Vec<Note>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Committed {
    /// The time of the commit, by the remote monotonic clock.
    pub(crate) at_ns: u64,
    pub(crate) result: CommitResult,
    pub(crate) notes: Vec<Note>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(untagged)]
pub(crate) enum Reply<T> {
    // Must come first: if `T` is an `Option`, a reply without `ok` would also match `Done`.
    Failed(ErrorReport),
    Done { ok: T },
}

impl<T> Reply<T> {
    pub(crate) fn new(result: Result<T>) -> Self {
        match result {
            Ok(ok) => Self::Done { ok },
            Err(error) => Self::Failed(ErrorReport::from(&error)),
        }
    }

    pub(crate) fn into_result(self) -> Result<T> {
        match self {
            Self::Done { ok } => Ok(ok),
            Self::Failed(report) => Err(report.into()),
        }
    }
}

/// A time of the monotonic clock as it is sent.
pub(crate) fn nanos(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, from_value, json};

    use super::*;
    use crate::error::Exit;

    fn request(message: Value) -> Request {
        from_value(message).unwrap()
    }

    #[test]
    fn an_error_is_not_read_as_an_empty_result() {
        let read = |reply| from_value::<Reply<Option<u8>>>(reply).unwrap().into_result();
        assert_eq!(read(json!({"ok": null})).unwrap(), None);
        assert_eq!(read(json!({"ok": 7, "id": 1})).unwrap(), Some(7));
        for code in [1, 2, 4] {
            let error = read(json!({"error": "no", "code": code})).unwrap_err();
            assert_eq!(error.to_string(), "no");
            assert_eq!(Exit::of_error(&error).code(), code);
        }
    }

    #[test]
    fn only_a_scheduled_commit_and_its_steps_outlive_the_caller() {
        for name in ["inject", "a-later-request", "quorum", "delegate"] {
            assert!(request(json!({"do": name, "peers": []})).ends_with_caller(), "{name}");
        }
        for message in [
            json!({"do": "hello", "name": "a"}),
            json!({"do": "clock"}),
            json!({"do": "prepare", "gone": [], "lease": [1, 0], "allow-lockout": false, "allows-no-hits": false}),
            json!({"do": "commit", "at-ns": 1}),
        ] {
            assert!(!request(message.clone()).ends_with_caller(), "{message}");
        }
    }
}
