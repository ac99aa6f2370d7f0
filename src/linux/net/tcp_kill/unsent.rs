//! Ends the connections on which a local peer has unsent data. A forged FIN would lose that data.

use std::collections::BTreeSet;
use std::net::Shutdown;

use super::wire::send_as_forged;
use crate::id::Inode;
use crate::linux::process;

/// Shuts down sockets as if their processes were killed: the kernel sends the pending data and then FIN, all tagged as
/// forged. Skips sockets that cannot be duplicated, and those with their own mark, on which routing may depend. Returns
/// the inodes of the others.
pub fn finish(inodes: &BTreeSet<Inode>) -> BTreeSet<Inode> {
    let mut finished = BTreeSet::new();
    for (inode, socket) in process::copies(inodes) {
        let is_unmarked = socket.mark().is_ok_and(|own| own == 0);
        if is_unmarked && send_as_forged(&socket).and_then(|()| socket.shutdown(Shutdown::Both)).is_ok() {
            finished.insert(inode);
        }
    }
    finished
}
