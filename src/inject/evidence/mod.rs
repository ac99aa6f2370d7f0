//! Collects what a verdict rests on. Without evidence a fault is never "tested".
//!
//! `read_back` checks that the rules lasted, `leak` that they had their effect, and `escape` that the peers are still
//! where the rules expect them. `witness` finds the programs that have hit the fault, and `verdict` judges.
//! `listed` has what is left of that without a holder.

pub(super) mod escape;
pub(super) mod leak;
pub(super) mod listed;
pub(super) mod read_back;
pub(super) mod scope;
pub(super) mod shared;
pub(super) mod surroundings;
pub(super) mod verdict;
pub(super) mod witness;
