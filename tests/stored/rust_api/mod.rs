//! Uses the whole documented Rust API.
//!
//! Matches and struct patterns are exhaustive on purpose: a new variant or field breaks callers, and must break this.

mod faults;
mod flaps_and_quorum;
mod scopes;
mod strict;
mod witnesses;
