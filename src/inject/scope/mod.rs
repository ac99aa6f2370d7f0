//! Limits a fault to one program: gives it a cgroup, finds its sockets, and puts it back afterwards.
//!
//! `nft::compile::scope` has the rules.

mod evidence;
mod open_sockets;
mod program;
mod sweep;

pub(super) use self::evidence::read as read_evidence;
pub(crate) use self::evidence::{contacts, find_escape};
pub(super) use self::open_sockets::record as record_open_sockets;
pub(crate) use self::program::Program;
pub(crate) use self::sweep::sweep;
