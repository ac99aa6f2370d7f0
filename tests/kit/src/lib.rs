//! Shared test helpers: network namespaces, etcd labs, the binary under test, and waiting.

#![allow(missing_docs, clippy::new_without_default, reason = "not a published API")]

pub mod cgroup;
pub mod cli;
pub mod counters;
pub mod flow;
pub mod isolation;
pub mod labs;
pub mod manual;
pub mod net;
pub mod nft;
pub mod own_etc;
pub mod process;
pub mod scenarios;
pub mod servers;
pub mod session;
pub mod shell;
pub mod tcp;
mod threads;
mod tier;
mod wait;

pub use testkit_macros::{extra_test, shell_modules, shell_tests, slow_test};
pub use threads::concurrently;
pub use tier::Tier;
pub use wait::{Attempt, DEADLINE, eventually, receive};
