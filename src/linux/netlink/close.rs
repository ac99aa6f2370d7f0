//! Closes sockets whose `close` would wait for an RCU grace period, which takes 10 to 20 ms.

use std::io::IoSlice;
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::net::UnixDatagram;

use nix::sys::socket::{ControlMessage, MsgFlags, sendmsg};

/// Has a kernel worker close the socket, so that neither this call nor the exit of the process waits.
///
/// Sending `socket` and `receiver` to `receiver` creates a reference cycle, which the kernel's garbage collector for
/// Unix sockets then closes. If that collector is synchronous, as on older kernels, or if a step fails, this is an
/// ordinary `close`.
pub(in crate::linux) fn close_in_background(socket: OwnedFd) {
    let Ok((sender, receiver)) = UnixDatagram::pair() else { return };
    let descriptors = [receiver.as_raw_fd(), socket.as_raw_fd()];
    let rights = [ControlMessage::ScmRights(&descriptors)];
    let _ = sendmsg::<()>(sender.as_raw_fd(), &[IoSlice::new(&[0])], &rights, MsgFlags::empty(), None);
    drop((socket, receiver));
    // Closing a Unix socket starts the collector, so this one comes last.
    drop(sender);
}
