//! The processes that hold sockets, as far as playdead may inspect them.

use std::collections::HashMap;

use serde::{Deserialize, Serialize};

use crate::id::{Inode, ProcessId};
use crate::inject::evidence::witness::name::Witness;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SocketProcess {
    pub(crate) pid: ProcessId,
    pub(crate) name: String,
    /// Whether it is this process or has started it.
    pub(crate) is_caller: bool,
}

impl SocketProcess {
    pub(crate) fn witness(&self) -> Witness {
        Witness::process(self.pid, &self.name)
    }
}

pub(crate) type SocketProcesses = HashMap<Inode, SocketProcess>;
