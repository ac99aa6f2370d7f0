//! Additions to protocol 5. A host announces those that it has, so the protocol number does not need to change.

use serde::{Deserialize, Serialize};

use super::check::{Access, Check, HttpPaths};
use super::node::Node;
use super::protocol::{HealthQuery, Part, Request};
use crate::fault::{FaultRequest, Kind, OpenConnections, PeerSpec};

/// Something that release cef9f62 would reject or silently ignore.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Capability {
    Doctor,
    ExtendedChecks,
    Flap,
    KeepConnections,
    Quorum,
    /// `--except`, and peers with a /0 prefix.
    Selectors,
    Slow,
    /// `container`, `pod` and `pid` in requests, and faults without a peer.
    Targets,
    /// `status` and `heal` cover faults that the host cannot parse.
    UnrecognizedFaults,
}

impl Capability {
    const ALL: [Self; 9] = [
        Self::Doctor,
        Self::ExtendedChecks,
        Self::Flap,
        Self::KeepConnections,
        Self::Quorum,
        Self::Selectors,
        Self::Slow,
        Self::Targets,
        Self::UnrecognizedFaults,
    ];

    fn name(self) -> &'static str {
        match self {
            Self::Doctor => "doctor",
            Self::ExtendedChecks => "extended-checks",
            Self::Flap => "flap",
            Self::KeepConnections => "keep-connections",
            Self::Quorum => "quorum",
            Self::Selectors => "selectors",
            Self::Slow => "slow",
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
            Self::Quorum => "`quorum` in a session",
            Self::Selectors => "--except and /0 peers",
            Self::Slow => "slow faults",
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

    pub(super) fn has(&self, capability: Capability) -> bool {
        self.capabilities.iter().any(|name| name == capability.name())
    }
}

/// The capability that a host needs for this request, if any.
pub(super) fn needed_for(request: &Request) -> Option<Capability> {
    match request {
        Request::Doctor => Some(Capability::Doctor),
        Request::Quorum {} => Some(Capability::Quorum),
        Request::Health(HealthQuery { members, .. }) => {
            members.iter().any(has_extended_check).then_some(Capability::ExtendedChecks)
        }
        Request::Prepare(Part { fault, .. }) => needed_for_fault(fault.as_ref()?),
        Request::Capabilities
        | Request::Hello { .. }
        | Request::Clock
        | Request::Commit { .. }
        | Request::Count { .. }
        | Request::Hold {}
        | Request::Relay {}
        | Request::RelayedQuorum {}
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

fn has_extended_check(node: &Node) -> bool {
    let is_basic = matches!(
        node.check,
        None | Some(Check::Etcd | Check::Zookeeper | Check::Tcp | Check::Http(HttpPaths::Quorum(_)))
    );
    !is_basic || node.access != Access { tls: node.access.tls.clone(), ..Access::default() }
}
