//! Detects that a target has left the namespace which has its fault.

use super::target::NetnsTarget;
use crate::error::NotRunning;

/// What has happened to a target since it was opened, with a message for the user.
pub(crate) enum Departure {
    /// No traffic escapes the fault through a container that has only stopped.
    Stopped(String),
    /// The fault has ended early.
    Restarted(String),
}

impl Departure {
    pub(crate) fn of(target: &NetnsTarget) -> Option<Self> {
        let origin = &target.origin;
        Some(match target.is_replaced() {
            Ok(true) => Self::Restarted(format!("{origin} restarted with a new network namespace")),
            Ok(false) => return None,
            Err(_) if !origin.is_container() => return None,
            Err(error) if error.is::<NotRunning>() => Self::Stopped(format!("{origin} has stopped")),
            Err(error) => Self::Restarted(format!("{origin} has stopped and may have restarted ({error:#})")),
        })
    }
}
