//! The directory of a record. Only files that the record itself created are written to.
//!
//! Other users may have write access to the location (`/tmp`, a workspace), and the recording process may be root. So
//! every file is newly created below one open directory, without following symbolic links (`openat2(2)`, Linux 5.6).

use std::fs::{self, File, Permissions};
use std::io::{self, Read};
use std::os::fd::AsFd;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::thread;

use anyhow::{Context, Result, anyhow, bail};
use nix::dir::Dir;
use nix::errno::Errno;
use nix::fcntl::{AT_FDCWD, OFlag, OpenHow, ResolveFlag, openat, openat2, renameat};
use nix::sys::stat::{Mode, mkdirat};
use nix::unistd::{Uid, UnlinkatFlags, User, setfsgid, setfsuid, unlinkat};

use crate::linux::file::path_of;
use crate::linux::thread::start_in;

/// An open directory, with its display path and its owner.
#[derive(Debug)]
pub(super) struct Folder {
    path: PathBuf,
    open: File,
    /// The user who owns the record, if another user writes it.
    owner: Option<User>,
}

impl Folder {
    /// Creates the directory if needed, using only the owner's permissions. Other users cannot read it, because it
    /// holds logs and packet captures.
    ///
    /// # Errors
    /// Fails if the directory cannot be created, belongs to another user or is not empty.
    pub(super) fn begin(path: &Path, owner: Option<User>) -> Result<Self> {
        let open = as_owner(owner.as_ref(), || make_empty(path))
            .with_context(|| format!("cannot write {}", path.display()))?;
        Ok(Self { path: path.to_owned(), open, owner })
    }

    /// Creates a file for appending and reading.
    ///
    /// # Errors
    /// Fails if the file exists or cannot be created.
    pub(super) fn create(&self, name: &str) -> Result<File> {
        self.within(name, |parent, name| Ok(new_file(parent, name)?))
    }

    /// Creates or replaces a file atomically. Returns the new file.
    ///
    /// # Errors
    /// When it cannot be written.
    pub(super) fn put(&self, name: &str, content: &mut (dyn Read + Send)) -> Result<File> {
        self.within(name, |parent, name| {
            let new = format!(".{name}");
            let remove = || unlinkat(parent, new.as_str(), UnlinkatFlags::NoRemoveDir);
            // The directory belongs to the record, so any file with this name can be removed.
            let _ = remove();
            let written = new_file(parent, &new).map_err(io::Error::from).and_then(|mut file| {
                io::copy(content, &mut file)?;
                renameat(parent, new.as_str(), parent, name)?;
                Ok(file)
            });
            if written.is_err() {
                let _ = remove();
            }
            Ok(written?)
        })
    }

    /// Removes all entries.
    pub(super) fn clear(&self) -> Result<()> {
        let remove_entries = || {
            for entry in fs::read_dir(path_of(&self.open))? {
                let entry = entry?;
                if entry.file_type()?.is_dir() {
                    fs::remove_dir_all(entry.path())?;
                } else {
                    fs::remove_file(entry.path())?;
                }
            }
            Ok(())
        };
        as_owner(self.owner.as_ref(), remove_entries).with_context(|| format!("cannot empty {}", self.path.display()))
    }

    /// Runs `act` in the parent directory of a file, and creates that directory if needed.
    fn within<T: Send>(&self, path: &str, act: impl FnOnce(&File, &str) -> Result<T> + Send) -> Result<T> {
        let (parent, name) = path.rsplit_once('/').unwrap_or((".", path));
        as_owner(self.owner.as_ref(), || act(&directory(&self.open, Path::new(parent))?, name))
            .with_context(|| format!("cannot write {}", self.path.join(path).display()))
    }
}

/// Runs `act` with the owner's file permissions, on a temporary thread because `setfsuid(2)` is per thread.
fn as_owner<T: Send>(owner: Option<&User>, act: impl FnOnce() -> Result<T> + Send) -> Result<T> {
    let Some(owner) = owner else { return act() };
    thread::scope(|scope| {
        let acting = start_in(scope, move || {
            setfsgid(owner.gid);
            setfsuid(owner.uid);
            act()
        })?;
        acting.join().map_err(|_| anyhow!("a thread panicked"))?
    })
}

/// The umask still applies to the mode.
fn new_file(parent: &File, name: &str) -> nix::Result<File> {
    let flags = OFlag::O_RDWR | OFlag::O_APPEND | OFlag::O_CREAT | OFlag::O_EXCL | OFlag::O_CLOEXEC;
    openat(parent, name, flags, Mode::S_IRUSR | Mode::S_IWUSR).map(File::from)
}

/// Opens a directory, and creates it and its parents if needed. Does not follow symbolic links, which could lead
/// anywhere.
fn directory(base: impl AsFd + Copy, path: &Path) -> nix::Result<File> {
    let flags = OFlag::O_RDONLY | OFlag::O_DIRECTORY | OFlag::O_CLOEXEC;
    let open = || openat2(base, path, OpenHow::new().flags(flags).resolve(ResolveFlag::RESOLVE_NO_SYMLINKS));
    if let (Err(Errno::ENOENT), Some(parent), Some(name)) = (open(), path.parent(), path.file_name()) {
        let parent = directory(base, if parent.as_os_str().is_empty() { Path::new(".") } else { parent })?;
        match mkdirat(&parent, name, Mode::S_IRWXU) {
            Ok(()) | Err(Errno::EEXIST) => {}
            Err(errno) => return Err(errno),
        }
    }
    open().map(File::from)
}

/// Opens or creates a directory, which must be empty and belong to the calling thread's user.
fn make_empty(path: &Path) -> Result<File> {
    let open = match directory(AT_FDCWD, path) {
        Err(Errno::ELOOP) => bail!("the path contains a symbolic link; pass the real path to --out"),
        Err(Errno::ENOTDIR) => bail!("{} is not a directory; pass a new directory to --out", path.display()),
        open => open?,
    };
    let own = setfsuid(Uid::from_raw(u32::MAX));
    if open.metadata()?.uid() != own.as_raw() {
        bail!("the directory belongs to another user; pass a new directory to --out");
    }
    if Dir::from_fd(open.try_clone()?.into())?.iter().flatten().any(|entry| ![c".", c".."].contains(&entry.file_name()))
    {
        bail!("the directory is not empty; pass a new directory to --out");
    }
    open.set_permissions(Permissions::from_mode(0o700))?;
    Ok(open)
}
