//! Examines a TCP socket whose connection was reset or has timed out. `sock_diag` does not list such a socket.
//!
//! The socket belongs to another program, so nothing here may read its data or its error.

use std::os::fd::{AsFd, AsRawFd};

use nix::libc;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use socket2::Socket;

use crate::linux::netlink::sockets::{bytes_received, bytes_written};

/// `SO_MEMINFO`, whose first field is the memory of the receive queue.
const MEMORY_INFO: libc::c_int = 55;

pub(crate) struct EndedSocket {
    /// Whether the program has yet to receive the error.
    pub(crate) has_error: bool,
    /// Whether data or a FIN is waiting to be read.
    pub(crate) has_unread: bool,
    /// A FIN counts as one byte.
    pub(crate) received: u64,
    pub(crate) written: u64,
}

impl EndedSocket {
    /// `None` if the connection has not ended.
    pub(crate) fn examine(socket: &Socket) -> Option<Self> {
        let mut polled = [PollFd::new(socket.as_fd(), PollFlags::empty())];
        poll(&mut polled, PollTimeout::ZERO).ok()?;
        let events = polled[0].revents()?;
        if !events.contains(PollFlags::POLLHUP) {
            return None;
        }

        let info = option(socket, libc::IPPROTO_TCP, libc::TCP_INFO)?;
        let memory = option(socket, libc::SOL_SOCKET, MEMORY_INFO)?;
        Some(Self {
            has_error: events.contains(PollFlags::POLLERR),
            has_unread: memory.first_chunk() != Some(&[0; 4]),
            received: bytes_received(&info)?,
            written: bytes_written(&info, send_queue(socket)?)?,
        })
    }
}

/// The bytes that were written and never acknowledged. A reset frees them, but does not change their count.
#[expect(unsafe_code, reason = "the ioctl has no safe wrapper")]
fn send_queue(socket: &Socket) -> Option<u32> {
    let mut bytes: libc::c_int = 0;
    // SAFETY: the kernel writes one int to the address.
    let result = unsafe { libc::ioctl(socket.as_raw_fd(), libc::TIOCOUTQ, &raw mut bytes) };
    (result == 0).then_some(bytes.cast_unsigned())
}

#[expect(unsafe_code, reason = "these options have no safe wrapper")]
fn option(socket: &Socket, level: libc::c_int, name: libc::c_int) -> Option<Vec<u8>> {
    let mut value = vec![0_u8; 256];
    let mut length = libc::socklen_t::try_from(value.len()).ok()?;
    // SAFETY: the kernel writes at most `length` bytes to the buffer, which has that size.
    let result =
        unsafe { libc::getsockopt(socket.as_raw_fd(), level, name, value.as_mut_ptr().cast(), &raw mut length) };
    value.truncate(length as usize);
    (result == 0).then_some(value)
}
