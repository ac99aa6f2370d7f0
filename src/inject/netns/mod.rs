//! Opens target namespaces and inspects what is in them, apart from faults.

pub(super) mod containers;
pub(super) mod kernel;
pub(super) mod localhost;
pub(super) mod machine_name;
pub(super) mod processes;
pub(super) mod sockets;
pub(super) mod target;
