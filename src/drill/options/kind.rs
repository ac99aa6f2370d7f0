//! The failures of a drill of one peer.

use serde::{Deserialize, Serialize};
use strum::IntoStaticStr;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, IntoStaticStr)]
#[cfg_attr(feature = "cli", derive(clap::ValueEnum))]
#[strum(serialize_all = "kebab-case")]
pub(crate) enum DrillKind {
    /// Close open connections and refuse new ones, as after `kill -9`.
    DeadProcess,
    /// Accept connections but never reply, as after SIGSTOP.
    HungProcess,
    /// Drop all packets, as if the cable were unplugged.
    DeadHost,
    /// Drop the packets of open connections for good, as a NAT does that has lost its state.
    Forgotten,
    /// Hang, drop all packets, then reset the connections from before.
    PowerCycle,
    /// Delay all packets.
    Slow,
    /// Start the client while the server of --server is dead.
    StartAlone,
    /// Kill the server of --server, while its ports accept and close connections like a proxy.
    DeadBehindProxy,
}

impl DrillKind {
    pub(crate) const DEFAULT: [Self; 5] =
        [Self::DeadProcess, Self::HungProcess, Self::DeadHost, Self::Forgotten, Self::PowerCycle];

    /// These join the default with `--server`.
    pub(crate) const ONLY_FOR_SERVER: [Self; 2] = [Self::StartAlone, Self::DeadBehindProxy];

    /// The failures of one peer that are not also the name of a fault.
    pub(crate) const COMPOSED: [Self; 2] = [Self::Forgotten, Self::PowerCycle];

    pub(crate) fn name(self) -> &'static str {
        self.into()
    }

    pub(crate) fn is_healed(self) -> bool {
        self != Self::Forgotten
    }

    /// Whether the peer never answers on the old connections again.
    pub(crate) fn loses_connections(self) -> bool {
        matches!(self, Self::Forgotten | Self::PowerCycle)
    }

    /// Whether the peer can still serve the client under the fault.
    pub(crate) fn leaves_peer_usable(self) -> bool {
        matches!(self, Self::Forgotten | Self::Slow)
    }

    /// Whether a client without a timeout can wait forever under the fault.
    pub(crate) fn can_hang_client(self) -> bool {
        !self.is_dead_process() && self != Self::Slow
    }

    /// Whether the peer's process is dead throughout, so that a connection is refused or closed at once.
    pub(crate) fn is_dead_process(self) -> bool {
        matches!(self, Self::DeadProcess | Self::StartAlone | Self::DeadBehindProxy)
    }

    /// A client that starts without its server may wait for it in silence.
    pub(crate) fn must_be_noticed(self) -> bool {
        self != Self::StartAlone
    }

    /// Whether the server of `--server` is really killed or frozen.
    pub(crate) fn acts_on_server(self) -> bool {
        self.is_dead_process() || matches!(self, Self::HungProcess | Self::PowerCycle)
    }
}
