//! Checks the disk before a lab starts. On a full disk, a member can exit much later, which looks like a lost quorum.

use std::path::Path;

use anyhow::{Result, ensure};

use super::nodes::FILES;
use crate::linux::file::free_bytes;

/// etcd preallocates two WAL files of 64,000,000 bytes each. The rest is for its database and its log.
const BYTES_PER_MEMBER: u64 = 129_000_000;
const MIB: u64 = 1 << 20;

/// Fails unless the labs' file system has space for this many more members.
pub(crate) fn check_disk_space(members: usize) -> Result<()> {
    let Some(free) = free_bytes(Path::new(FILES)) else { return Ok(()) };
    let needed = BYTES_PER_MEMBER * members as u64;
    ensure!(
        free >= needed,
        "not enough disk space in {FILES}: etcd needs {} MiB, but {} MiB are free; free some space",
        needed.div_ceil(MIB),
        free / MIB
    );
    Ok(())
}

/// For how many more members it has space. `None` if it reports no size.
pub(crate) fn members_that_fit() -> Option<u64> {
    Some(free_bytes(Path::new(FILES))? / BYTES_PER_MEMBER)
}

/// Fails if a running member can no longer write.
pub(crate) fn require_free_space() -> Result<()> {
    ensure!(free_bytes(Path::new(FILES)).is_none_or(|free| free >= MIB), "the disk of {FILES} is full");
    Ok(())
}
