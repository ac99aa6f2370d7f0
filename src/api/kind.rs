//! The public fault kinds. They are frozen, because callers match on them exhaustively. A new kind is added to the
//! internal [`fault::Kind`], and exposed as a constructor of [`Fault`](super::Fault).

use std::fmt;
use std::str::FromStr;

use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::fault::{self, Code, Loss, LossScope};

/// The failure that a fault simulates. See `docs/look-up/options.md`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// The host lost power: all its traffic is dropped.
    DeadHost,
    /// The process crashed on a running host: new connections are refused and open ones are closed.
    DeadProcess(OpenConnections),
    /// Hides the exit of a process that you kill yourself: clients see silence instead of a close or refusal.
    Hush,
    /// The process hangs: connections are accepted and data is acknowledged, but replies are dropped. The value is the
    /// listen backlog; `None` uses the listener's own if it is local, and a default otherwise.
    HungProcess(Option<u32>),
    /// A router rejects packets with an ICMP error.
    Unreachable(Code),
    /// A link drops some packets or connections.
    Lossy(Loss),
    /// The host rebooted: open connections are reset when they next send, and new ones work.
    Rebooted,
}

impl Kind {
    /// Every variant, with default options.
    pub const PLAIN: [Self; 7] = [
        Self::DeadHost,
        Self::DeadProcess(OpenConnections::Fin),
        Self::Hush,
        Self::HungProcess(None),
        Self::Unreachable(Code::Host),
        Self::Lossy(Loss { per_myriad: 2000, scope: LossScope::Packet }),
        Self::Rebooted,
    ];

    /// Returns the kind with this subcommand name, with default options.
    pub fn plain(verb: &str) -> Option<Self> {
        Self::PLAIN.into_iter().find(|kind| kind.verb() == verb)
    }

    /// Returns the name of the kind's subcommand.
    pub fn verb(self) -> &'static str {
        self.internal().verb()
    }

    /// Whether this is a process fault, whose peers need a port.
    pub fn needs_port(self) -> bool {
        self.internal().needs_port()
    }

    /// Whether the fault rejects packets on the peer's behalf.
    pub fn refuses(self) -> bool {
        self.internal().refuses()
    }

    /// Whether ARP and neighbour discovery for the peer fail too.
    pub fn affects_neighbours(self) -> bool {
        self.internal().affects_neighbours()
    }

    pub(super) fn internal(self) -> fault::Kind {
        match self {
            Self::DeadHost => fault::Kind::DeadHost,
            Self::DeadProcess(open) => fault::Kind::DeadProcess(open.internal()),
            Self::Hush => fault::Kind::Hush,
            Self::HungProcess(backlog) => fault::Kind::HungProcess(backlog),
            Self::Unreachable(code) => fault::Kind::Unreachable(code),
            Self::Lossy(loss) => fault::Kind::Lossy(loss),
            Self::Rebooted => fault::Kind::Rebooted,
        }
    }

    fn from_internal(kind: fault::Kind) -> Option<Self> {
        Some(match kind {
            fault::Kind::DeadHost => Self::DeadHost,
            fault::Kind::DeadProcess(fault::OpenConnections::Fin) => Self::DeadProcess(OpenConnections::Fin),
            fault::Kind::DeadProcess(fault::OpenConnections::Reset) => Self::DeadProcess(OpenConnections::Reset),
            fault::Kind::DeadProcess(fault::OpenConnections::Keep) | fault::Kind::Slow(_) => return None,
            fault::Kind::Hush => Self::Hush,
            fault::Kind::HungProcess(backlog) => Self::HungProcess(backlog),
            fault::Kind::Unreachable(code) => Self::Unreachable(code),
            fault::Kind::Lossy(loss) => Self::Lossy(loss),
            fault::Kind::Rebooted => Self::Rebooted,
        })
    }
}

/// Formats the kind as `KIND[:OPTIONS]`.
impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.internal().fmt(f)
    }
}

impl FromStr for Kind {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        Self::from_internal(text.parse()?).ok_or(())
    }
}

/// Parses `KIND[:OPTIONS]`. Options that have a default on the command line may be omitted.
impl<'de> Deserialize<'de> for Kind {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let kind = fault::Kind::deserialize(deserializer)?;
        Self::from_internal(kind).ok_or_else(|| D::Error::custom(format!("playdead::Kind has no variant for {kind}")))
    }
}

impl Serialize for Kind {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.internal().serialize(serializer)
    }
}

/// How a dead process's open connections are closed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[cfg_attr(feature = "cli", derive(clap::ValueEnum))]
pub enum OpenConnections {
    /// Send FIN, or RST if the process has unread data, as `kill -9` does.
    Fin,
    /// Always send RST.
    Reset,
}

impl OpenConnections {
    /// Returns the name used on the command line.
    pub fn name(self) -> &'static str {
        self.internal().name()
    }

    fn internal(self) -> fault::OpenConnections {
        match self {
            Self::Fin => fault::OpenConnections::Fin,
            Self::Reset => fault::OpenConnections::Reset,
        }
    }
}
