//! Collects what a verdict rests on. Without evidence a fault is never "tested".
//!
//! `read_back` checks that the rules lasted, `leak` that they had their effect, and `escape` that the peers are still
//! where the rules expect them. `witness` finds the programs that have hit the fault, and `verdict` judges.
//! `listed` has what is left of that without a holder.
//!
//! These early ends are not detected:
//!
//! - A target restarts, and was named by PID or vanishes again at once.
//! - A `via` node restarts, and is gone when the fault ends.
//! - The failed server restarts, and had no outgoing connection or UDP socket at the injection.
//! - The process of a `pid:` scope is replaced by one that overlaps with it, exits soon, or has other arguments or
//!   another parent.
//! - The peer's address changes and changes back, or its name stops resolving.
//! - Another process removes single peers from a very large fault, or shortens the lease while playdead is stalled.

pub(super) mod escape;
pub(super) mod leak;
pub(super) mod listed;
pub(super) mod read_back;
pub(super) mod scope;
pub(super) mod shared;
pub(super) mod surroundings;
pub(super) mod verdict;
pub(super) mod witness;
