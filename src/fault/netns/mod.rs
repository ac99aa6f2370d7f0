//! The properties of a namespace and its kernel that rules depend on.

pub(super) mod dead_devices;
pub(super) mod delay_line;
pub(super) mod device;
pub(super) mod facts;
pub(super) mod other_targets;
pub(super) mod socket_owner;
pub(super) mod support;
