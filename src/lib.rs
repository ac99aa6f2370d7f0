//! Network fault injection that makes a peer of a distributed system look dead.
//!
//! A test suite injects a [`Fault`] into a network namespace, or a [`Partition`] between several, and clients observe
//! the same symptoms as in the real failure. A [`Netns`] can belong to a container, pod or process, and a fault can
//! [`Flap`]. `playdead explain KIND` lists the symptoms of each fault kind.
//!
//! Calls work from any thread and never change the caller's namespace. They also work in async programs, but may block
//! for a few milliseconds. They require root privileges over the namespace, as given by `sudo` or `unshare -Urn`.
//!
//! The default feature `cli` builds the command line tool. Test suites can set `default-features = false`, and add
//! the feature `quorum` for `Quorum`, which waits until a cluster has recovered.
//!
//! `ARCHITECTURE.md` in the repository describes the internal modules and their layers.
#![cfg_attr(not(feature = "cli"), allow(dead_code, unused_imports, reason = "some of it is only for the command line"))]

mod api;
mod inject;
mod shell;
mod strict;

#[doc(hidden)]
pub mod error;
#[doc(hidden)]
pub mod fault;
#[doc(hidden)]
pub mod id;
#[doc(hidden)]
pub mod linux;
#[doc(hidden)]
pub mod nft;
#[doc(hidden)]
pub mod probe;

#[cfg(feature = "cli")]
mod cleanup;
#[cfg(feature = "cli")]
#[doc(hidden)]
pub mod cli;
#[cfg(feature = "quorum")]
mod cluster;
#[cfg(feature = "cli")]
mod drill;
#[cfg(feature = "quorum")]
#[doc(hidden)]
pub mod lab;
#[cfg(feature = "quorum")]
mod mask;
#[cfg(feature = "cli")]
mod ops;
#[cfg(feature = "quorum")]
mod quorum;
#[cfg(feature = "cli")]
mod record;
#[cfg(feature = "cli")]
mod recorded_run;
#[cfg(feature = "cli")]
mod render;
#[cfg(feature = "cli")]
#[doc(hidden)]
pub mod scenario;
#[cfg(feature = "quorum")]
mod session;
#[cfg(feature = "cli")]
mod session_server;

pub use crate::fault::symptoms::observation::{Observation, Outcome, Probe};
pub use api::{
    Counters, Error, ErrorKind, Fault, FaultOutcome, Flap, InjectedFault, Itself, Netns, Partition, Result, Scope,
    SlowLink, Traffic,
};
pub use fault::{Code, Connections, Direction, Kind, Loss, LossScope, OpenConnections, Percent, Proto, Shape};
pub use ipnet::IpNet;
#[cfg(feature = "quorum")]
pub use quorum::{Quorum, QuorumStatus};
