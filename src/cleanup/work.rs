//! `$PLAYDEAD_WORK`: a temporary directory that the commands of a run share, and that the guard removes.

use std::fs::DirBuilder;
use std::os::unix::fs::{DirBuilderExt, chown};
use std::path::PathBuf;

use anyhow::{Context, Result};

use super::guard::{CleanupAction, Guard};
use crate::linux::process::privilege::Privilege;

pub(crate) struct WorkDirectory(PathBuf);

impl WorkDirectory {
    /// The random suffix keeps other users from creating the directory first.
    pub(crate) fn choose() -> Self {
        Self(std::env::temp_dir().join(format!("playdead-run-{}-{:08x}", std::process::id(), fastrand::u32(..))))
    }

    /// Creates the directory, accessible only to the user who runs the commands.
    pub(crate) fn create(&self, guard: &Guard, privilege: &Privilege) -> Result<()> {
        let remove = CleanupAction::Remove(self.0.clone());
        guard.add(remove.clone())?;
        if let Err(error) = DirBuilder::new().mode(0o700).create(&self.0) {
            // An existing directory does not belong to this run, so the guard must not remove it.
            guard.done(&remove)?;
            return Err(error).with_context(|| format!("cannot create {}", self.0.display()));
        }

        if let Some(user) = privilege.user() {
            chown(&self.0, Some(user.uid.as_raw()), Some(user.gid.as_raw()))?;
        }
        Ok(())
    }

    /// The path without the symbolic links in `$TMPDIR`. A command could replace the last component, so that stays.
    pub(crate) fn real_path(&self) -> Result<PathBuf> {
        Ok(std::env::temp_dir().canonicalize()?.join(self.0.file_name().unwrap_or_default()))
    }

    /// The name of the environment variable that passes the directory to a local command.
    pub(crate) const VARIABLE: &str = "PLAYDEAD_WORK";

    /// The value of [`VARIABLE`](Self::VARIABLE).
    pub(crate) fn value(&self) -> String {
        self.0.display().to_string()
    }
}
