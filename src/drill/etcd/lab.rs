//! The lab of one drill. Its own guard removes it even if drill is killed.

use std::path::PathBuf;
use std::sync::atomic::AtomicBool;

use anyhow::Result;

use crate::cleanup::cancel::CancelToken;
use crate::cleanup::guard::{CleanupAction, Guard};
use crate::cluster::wait_for_lab;
use crate::lab::{self, Layout, Options, OwnerLock, PRIVATE_PREFIX};

const MEMBERS: u8 = 3;
/// Without it, a member that returns from a partition forces an election, which would disturb the next round.
const PRE_VOTE: &str = "--pre-vote=true";

/// How the lab differs from the default. It applies to every round.
pub(crate) struct LabConditions {
    pub(crate) binary: Option<PathBuf>,
}

pub(super) struct PrivateLab {
    pub(super) name: String,
    pub(super) version: Option<String>,
    guard: Guard,
    /// Dropped after the guard has exited.
    lock: Option<OwnerLock>,
}

impl PrivateLab {
    pub(super) fn start(conditions: &LabConditions) -> Result<Self> {
        let name = format!("{PRIVATE_PREFIX}{:08x}", fastrand::u32(..));
        let mut private = Self { name, version: None, guard: Guard::start()?, lock: None };
        private.guard.add(private.removal())?;
        private.lock = Some(OwnerLock::acquire(&private.name)?);

        let options = Options {
            layout: Layout::new(&private.name, MEMBERS, false)?,
            heartbeat: None,
            etcd: conditions.binary.clone(),
            etcd_flags: vec![PRE_VOTE.into()],
        };
        let never = AtomicBool::new(false);
        let made = lab::up(&options, &never)?;
        // The advice around the cause is for a lab that stays.
        wait_for_lab(&private.name, &made, &never).map_err(|error| made.check_members().err().unwrap_or(error))?;
        private.version = made.etcd.version;
        Ok(private)
    }

    fn removal(&self) -> CleanupAction {
        CleanupAction::RemoveLab(self.name.clone())
    }
}

impl Drop for PrivateLab {
    /// After an error, the guard tries again and reports it.
    fn drop(&mut self) {
        if self.removal().execute(None, &CancelToken::new()).is_ok() {
            let _ = self.guard.done(&self.removal());
        }
    }
}
