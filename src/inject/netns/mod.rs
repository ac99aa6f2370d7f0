//! Opens target namespaces and inspects what is in them, apart from faults.

pub(super) mod bad_link;
pub(super) mod containers;
pub(super) mod except;
pub(super) mod families;
pub(super) mod kernel;
pub(super) mod machine;
pub(super) mod processes;
pub(super) mod routing;
pub(super) mod sockets;
pub(super) mod target;
pub(super) mod transit;
