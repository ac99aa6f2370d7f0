//! Network fault injection that makes a peer of a distributed system look dead.
//!
//! A test suite injects a [`Fault`] into a network namespace, or a [`Partition`] between several, and clients observe
//! the same symptoms as in the real failure. A [`Netns`] can belong to a container, pod or process, and a fault can
//! [`Flap`]. `playdead explain KIND` lists the symptoms of each fault kind.
//!
//! Calls work from any thread and never change the caller's namespace. They also work in async programs, but may block
//! for a few milliseconds.
//!
//! # Use it in a test
//!
//! The default feature `cli` builds the command line tool, which a test suite does not need. Add the feature `quorum`
//! for `Quorum`, which waits until a cluster has recovered.
//!
//! ```toml
//! [dev-dependencies]
//! playdead = { path = "../playdead", default-features = false }
//! ```
//!
//! This is the body of a test that returns [`Result<()>`](Result):
//!
//! ```no_run
//! # fn main() -> playdead::Result<()> {
//! use playdead::{Fault, Netns};
//! use std::{io::ErrorKind, net::TcpStream, time::Duration};
//!
//! let fault = Fault::dead_host("127.0.0.9").inject(&Netns::current()?)?;
//! let server = "127.0.0.9:8000".parse().unwrap();
//! let result = TcpStream::connect_timeout(&server, Duration::from_secs(1));
//! assert_eq!(result.unwrap_err().kind(), ErrorKind::TimedOut);
//! fault.heal()
//! # }
//! ```
//!
//! If the fault had no hits or ended early, [`heal`](InjectedFault::heal) and [`finish`](InjectedFault::finish) fail,
//! and dropping the [`InjectedFault`] panics. [`require_hits(false)`](Fault::require_hits) turns this off, unless
//! `PLAYDEAD_STRICT=1` is set.
//!
//! `cargo test` runs tests as threads of one process, so they share their faults even with a [`Scope`]. Give each test
//! its own address or port, or use cargo-nextest with [`Scope::process`].
//!
//! # Privileges
//!
//! Calls require root privileges over the namespace, and the library never calls sudo. A test that uses only loopback
//! can run in a user namespace instead. Build it first, because that namespace has no network:
//!
//! ```sh
//! cargo test --no-run
//! unshare -rn sh -c 'ip link set lo up && cargo test'
//! ```
//!
//! # Internals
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
