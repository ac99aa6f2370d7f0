//! The messages between a controlling playdead and a remote `playdead session`, one JSON line each.
//!
//! Both ends must have the same protocol number. Change it if a host without a new field or rule would misjudge.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use anyhow::Result;
use serde::{Deserialize, Serialize};

use crate::error::ErrorReport;
use crate::fault::partition::shares::NodeFacts;
use crate::fault::{Fault, FaultRequest, LeftToOtherTargets, Mac, MacAddresses, Name, NoteKind, PartitionExtent};
use crate::inject::{Closed, Packets};

pub(crate) const PROTOCOL: u32 = 6;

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
    /// The `quorum` request of docs/look-up/session.md.
    Quorum {},
    /// Returns the host's version and its additions to the protocol. Release cef9f62 replies with a usage error.
    Capabilities,
    /// Makes the session strict.
    Strict {},
    /// Returns the findings of `playdead doctor`.
    Doctor,
    /// One of the other requests in docs/look-up/session.md.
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
    pub(crate) fault: Option<FaultRequest>,
    /// Partitions to remove, because another host replaces its share of them.
    pub(crate) gone: Vec<Name>,
    /// Null for a plain fault. Older controllers omit the field.
    #[serde(default = "maybe_a_share")]
    pub(crate) partition: Option<PartitionExtent>,
    #[serde(default)]
    pub(crate) allow_host_network: bool,
    /// See [`FaultRequest::separate`]. For a share, it means that the name is derived and must still be free.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) separate: bool,
    /// An older host ignores this, and then affects these packets a second time.
    #[serde(default, skip_serializing_if = "LeftToOtherTargets::is_empty")]
    pub(crate) left_to_others: LeftToOtherTargets,
    /// See [`Fault::allows_no_hits`].
    #[serde(default)]
    pub(crate) allows_no_hits: bool,
    /// See `ResolvedRequest::machines`. An older host ignores this, and blocks only the nodes' addresses.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) machines: BTreeSet<String>,
    /// The MAC addresses of a share. An older host ignores this, and blocks only the addresses that the nodes have now.
    #[serde(default, skip_serializing_if = "MacAddresses::is_empty")]
    pub(crate) macs: MacAddresses,
}

#[expect(clippy::unnecessary_wraps, reason = "serde needs the type of the field")]
fn maybe_a_share() -> Option<PartitionExtent> {
    Some(PartitionExtent::Unknown)
}

#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct Hello {
    pub(crate) protocol: u32,
    pub(crate) version: String,
    /// The routable addresses.
    pub(crate) addresses: Vec<IpAddr>,
    /// All addresses, grouped by device. Older hosts omit the field.
    #[serde(default)]
    pub(crate) devices: Option<Vec<Vec<IpAddr>>>,
    /// See [`NodeFacts::macs`]. Older hosts omit the field.
    #[serde(default)]
    pub(crate) macs: BTreeMap<IpAddr, Mac>,
    pub(crate) namespace: String,
    /// The active shares of partitions, with the addresses that each blocks.
    pub(crate) partitions: Vec<(Name, Vec<IpAddr>)>,
}

impl Hello {
    pub(crate) fn facts(&self) -> NodeFacts {
        let devices = self.devices.clone().unwrap_or_else(|| vec![self.addresses.clone()]);
        NodeFacts { namespace: Some(self.namespace.clone()), devices, macs: self.macs.clone(), ..NodeFacts::default() }
    }
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct PrepareReply {
    /// As text for `nft -f`. Empty if the part only removes faults.
    pub(crate) rules: String,
    pub(crate) fault: Fault,
    #[serde(default)]
    pub(crate) notes: Vec<String>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct Committed {
    /// The time of the commit, by the remote monotonic clock.
    pub(crate) at_ns: u64,
    pub(crate) took: Duration,
    pub(crate) closed: Closed,
    pub(crate) notes: Vec<String>,
    /// The kind of each note. Releases up to 0.4.0 send none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) note_kinds: Vec<NoteKind>,
    /// The replaced faults with their final counts.
    pub(crate) replaced: Vec<(Name, Packets)>,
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
    use crate::error::exit_code;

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
            assert_eq!(exit_code(&error), code);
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
            json!({"do": "prepare", "fault": null, "gone": []}),
            json!({"do": "commit", "at-ns": 1}),
        ] {
            assert!(!request(message.clone()).ends_with_caller(), "{message}");
        }
    }

    #[test]
    fn a_part_from_an_older_controller_may_be_a_share() {
        let partition = |part| from_value::<Part>(part).unwrap().partition;
        assert!(matches!(partition(json!({"fault": null, "gone": []})), Some(PartitionExtent::Unknown)));
        assert!(partition(json!({"fault": null, "gone": [], "partition": null})).is_none());
    }

    #[test]
    fn the_addresses_of_an_older_host_count_as_one_device() {
        let addresses = ["10.0.0.1", "10.0.1.1"];
        let mut hello =
            json!({"protocol": 5, "version": "0.1.0", "addresses": addresses, "namespace": "n", "partitions": []});
        let devices = |hello: &Value| json!(Hello::deserialize(hello).unwrap().facts().devices);
        assert_eq!(devices(&hello), json!([addresses]));

        hello["devices"] = json!([["10.0.0.1"], ["10.0.1.1"]]);
        assert_eq!(devices(&hello), hello["devices"]);
    }
}
