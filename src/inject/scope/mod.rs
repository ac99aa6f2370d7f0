//! Limits a fault to one program: gives it a cgroup, finds its sockets, and puts it back afterwards. A failed server
//! gets its cgroup in the same way.
//!
//! `nft::compile::scope` has the rules.
//!
//! The rules match sockets, so a `pid:` scope also affects other processes that share the program's sockets.

mod cgroups;
mod descendants;
mod identity;
mod open_sockets;
mod program;
mod servers;
mod successor;
mod sweep;

pub(super) use self::descendants::with_descendants;
pub(super) use self::identity::{cgroup_name, unique_process_key};
pub(super) use self::open_sockets::{preload as preload_open_sockets, record as record_open_sockets};
pub(crate) use self::program::Program;
pub(super) use self::servers::MovedServers;
pub(crate) use self::sweep::sweep;
