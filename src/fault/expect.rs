//! What may be expected of a peer.

use std::fmt;
use std::str::FromStr;

use super::code::Code;
use super::every_variant::every_variant;
use super::verb;

/// What is expected of a peer: health, or one kind of failure.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Expect {
    /// Nothing is wrong.
    Alive,
    /// The machine lost its power.
    DeadHost,
    /// The process died, its machine lives.
    DeadProcess,
    /// The process is gone and its refusals are filtered.
    Hush,
    /// The process is stuck.
    HungProcess,
    /// A router refuses; with this code, or with any.
    Unreachable(Option<Code>),
    /// The machine came back without its connections.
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

    /// Everything else that may be expected; the codes only beside a code, which is never told from "any".
    pub(super) fn others(self) -> Vec<Self> {
        let kinds = KINDS.into_iter().filter(|kind| *kind != self);
        let Self::Unreachable(Some(own)) = self else { return kinds.collect() };
        let codes = Code::ALL.into_iter().filter(|code| *code != own).map(|code| Self::Unreachable(Some(code)));
        kinds.filter(|kind| *kind != Self::Unreachable(None)).chain(codes).collect()
    }
}

impl FromStr for Expect {
    type Err = String;

    /// A kind's name; `unreachable:CODE` for one code.
    fn from_str(text: &str) -> Result<Self, String> {
        let text = &*text.to_ascii_lowercase();
        if let Some((verb::UNREACHABLE, code)) = text.split_once(':') {
            return Code::from_name(code)
                .map(|code| Self::Unreachable(Some(code)))
                .ok_or_else(|| format!("unknown ICMP code; expected one of {}", Code::ALL.map(Code::name).join(", ")));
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

super::as_text::as_text!(Expect);
