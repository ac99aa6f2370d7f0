//! The only effects: sockets and namespaces. This layer knows no kinds of fault.

pub mod cgroup;
pub mod child;
pub mod conntrack;
pub mod container;
pub mod distance;
pub mod file;
pub mod machine;
pub mod nat;
mod netlink;
pub mod netns;
pub mod nft;
pub(crate) mod output;
pub mod pod;
pub mod privilege;
pub mod process;
pub(crate) mod pty;
pub mod resolve;
pub mod route;
pub mod session;
pub mod sockets;
pub mod sysctl;
pub mod tap;
pub mod tcp_kill;
pub mod tcp_resend;
pub mod thread;
pub mod timer;
pub mod users;
pub mod veth;

use std::io;

use nix::errno::Errno;

/// The kernel's words for an error, without Rust's "(os error N)".
pub fn reason(error: &io::Error) -> String {
    error.raw_os_error().map_or_else(|| error.to_string(), |errno| Errno::from_raw(errno).desc().to_owned())
}

/// Whether this process has run out of file descriptors or memory.
pub fn is_out_of_resources(error: &anyhow::Error) -> bool {
    error.chain().any(|cause| {
        let from_io = cause.downcast_ref().and_then(io::Error::raw_os_error).map(Errno::from_raw);
        matches!(from_io.or(cause.downcast_ref().copied()), Some(Errno::EMFILE | Errno::ENFILE | Errno::ENOMEM))
    })
}
