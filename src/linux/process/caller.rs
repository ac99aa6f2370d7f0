//! Limits a root session to changing the processes and sockets of its caller.

use std::sync::OnceLock;

use nix::unistd::Uid;

use crate::error::Missing;
use crate::id::ProcessId;

enum Caller {
    User(Uid),
    /// With the advice for the error message.
    Unknown(String),
}

/// Unset unless this process acts for a less privileged one.
static CALLER: OnceLock<Caller> = OnceLock::new();

/// From now on, this process changes only what belongs to `caller`. If that user is unknown, it changes nothing, and
/// errors end with `advice`.
pub(crate) fn restrict_to(caller: Option<Uid>, advice: String) {
    CALLER.get_or_init(|| caller.map_or(Caller::Unknown(advice), Caller::User));
}

/// Whether this process may change what this user owns.
pub(super) fn may_act_for(owner: Uid) -> bool {
    CALLER.get().is_none_or(|caller| matches!(caller, Caller::User(user) if *user == owner))
}

/// Whether this process may change the other one. A setuid program does not belong to the user who started it.
pub(crate) fn may_change(pid: ProcessId) -> bool {
    if CALLER.get().is_none() {
        return true;
    }
    let ids = super::users::user_ids(pid);
    !ids.is_empty() && ids.into_iter().map(Uid::from_raw).all(may_act_for)
}

/// Like [`may_change`], with the reason.
pub(crate) fn check_may_change(pid: ProcessId) -> Result<(), Missing> {
    match CALLER.get() {
        _ if may_change(pid) => Ok(()),
        Some(Caller::Unknown(advice)) => {
            Err(Missing::new(format!("a root session moves no process for an unknown caller; {advice}")))
        }
        _ => Err(Missing::new(format!("process {pid} belongs to another user")).use_sudo()),
    }
}
