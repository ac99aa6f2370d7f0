//! Identifies a process in the name of something that it creates, so that a later process can tell whether that is
//! abandoned.

use std::fs;
use std::os::unix::fs::MetadataExt;

use derive_more::Display;
use nix::errno::Errno;
use nix::sys::signal::kill;

use super::Stat;
use crate::id::ProcessId;

/// Its text has no underscore, and is valid in the names of images and systemd units.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Display)]
#[display("n{namespace}p{pid}t{started}")]
pub(crate) struct Owner {
    /// The inode of its PID namespace.
    namespace: u64,
    pid: ProcessId,
    started: u64,
}

impl Owner {
    pub(crate) fn this_process() -> Self {
        let pid = ProcessId::own();
        let namespace = fs::metadata("/proc/self/ns/pid").map_or_default(|namespace| namespace.ino());
        Self { namespace, pid, started: Stat::of(pid).map_or_default(|stat| stat.started) }
    }

    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (namespace, rest) = text.strip_prefix('n')?.split_once('p')?;
        let (pid, started) = rest.split_once('t')?;
        Some(Self { namespace: namespace.parse().ok()?, pid: pid.parse().ok()?, started: started.parse().ok()? })
    }

    /// False if that cannot be known, as for a process of another PID namespace.
    pub(crate) fn has_exited(self) -> bool {
        if self.namespace != Self::this_process().namespace {
            return false;
        }
        match Stat::of(self.pid) {
            Some(stat) => stat.started != self.started || stat.has_exited(),
            // With `hidepid`, /proc does not show the processes of other users.
            None => kill(self.pid.into(), None) == Err(Errno::ESRCH),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_owner_has_exited_only_if_this_namespace_shows_it() {
        let own = Owner::this_process();
        assert_eq!(Owner::parse(&own.to_string()), Some(own));
        assert!(!own.has_exited());

        let with_same_pid = Owner { started: own.started + 1, ..own };
        assert!(with_same_pid.has_exited());
        assert!(!Owner { namespace: own.namespace + 1, ..with_same_pid }.has_exited());
    }
}
