//! System calls: namespaces, netlink, sockets and processes. This layer does not depend on the fault kinds.

pub mod container;
#[cfg(feature = "cli")]
pub(crate) mod copy_tree;
pub mod file;
pub(crate) mod namespaces;
pub mod net;
pub mod netlink;
pub mod netns;
pub mod process;
pub(crate) mod remedy;
pub mod rights;
pub mod snapshot;
pub mod sysctl;
pub mod thread;
pub mod timer;
pub(crate) mod writes;
pub(crate) mod xtables;

use std::io;
use std::net::IpAddr;
use std::os::fd::AsFd;

use nix::errno::Errno;
use nix::sys::socket::{SockaddrStorage, setsockopt, sockopt};

/// The error's message without Rust's "(os error N)".
pub fn reason(error: &io::Error) -> String {
    error.raw_os_error().map_or_else(|| error.to_string(), |errno| Errno::from_raw(errno).desc().to_owned())
}

pub(crate) fn address_of(address: &SockaddrStorage) -> Option<IpAddr> {
    let v4 = address.as_sockaddr_in().map(|address| IpAddr::V4(address.ip()));
    v4.or_else(|| address.as_sockaddr_in6().map(|address| IpAddr::V6(address.ip())))
}

/// Without `CAP_NET_ADMIN` in the initial user namespace, the size is limited to `net.core.rmem_max`.
fn set_receive_buffer(socket: &impl AsFd, bytes: usize) -> nix::Result<()> {
    setsockopt(socket, sockopt::RcvBufForce, &bytes).or_else(|_| setsockopt(socket, sockopt::RcvBuf, &bytes))
}

/// Like [`set_receive_buffer`], with the limit `net.core.wmem_max`.
fn set_send_buffer(socket: &impl AsFd, bytes: usize) -> nix::Result<()> {
    setsockopt(socket, sockopt::SndBufForce, &bytes).or_else(|_| setsockopt(socket, sockopt::SndBuf, &bytes))
}

/// Whether this process has run out of file descriptors or memory.
pub fn is_out_of_resources(error: &anyhow::Error) -> bool {
    error.chain().any(|cause| {
        let from_io = cause.downcast_ref().and_then(io::Error::raw_os_error).map(Errno::from_raw);
        matches!(from_io.or(cause.downcast_ref().copied()), Some(Errno::EMFILE | Errno::ENFILE | Errno::ENOMEM))
    })
}
