//! Finds out whether a fault has ended early.

pub(super) mod escape;
pub(super) mod read_back;
pub(super) mod scope;
pub(super) mod verdict;
