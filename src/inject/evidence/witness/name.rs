//! How a witness is reported.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use crate::id::ProcessId;

/// A program that has hit a fault. The fields are part of the session protocol. None is set for a program in the target
/// whose socket is gone.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Witness {
    /// Its host, if its process is unknown.
    address: Option<IpAddr>,
    program: Option<String>,
    pid: Option<ProcessId>,
}

impl Witness {
    pub(super) fn process(pid: ProcessId, name: &str) -> Self {
        Self { address: None, program: Some(name.to_owned()), pid: Some(pid) }
    }

    pub(super) fn at(address: IpAddr) -> Self {
        Self { address: Some(address), ..Self::default() }
    }

    pub(in crate::inject::evidence) fn name(&self) -> Option<String> {
        match (&self.program, self.pid) {
            (Some(program), Some(pid)) => Some(format!("{} (pid {pid})", program.escape_debug())),
            _ => self.address.map(|address| format!("a program at {address}")),
        }
    }
}
