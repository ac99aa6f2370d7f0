//! Reads faults, and the facts that rules are compiled for, from the kernel.

pub(super) mod active;
pub(super) mod counters;
pub(super) mod document;
pub(super) mod facts;
pub(super) mod nftables;
pub(super) mod survey;
pub(super) mod tables;
