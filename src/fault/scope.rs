//! Limits a fault to one program.

use std::net::SocketAddr;
use std::str::FromStr;

use derive_more::Display;
use serde::{Deserialize, Serialize};
use serde_with::{DeserializeFromStr, SerializeDisplay};

use super::kind::Proto;
use super::peer::{Host, PeerSpec};
use crate::id::ProcessId;

/// A scope is stored in a comment of at most 126 bytes, together with its ID.
const MAX_UNIT_BYTES: usize = 100;

/// The program for which the peers fail, with all of its descendants.
#[derive(Debug, Clone, PartialEq, Eq, SerializeDisplay, DeserializeFromStr, Display)]
pub enum ProgramScope {
    /// The commands that the playdead process or thread with this ID starts.
    #[display("command:{_0}")]
    Command(ProcessId),
    /// A running process.
    #[display("pid:{_0}")]
    Pid(ProcessId),
    /// A systemd system unit.
    #[display("unit:{_0}")]
    Unit(String),
}

impl ProgramScope {
    /// The value of `--scope`.
    pub fn flag_value(&self) -> String {
        if let Self::Command(_) = self { "command".into() } else { self.to_string() }
    }

    /// The subject of a message about the program.
    pub fn subject(&self) -> String {
        match self {
            Self::Command(_) => "the command".into(),
            Self::Pid(pid) => format!("process {pid}"),
            Self::Unit(unit) => format!("unit {unit}"),
        }
    }

    /// Parses a scope that names a program which is already running.
    ///
    /// # Errors
    /// Fails for anything but `pid:PID` and `unit:NAME`.
    pub fn parse_running(text: &str) -> Result<Self, String> {
        let is_known = text.starts_with("pid:") || text.starts_with("unit:");
        let host = if is_known { Some(text.parse::<PeerSpec>()?.host) } else { None };
        match host {
            Some(Host::Process(pid)) if pid != ProcessId::NONE => Ok(Self::Pid(pid)),
            Some(Host::Unit(unit)) if unit.len() <= MAX_UNIT_BYTES => Ok(Self::Unit(unit)),
            Some(Host::Unit(_)) => Err(format!("the unit name of a scope is limited to {MAX_UNIT_BYTES} bytes")),
            _ => Err(format!("invalid scope {text:?}; use command, pid:PID or unit:NAME")),
        }
    }
}

impl FromStr for ProgramScope {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let launcher = text.strip_prefix("command:").and_then(|pid| pid.parse().ok());
        launcher.map_or_else(|| Self::parse_running(text), |pid| Ok(Self::Command(pid)))
    }
}

/// A scope that refers to one run of its program.
#[derive(Debug, Clone, PartialEq, Eq, SerializeDisplay, DeserializeFromStr, Display)]
#[display("{program} {id:x}")]
pub struct ResolvedScope {
    /// The scope as requested.
    pub program: ProgramScope,
    /// Changes when a PID is reused or a unit restarts.
    pub id: u64,
}

impl FromStr for ResolvedScope {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (program, id) = text.split_once(' ').ok_or("the scope has no ID")?;
        Ok(Self { program: program.parse()?, id: u64::from_str_radix(id, 16).map_err(|error| error.to_string())? })
    }
}

/// An address and port to which a scope's program has sent packets. The fields are documented in docs/json.md.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, Display)]
#[display("{endpoint} ({})", proto.name())]
pub struct Contact {
    /// The destination of the packets.
    pub endpoint: SocketAddr,
    /// TCP or UDP.
    pub proto: Proto,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scope_survives_being_stored() {
        let longest = format!("unit:{}.service ffffffffffffffff", "x".repeat(MAX_UNIT_BYTES - 8));
        for text in ["command:7 0", "pid:4711 1a2b", "unit:app.service 9", &longest] {
            assert!(text.len() <= 126);
            assert_eq!(text.parse::<ResolvedScope>().map(|scope| scope.to_string()).as_deref(), Ok(text));
        }
    }

    #[test]
    fn only_a_pid_or_a_unit_names_a_running_program() {
        assert_eq!(ProgramScope::parse_running("unit:app"), Ok(ProgramScope::Unit("app.service".into())));
        let too_long = format!("unit:{}", "x".repeat(MAX_UNIT_BYTES));
        for text in ["", "4711", "pid:", "pid:0", "pid:-1", "pid:x", "unit:", "unit:a/b", "command:7", &too_long] {
            assert!(ProgramScope::parse_running(text).is_err(), "{text}");
        }
    }
}
