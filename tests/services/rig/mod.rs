//! Set-ups that only the tests of this binary use.

pub(crate) mod clients;
pub(crate) mod engines;
pub(crate) mod hosts;
pub(crate) mod zookeeper;
