//! Finds out whether a container keeps its data when it is killed and started again.
//!
//! The files that its processes have open for writing show where the data is, whatever the server and its settings. If
//! they have none open, a tmpfs counts unless it is at one of the usual places for temporary files.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use anyhow::{Context, Result};
use procfs_core::process::MountInfo;

use super::find;
use crate::id::ProcessId;
use crate::linux::process::mounts;
use crate::linux::process::table::ProcessTable;

/// Directories that have no data, including those below them.
const SYSTEM_DIRECTORIES: [&str; 4] = ["/dev", "/proc", "/sys", "/run/secrets"];
const TEMPORARY_DIRECTORIES: [&str; 5] = ["/tmp", "/var/tmp", "/run", "/var/run", "/run/lock"];
/// The extensions of open files that are not data. A database whose journal ends in `.log` has other files open too.
const OTHER_EXTENSIONS: [&str; 4] = ["log", "out", "pid", "lock"];

/// Why the container would lose its data, as the end of a sentence about it. `None` if no loss is visible.
pub(crate) fn volatile_storage(name: &str) -> Result<Option<String>> {
    let (engine, id) = find(name)?.running_or_stopped(name)?;
    let Some(container) = engine.inspect(&[&id])?.pop() else { return Ok(None) };
    if container.host_config.auto_remove {
        return Ok(Some("runs in a --rm container".into()));
    }
    let Some(pid) = container.pid() else { return Ok(None) };

    let mounts = mounts(format!("/proc/{pid}").as_ref()).context("cannot read its mounts")?;
    let processes = ProcessTable::default().with_descendants(&[pid], |_| false);
    let used: Vec<_> = processes.into_iter().flat_map(mounts_of_data_files).collect();
    Ok(tmpfs_with_data(&mounts, &used).map(|path| format!("has its data on a tmpfs ({})", path.display())))
}

/// `used` has the IDs of the mounts with open data files.
fn tmpfs_with_data<'a>(mounts: &'a [MountInfo], used: &[i32]) -> Option<&'a Path> {
    for mount in mounts {
        let is_in_memory = ["tmpfs", "ramfs"].contains(&mount.fs_type.as_str());
        // A bind mount of a directory on the host's tmpfs outlives the container.
        if !is_in_memory || mount.root != "/" || !mount.mount_options.contains_key("rw") {
            continue;
        }

        let has_data = if used.is_empty() { is_for_data(&mount.mount_point) } else { used.contains(&mount.mnt_id) };
        if has_data {
            return Some(&mount.mount_point);
        }
    }
    None
}

fn is_for_data(path: &Path) -> bool {
    !TEMPORARY_DIRECTORIES.map(Path::new).contains(&path)
        && !SYSTEM_DIRECTORIES.iter().any(|system| path.starts_with(system))
}

/// The mount ID of each data file that the process has open for writing.
fn mounts_of_data_files(pid: ProcessId) -> Vec<i32> {
    let descriptors = fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten();
    descriptors.filter_map(|entry| mount_of_data_file(pid, entry.file_name().to_str()?.parse().ok()?)).collect()
}

fn mount_of_data_file(pid: ProcessId, descriptor: i32) -> Option<i32> {
    let link = format!("/proc/{pid}/fd/{descriptor}");
    let metadata = fs::metadata(&link).ok()?;
    if descriptor <= libc::STDERR_FILENO || !metadata.is_file() || metadata.nlink() == 0 {
        return None;
    }
    let path = fs::read_link(&link).ok()?;
    if path.extension().is_some_and(|extension| OTHER_EXTENSIONS.iter().any(|other| extension == *other)) {
        return None;
    }

    let info = fs::read_to_string(format!("/proc/{pid}/fdinfo/{descriptor}")).ok()?;
    let field = |name| info.lines().find_map(|line| line.strip_prefix(name)).map(str::trim);
    let flags = i32::from_str_radix(field("flags:")?, 8).ok()?;
    if flags & libc::O_ACCMODE == libc::O_RDONLY {
        return None;
    }
    field("mnt_id:")?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn open_files_decide_which_tmpfs_has_data_and_otherwise_its_path_does() {
        let usual = "1 0 0:1 / / rw - overlay overlay rw\n\
            2 1 0:2 / /tmp rw,nosuid - tmpfs tmpfs rw\n\
            3 1 0:3 / /dev/shm rw - tmpfs shm rw\n\
            4 1 0:4 /etcd /of-host rw shared:1 - tmpfs tmpfs rw\n\
            5 1 0:5 / /settings ro - tmpfs tmpfs ro\n";
        let with_data = format!("{usual}6 1 0:6 / /data rw - tmpfs tmpfs rw\n");
        for (mounts, used, expected) in [
            (usual, "", None),
            (usual, "1 4", None),
            (usual, "1 2", Some("/tmp")),
            (usual, "3", Some("/dev/shm")),
            (&with_data, "", Some("/data")),
            (&with_data, "1", None),
        ] {
            let used: Vec<_> = used.split_whitespace().map(|id| id.parse().unwrap()).collect();
            let mounts: Vec<_> = mounts.lines().map(|line| MountInfo::from_line(line).unwrap()).collect();
            assert_eq!(tmpfs_with_data(&mounts, &used), expected.map(Path::new), "{used:?}");
        }
    }
}
