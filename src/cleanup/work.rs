//! `$PLAYDEAD_WORK`: a temporary directory that the commands of a run share, and that the guard removes.

use std::fs::{self, DirBuilder, Permissions};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt, lchown};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use nix::unistd::geteuid;

use super::cancel::CancelToken;
use super::guard::{CleanupAction, Guard};
use crate::id::ProcessId;
use crate::linux::process;
use crate::linux::process::privilege::Privilege;

const PREFIX: &str = "playdead-run-";
const SHIMS_SUFFIX: &str = "-shims";
const OPEN_SUBDIRECTORY: &str = "work";

pub(crate) struct WorkDirectory {
    path: PathBuf,
    /// If set, `$PLAYDEAD_WORK` is a world-writable subdirectory, because a container may run as any user. Its parent has
    /// mode 0700, so other users of the host cannot reach it.
    pub(crate) is_for_containers: bool,
    /// The names of directories to create in `$PLAYDEAD_WORK`, with the same access.
    pub(crate) subdirectories: Vec<String>,
}

impl WorkDirectory {
    /// The random suffix keeps other users from creating the directory first.
    pub(crate) fn choose() -> Self {
        let name = format!("{PREFIX}{}-{:08x}", std::process::id(), fastrand::u32(..));
        Self { path: std::env::temp_dir().join(name), is_for_containers: false, subdirectories: Vec::new() }
    }

    /// The path of a directory for the programs that drill puts at the front of a command's PATH.
    pub(crate) fn choose_for_shims() -> Result<PathBuf> {
        Ok(std::path::absolute(format!("{}{SHIMS_SUFFIX}", Self::choose().value()))?)
    }

    /// Also true for that of another run.
    pub(crate) fn is_for_shims(path: &Path) -> bool {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        name.starts_with(PREFIX) && name.ends_with(SHIMS_SUFFIX)
    }

    /// The directories that `runner` has given to a running command. A command can change its environment, so each
    /// must be in `$TMPDIR`, be named after the runner, and belong to the command's user unless it has shims.
    pub(crate) fn of_command(runner: ProcessId, command: ProcessId) -> Vec<PathBuf> {
        let Some(status) = process::status(command) else { return Vec::new() };
        let prefix = format!("{PREFIX}{runner}-");
        let environment = process::strings(command, "environ").join(":");

        let mut directories = Vec::new();
        for name in environment.split(['/', ':']).filter(|name| name.starts_with(&prefix)) {
            let path = std::env::temp_dir().join(name);
            let owner = if Self::is_for_shims(&path) { geteuid().as_raw() } else { status.ruid };
            if path.symlink_metadata().is_ok_and(|metadata| metadata.is_dir() && metadata.uid() == owner) {
                directories.push(path);
            }
        }
        directories
    }

    /// Whether the path lies in a work directory of this process.
    pub(crate) fn is_in_any_of_this_run(path: &Path) -> bool {
        let prefix = format!("{PREFIX}{}-", std::process::id());
        path.iter().any(|name| name.to_string_lossy().starts_with(&prefix))
    }

    /// Creates the directory, accessible only to the user who runs the commands.
    pub(crate) fn create(&self, guard: &Guard, privilege: &Privilege) -> Result<()> {
        create_guarded(&self.path, guard)?;

        let shared = self.shared_part(self.path.clone());
        let mut inner: Vec<_> = self.subdirectories.iter().map(|name| shared.join(name)).collect();
        if self.is_for_containers {
            inner.insert(0, shared);
        }
        for directory in &inner {
            fs::create_dir(directory)?;
            let mode = if self.is_for_containers { 0o777 } else { 0o700 };
            fs::set_permissions(directory, Permissions::from_mode(mode))?;
        }

        // The user must not be able to enter before the last change.
        if let Some(user) = privilege.user() {
            for directory in inner.iter().chain([&self.path]) {
                lchown(directory, Some(user.uid.as_raw()), Some(user.gid.as_raw()))?;
            }
        }
        Ok(())
    }

    /// Removes the directory before the end of the run. After an error, the guard tries again and reports it.
    pub(crate) fn remove(&self, guard: &Guard) {
        let remove = CleanupAction::Remove(self.path.clone());
        if guard.is_pending(&remove) && remove.execute(None, &CancelToken::new()).is_ok() {
            let _ = guard.done(&remove);
        }
    }

    /// The path without the symbolic links in `$TMPDIR`. A command could replace the last component, so that stays.
    pub(crate) fn real_path(&self) -> Result<PathBuf> {
        Ok(self.shared_part(std::env::temp_dir().canonicalize()?.join(self.path.file_name().unwrap_or_default())))
    }

    fn shared_part(&self, directory: PathBuf) -> PathBuf {
        if self.is_for_containers { directory.join(OPEN_SUBDIRECTORY) } else { directory }
    }

    /// The name of the environment variable that passes the directory to a local command.
    pub(crate) const VARIABLE: &str = "PLAYDEAD_WORK";

    /// The value of [`VARIABLE`](Self::VARIABLE).
    pub(crate) fn value(&self) -> String {
        self.shared_part(self.path.clone()).display().to_string()
    }
}

/// Creates a directory with mode 0700, which the guard removes.
pub(crate) fn create_guarded(path: &Path, guard: &Guard) -> Result<()> {
    let remove = CleanupAction::Remove(path.to_owned());
    guard.add(remove.clone())?;
    if let Err(error) = DirBuilder::new().mode(0o700).create(path) {
        // An existing directory does not belong to this run, so the guard must not remove it.
        guard.done(&remove)?;
        return Err(error).with_context(|| format!("cannot create {}", path.display()));
    }
    Ok(())
}
