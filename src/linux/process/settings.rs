//! Reads how a process was started, and the files that it sees.

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use nix::unistd::{Gid, Uid, geteuid};

use super::privilege::with_file_ids;
use super::{status, strings};
use crate::id::ProcessId;
use crate::linux::file::{find_inside, path_of, read_regular};

/// Maximum number of files read from one directory.
const MAX_FILES: usize = 100;

/// Equal for the processes of one container, including those of `docker exec`.
pub(crate) fn mount_namespace(pid: ProcessId) -> Option<u64> {
    fs::metadata(format!("/proc/{pid}/ns/mnt")).ok().map(|namespace| namespace.ino())
}

/// The program and its arguments. A title that the process has set, as Redis does, is split at its spaces.
pub(crate) fn arguments(pid: ProcessId) -> Vec<String> {
    let mut arguments = strings(pid, "cmdline");
    arguments.retain(|argument| !argument.is_empty());
    match &arguments[..] {
        [title] => title.split_whitespace().map(Into::into).collect(),
        _ => arguments,
    }
}

/// The variables that the process was started with, as `NAME=VALUE`.
pub(crate) fn environment(pid: ProcessId) -> Vec<String> {
    strings(pid, "environ")
}

/// The text of a regular file, or of each one in a directory, at a path as the process sees it. The process chooses the
/// path, so the files are opened with its IDs. Empty files are omitted, since they may be kernel interfaces that block.
pub(crate) fn read_files(pid: ProcessId, path: &str) -> Vec<String> {
    let Ok(root) = File::open(format!("/proc/{pid}/root")) else { return Vec::new() };
    let path = fs::read_link(format!("/proc/{pid}/cwd")).unwrap_or_default().join(path);
    let text = |path: &Path| {
        let file = find_inside(&root, path).filter(|file| file.metadata().is_ok_and(|file| file.len() > 0))?;
        Some(String::from_utf8_lossy(&read_regular(&file)?).into_owned())
    };
    let read = || {
        let entries = find_inside(&root, &path).and_then(|directory| path_of(&directory).read_dir().ok());
        let entries = entries.into_iter().flatten().flatten().take(MAX_FILES);
        text(&path).into_iter().chain(entries.filter_map(|entry| text(&path.join(entry.file_name())))).collect()
    };
    as_process(pid, read).unwrap_or_default()
}

/// Runs `open` with the file permissions of the process.
fn as_process<T: Send>(pid: ProcessId, open: impl FnOnce() -> T + Send) -> Option<T> {
    let status = status(pid)?;
    let uid = Uid::from_raw(status.fuid);
    if uid == geteuid() {
        return Some(open());
    }
    let groups: Vec<_> = status.groups.into_iter().map(Gid::from_raw).collect();
    with_file_ids(uid, Gid::from_raw(status.fgid), &groups, open).ok()
}
