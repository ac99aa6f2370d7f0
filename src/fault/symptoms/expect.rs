//! The state that probes expect a peer to be in.

use std::fmt;
use std::str::FromStr;

use serde_with::{DeserializeFromStr, SerializeDisplay};

use crate::fault::kind::code::Code;
use crate::fault::kind::every_variant::every_variant;
use crate::fault::verb;

/// What is expected of a peer: health, or one kind of failure.
#[derive(Debug, Clone, Copy, PartialEq, Eq, SerializeDisplay, DeserializeFromStr)]
pub enum Expect {
    /// The peer is healthy.
    Alive,
    /// The host lost power.
    DeadHost,
    /// The process crashed on a running host.
    DeadProcess,
    /// The process has exited, and its FIN, RST and ICMP errors are dropped.
    Hush,
    /// The process hangs.
    HungProcess,
    /// A router rejects packets with this code, or with any code if `None`.
    Unreachable(Option<Code>),
    /// The host rebooted and lost its connections.
    Rebooted,
}

pub(super) const KINDS: [Expect; 7] =
    every_variant![Expect: Alive, DeadHost, DeadProcess, Hush, HungProcess, Unreachable(None), Rebooted];

impl Expect {
    /// Returns the name without an ICMP code.
    fn name(self) -> &'static str {
        match self {
            Self::Alive => "alive",
            Self::DeadHost => verb::DEAD_HOST,
            Self::DeadProcess => verb::DEAD_PROCESS,
            Self::Hush => verb::HUSH,
            Self::HungProcess => verb::HUNG_PROCESS,
            Self::Unreachable(_) => verb::UNREACHABLE,
            Self::Rebooted => verb::REBOOTED,
        }
    }

    /// Returns the alternatives to this expectation. Specific ICMP codes are alternatives only to another specific
    /// code, because a code cannot be distinguished from "any code".
    pub(in crate::fault) fn others(self) -> Vec<Self> {
        let kinds = KINDS.into_iter().filter(|kind| *kind != self);
        let Self::Unreachable(Some(own)) = self else { return kinds.collect() };
        let codes = Code::ALL.into_iter().filter(|code| *code != own).map(|code| Self::Unreachable(Some(code)));
        kinds.filter(|kind| *kind != Self::Unreachable(None)).chain(codes).collect()
    }
}

impl FromStr for Expect {
    type Err = String;

    /// Parses a kind's name, or `unreachable:CODE` for a specific code.
    fn from_str(text: &str) -> Result<Self, String> {
        let text = &*text.to_ascii_lowercase();
        if let Some((verb::UNREACHABLE, code)) = text.split_once(':') {
            return code
                .parse()
                .map(|code| Self::Unreachable(Some(code)))
                .map_err(|_| format!("unknown ICMP code; expected one of {}", Code::ALL.map(Code::name).join(", ")));
        }
        KINDS.into_iter().find(|kind| kind.name() == text).ok_or_else(|| {
            format!(
                "probes cannot verify {text:?}; expected one of {}, unreachable:CODE",
                KINDS.map(Self::name).join(", ")
            )
        })
    }
}

impl fmt::Display for Expect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Self::Unreachable(Some(code)) = self {
            return write!(f, "{}:{}", verb::UNREACHABLE, code.name());
        }
        f.write_str(self.name())
    }
}
