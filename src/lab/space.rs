//! Checks the disk before a lab starts. On a full disk, a member can exit much later, which looks like a lost quorum.

use std::path::Path;

use anyhow::{Result, ensure};
use nix::sys::statvfs::statvfs;

use super::nodes::FILES;

/// etcd preallocates two WAL files of 64,000,000 bytes each. The rest is for its database and its log.
const BYTES_PER_MEMBER: u64 = 129_000_000;
const MIB: u64 = 1 << 20;

/// Fails unless the labs' file system has space for this many more members.
pub(crate) fn check_disk_space(members: usize) -> Result<()> {
    let Some(free) = free_bytes() else { return Ok(()) };
    let needed = BYTES_PER_MEMBER * members as u64;
    ensure!(
        free >= needed,
        "not enough disk space in {FILES}: etcd needs {} MiB, but {} MiB are free; free some space",
        needed.div_ceil(MIB),
        free / MIB
    );
    Ok(())
}

/// `None` if the file system reports no size, as ramfs does.
fn free_bytes() -> Option<u64> {
    let disk = Path::new(FILES).ancestors().find_map(|directory| statvfs(directory).ok())?;
    (disk.blocks() > 0).then(|| disk.blocks_available() * disk.fragment_size())
}
