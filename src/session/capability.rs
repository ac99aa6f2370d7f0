//! Additions to protocol 5. A host announces those that it has, so the protocol number does not need to change.

use serde::{Deserialize, Serialize};

use super::protocol::Request;
use crate::fault::{FaultRequest, Kind, OpenConnections, PeerSpec};

/// Something that release cef9f62 would reject or silently ignore.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Capability {
    Doctor,
    ExtendedChecks,
    Flap,
    KeepConnections,
    /// `later` in an `outcome` request, and `require-hits` in an injection.
    PendingOutcomes,
    /// The `outcome` request, and `key` and `separate` in requests.
    Outcomes,
    Quorum,
    /// `scope` in an `inject` request.
    Scope,
    /// `--except`, and peers with a /0 prefix.
    Selectors,
    Slow,
    /// The `strict` request.
    Strict,
    /// `container`, `pod` and `pid` in requests, and faults without a peer.
    Targets,
    /// `status` and `heal` cover faults that the host cannot parse.
    UnrecognizedFaults,
}

impl Capability {
    const ALL: [Self; 13] = [
        Self::Doctor,
        Self::ExtendedChecks,
        Self::Flap,
        Self::KeepConnections,
        Self::PendingOutcomes,
        Self::Outcomes,
        Self::Quorum,
        Self::Scope,
        Self::Selectors,
        Self::Slow,
        Self::Strict,
        Self::Targets,
        Self::UnrecognizedFaults,
    ];

    fn name(self) -> &'static str {
        match self {
            Self::Doctor => "doctor",
            Self::ExtendedChecks => "extended-checks",
            Self::Flap => "flap",
            Self::KeepConnections => "keep-connections",
            Self::PendingOutcomes => "later",
            Self::Outcomes => "outcomes",
            Self::Quorum => "quorum",
            Self::Scope => "scope",
            Self::Selectors => "selectors",
            Self::Slow => "slow",
            Self::Strict => "strict",
            Self::Targets => "targets",
            Self::UnrecognizedFaults => "unrecognized-faults",
        }
    }

    /// Describes the feature for an error message.
    pub(super) fn feature(self) -> &'static str {
        match self {
            Self::Doctor => "remote `doctor`",
            Self::ExtendedChecks => "this node's health check settings (check type, credentials or server-name)",
            Self::Flap => "flapping in a session",
            Self::KeepConnections => "--open-connections keep",
            Self::PendingOutcomes => "a pending outcome",
            Self::Outcomes => "the outcome of a fault",
            Self::Quorum => "`quorum` in a session",
            Self::Scope => "--scope",
            Self::Selectors => "--except and /0 peers",
            Self::Slow => "slow faults",
            Self::Strict => "--strict",
            Self::Targets => "containers, pods and pids in a session",
            Self::UnrecognizedFaults => "listing or healing `keep` faults and kinds of later releases",
        }
    }
}

/// The reply to [`Request::Capabilities`].
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Capabilities {
    pub(crate) version: String,
    /// Strings, because a newer host announces names that this release does not know.
    capabilities: Vec<String>,
}

impl Capabilities {
    pub(crate) fn own() -> Self {
        let capabilities = Capability::ALL.map(|capability| capability.name().into()).into();
        Self { version: env!("CARGO_PKG_VERSION").into(), capabilities }
    }

    pub(crate) fn has(&self, capability: Capability) -> bool {
        self.capabilities.iter().any(|name| name == capability.name())
    }
}

/// The capability that a host needs for this request, if any.
pub(super) fn needed_for(request: &Request) -> Option<Capability> {
    match request {
        Request::Doctor => Some(Capability::Doctor),
        Request::Quorum {} => Some(Capability::Quorum),
        Request::Strict {} => Some(Capability::Strict),
        Request::Prepare(part) => needed_for_fault(part.fault.as_ref()?),
        Request::Capabilities
        | Request::Hello { .. }
        | Request::Clock
        | Request::Commit { .. }
        | Request::Count { .. }
        | Request::Health {}
        | Request::Relay {}
        | Request::Delegate {}
        | Request::Public => None,
    }
}

/// Returns the newest one, because a host that has it also has the older ones.
fn needed_for_fault(request: &FaultRequest) -> Option<Capability> {
    let uses_selectors = !request.except.is_empty() || request.peers.iter().any(PeerSpec::is_every_host);
    match needed_for_kind(request.kind) {
        None | Some(Capability::KeepConnections) if uses_selectors => Some(Capability::Selectors),
        needed => needed,
    }
}

fn needed_for_kind(kind: Kind) -> Option<Capability> {
    match kind {
        Kind::DeadProcess(OpenConnections::Keep) => Some(Capability::KeepConnections),
        Kind::DeadProcess(OpenConnections::Fin | OpenConnections::Reset)
        | Kind::DeadHost
        | Kind::Hush
        | Kind::HungProcess(_)
        | Kind::Unreachable(_)
        | Kind::Lossy(_)
        | Kind::Rebooted => None,
        Kind::Slow(_) => Some(Capability::Slow),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn a_newer_host_may_announce_unknown_names() {
        let reply = json!({"version": "9.0.0", "capabilities": ["teleport", "slow"]});
        let announced: Capabilities = from_value(reply).unwrap();
        let known: Vec<_> = Capability::ALL.into_iter().filter(|capability| announced.has(*capability)).collect();
        assert_eq!(known, [Capability::Slow]);
    }

    #[test]
    fn a_fault_needs_the_newest_capability_that_it_uses() {
        let keep = Kind::DeadProcess(OpenConnections::Keep);
        let slow = json!("slow:delay=1ms");
        for (fault, expected) in [
            (json!({"kind": "dead-host", "peers": ["10.0.0.1"]}), None),
            (json!({"kind": "dead-host", "peers": ["0.0.0.0/0:53"]}), Some(Capability::Selectors)),
            (
                json!({"kind": "dead-host", "peers": ["10.0.0.0/8"], "except": ["10.0.0.1"]}),
                Some(Capability::Selectors),
            ),
            (json!({"kind": keep, "peers": ["10.0.0.1:80"]}), Some(Capability::KeepConnections)),
            (json!({"kind": keep, "peers": ["0.0.0.0/0:80"]}), Some(Capability::Selectors)),
            (json!({"kind": slow, "peers": ["0.0.0.0/0:53"]}), Some(Capability::Slow)),
            (json!(null), None),
        ] {
            let request = from_value(json!({"do": "prepare", "fault": fault, "gone": []})).unwrap();
            assert_eq!(needed_for(&request), expected, "{fault}");
        }
    }
}
