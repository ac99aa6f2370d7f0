//! Learns from fanotify(7) which files a command writes.
//!
//! Each command has a mount namespace of its own, and the marks are on that namespace's mounts. So no other process
//! causes an event, and none is lost because its process has exited. A container has other mounts, and is not seen.
//! Such marks do not report directories, links, removals or renames. To detect renames, the watch keeps the most
//! recently written files open, and reads their paths again.

use std::collections::{BTreeSet, VecDeque};
use std::fs::{self, File};
use std::os::fd::AsFd;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use anyhow::{Context, Result, ensure};
use nix::errno::Errno;
use nix::fcntl::AT_FDCWD;
use nix::sys::fanotify::{EventFFlags, Fanotify, FanotifyEvent, InitFlags, MarkFlags, MaskFlags};
use nix::sys::stat::fstat;
use procfs_core::net::UnixNetEntries;
use procfs_core::process::MountInfo;

use super::file::{open_path, path_of};
use super::process::file_limit::allow_more_files;
use super::process::{self, has_own_root, mounts};
use super::thread::lock;
use crate::id::ProcessId;

/// A read that has left events in the queue returns at least this many.
const FULL_READ: usize = 100;
const DELETED: &str = " (deleted)";
/// How many files one watch keeps open to detect renames.
const MAX_FOLLOWED: usize = 128;

pub(crate) struct WriteWatch {
    group: Fanotify,
    mount_points: Vec<PathBuf>,
    /// Least recently written first.
    followed: Mutex<VecDeque<FollowedFile>>,
}

/// A written file that may still be renamed.
struct FollowedFile {
    /// Opened in playdead's mount namespace. An event's descriptor loses its mount point when the command ends.
    descriptor: File,
    device_and_inode: (u64, u64),
}

impl FollowedFile {
    /// `None` unless `path` still leads to `written`.
    fn open(path: &Path, written: impl AsFd) -> Option<Self> {
        let descriptor = open_path(path).ok()?;
        let device_and_inode = identify(written)?;
        if identify(&descriptor)? == device_and_inode { Some(Self { descriptor, device_and_inode }) } else { None }
    }

    fn is_removed(&self) -> bool {
        fstat(&self.descriptor).is_ok_and(|status| status.st_nlink == 0)
    }
}

impl WriteWatch {
    pub(crate) fn new() -> Result<Self> {
        allow_more_files();
        let unlimited = InitFlags::FAN_UNLIMITED_QUEUE | InitFlags::FAN_UNLIMITED_MARKS;
        let group = Fanotify::init(
            InitFlags::FAN_CLOEXEC | InitFlags::FAN_NONBLOCK | unlimited,
            EventFFlags::O_RDONLY | EventFFlags::O_CLOEXEC | EventFFlags::O_NONBLOCK | EventFFlags::O_LARGEFILE,
        )
        .context("cannot use fanotify")?;
        let mounts = mounts(Path::new("/proc/self")).context("cannot list the mounts")?;
        let mount_points = mounts.into_iter().filter(holds_files).map(|mount| mount.mount_point).collect();
        Ok(Self { group, mount_points, followed: Mutex::default() })
    }

    /// Watches the mount namespace of this thread. The events have whole paths only while the result is open.
    pub(crate) fn add_current_namespace(&self) -> Result<File> {
        let namespace = File::open("/proc/thread-self/ns/mnt")?;
        let is_own = namespace.metadata()?.ino() != fs::metadata("/proc/self/ns/mnt")?.ino();
        ensure!(is_own, "the command has no mount namespace of its own");

        let flags = MarkFlags::FAN_MARK_ADD | MarkFlags::FAN_MARK_MOUNT;
        for path in &self.mount_points {
            match self.group.mark(flags, MaskFlags::FAN_MODIFY | MaskFlags::FAN_CLOSE_WRITE, AT_FDCWD, Some(path)) {
                // The mount is gone, or is another user's FUSE.
                Ok(()) | Err(Errno::ENOENT | Errno::EACCES) => {}
                Err(errno) => return Err(errno).with_context(|| format!("cannot watch {}", path.display())),
            }
        }
        Ok(namespace)
    }

    /// Adds the files written since the last call, and the current names of the followed ones.
    /// `should_follow` selects the files to keep open for later renames.
    pub(crate) fn take_written(
        &self,
        written: &mut BTreeSet<PathBuf>,
        should_follow: impl Fn(&Path) -> bool,
    ) -> Result<()> {
        let followed = &mut *lock(&self.followed);
        for file in std::mem::take(followed) {
            // Checked first, so that a file is never dropped before its last name has been read.
            let is_removed = file.is_removed();
            written.extend(current_path(&file.descriptor));
            if !is_removed {
                followed.push_back(file);
            }
        }

        loop {
            let events = match self.group.read_events() {
                Err(Errno::EAGAIN) => return Ok(()),
                events => events.context("cannot read fanotify's events")?,
            };
            for file in events.iter().filter_map(FanotifyEvent::fd) {
                if let Some(path) = current_path(file)
                    && should_follow(&path)
                    && let Some(opened) = FollowedFile::open(&path, file)
                {
                    follow(followed, opened);
                }
                // Read the path again, because the file may have been renamed before `open`.
                written.extend(current_path(file));
            }
            // A command that writes in a loop would never leave the queue empty.
            if events.len() < FULL_READ {
                return Ok(());
            }
        }
    }
}

fn follow(followed: &mut VecDeque<FollowedFile>, file: FollowedFile) {
    followed.retain(|other| other.device_and_inode != file.device_and_inode);
    if followed.len() == MAX_FOLLOWED {
        followed.pop_front();
    }
    followed.push_back(file);
}

fn identify(file: impl AsFd) -> Option<(u64, u64)> {
    fstat(file).ok().map(|status| (status.st_dev, status.st_ino))
}

fn current_path(file: impl AsFd) -> Option<PathBuf> {
    file_behind(&path_of(&file))
}

fn holds_files(mount: &MountInfo) -> bool {
    let path = &mount.mount_point;
    let is_of_kernel = ["/proc", "/sys", "/dev"].iter().any(|root| path.starts_with(root));
    let is_empty = matches!(mount.fs_type.as_str(), "nsfs" | "autofs");
    mount.mount_options.contains_key("rw") && !is_empty && (!is_of_kernel || path.starts_with("/dev/shm"))
}

/// The path of the regular file or FIFO that this link in `/proc/PID/fd` stands for.
fn file_behind(link: &Path) -> Option<PathBuf> {
    let path = fs::read_link(link).ok()?;
    if !path.is_absolute() || path.starts_with("/proc") || path.starts_with("/sys") {
        return None;
    }
    let kind = fs::metadata(link).ok()?.file_type();
    if !kind.is_file() && !kind.is_fifo() {
        return None;
    }
    Some(path.to_str().and_then(|text| text.strip_suffix(DELETED)).map_or(path.clone(), PathBuf::from))
}

/// What causes no event while a process uses it: its Unix sockets, and the files that it has open for writing, such as
/// locks and mapped databases. Empty for a container.
pub(crate) fn held_by(pid: ProcessId) -> Vec<PathBuf> {
    if has_own_root(pid) {
        return Vec::new();
    }
    let mut paths = Vec::new();
    for link in fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten() {
        if link.metadata().is_ok_and(|link| !link.permissions().readonly()) {
            paths.extend(file_behind(&link.path()));
        }
    }

    let own_sockets: BTreeSet<_> = process::sockets(pid).into_iter().map(|inode| u64::from(inode.0)).collect();
    let listed = process::parse(pid, "net/unix").map_or_default(|UnixNetEntries(entries)| entries);
    for socket in listed.into_iter().filter(|socket| own_sockets.contains(&socket.inode)) {
        let directory = Path::new("/proc").join(pid.to_string()).join("cwd");
        paths.extend(socket.path.and_then(|path| directory.join(path).canonicalize().ok()));
    }
    // A memfd has a path too.
    paths.retain(|path| path.exists());
    paths
}
