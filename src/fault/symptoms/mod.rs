//! What clients observe under each kind of failure, and how observations are judged.

pub mod expect;
pub mod observation;
pub mod signature;
pub mod verdict;
