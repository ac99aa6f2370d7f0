//! What the test binaries share: network namespaces, etcd labs, the binary under test, and waiting.

#![allow(missing_docs, reason = "not a published API")]

pub mod cgroup;
pub mod cli;
pub mod labs;
pub mod net;
pub mod own_etc;
pub mod own_machine;
pub mod scenarios;
