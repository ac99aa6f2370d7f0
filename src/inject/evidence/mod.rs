//! Collects what a verdict rests on. Without evidence a fault is never "tested".
//!
//! `read_back` checks that the rules lasted, `escape` that no traffic gets past intact rules, and `verdict` judges.

pub(super) mod escape;
pub(super) mod read_back;
pub(super) mod scope;
pub(super) mod verdict;
