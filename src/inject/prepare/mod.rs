//! Turns a request for a fault or a partition into approved plans.

pub(super) mod fault;
mod forwarded;
mod itself;
pub(super) mod partition;
pub(super) mod published;
