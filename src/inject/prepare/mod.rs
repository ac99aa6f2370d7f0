//! Turns a request for a fault or a partition into approved plans.
//!
//! These are the steps around `plan` that have effects: resolving names, querying container engines, moving a scope's
//! processes and starting a delay line.

pub(super) mod fault;
mod forwarded;
pub(super) mod itself;
pub(super) mod members;
pub(super) mod partition;
pub(super) mod published;
