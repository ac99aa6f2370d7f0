//! Sockets and devices that carry packets, and lookups of names and logins.

pub(crate) mod ended_socket;
pub mod resolve;
pub(crate) mod source_port;
pub mod ssh_logins;
pub mod tap;
pub mod tcp_kill;
pub mod tcp_resend;
pub mod veth;
