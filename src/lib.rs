//! Make a peer of a distributed system look dead, exactly.
//!
//! A test suite makes a [`Fault`] in a network namespace, or a [`Partition`] of several, and its clients see what they would
//! see of the real failure. What every kind of fault promises stands in `docs/fidelity.md`.
//!
//! Every call works from any thread, in an async program too (it may take some milliseconds), and never changes the
//! namespace of the caller. It takes root's rights over the namespace, those that `sudo` or `unshare -Urn` give.
//!
//! The command line tool is in the default feature `cli`: a test suite needs `default-features = false` only.
//!
//! # Layers
//!
//! Each uses only those before it, which `tests/unprivileged/layers` holds.
//!
//! - `error`: errors, by what they ask of the caller
//! - `fault`: what is broken, and what a client must then see. Pure
//! - `nft`: from a fault to a ruleset, and to netlink messages. Pure
//! - `linux`: the only side effects: namespaces, netlink, sockets, processes. Knows no faults
//! - `inject`: plan, commit, list, renew, heal, flap, partition
//! - `probe`: what a client sees of a peer
//! - `lab`: hosts in namespaces with real etcd
//! - `cluster`: nodes by name: where each is, its addresses, its health, who leads
//! - `ops`: the operations, on this host and on others
//! - `record`, `scenario`: what a story from a file leaves behind; read, check and play it
//! - `cli`: arguments, requests, text and JSON
#![cfg_attr(not(feature = "cli"), allow(dead_code, unused_imports, reason = "some of it is only for the command line"))]

mod api;
mod inject;

#[doc(hidden)]
pub mod error;
#[doc(hidden)]
pub mod fault;
#[doc(hidden)]
pub mod linux;
#[doc(hidden)]
pub mod nft;
#[doc(hidden)]
pub mod probe;

#[cfg(feature = "cli")]
#[doc(hidden)]
pub mod cli;
#[cfg(feature = "cli")]
mod cluster;
#[cfg(feature = "cli")]
#[doc(hidden)]
pub mod lab;
#[cfg(feature = "cli")]
mod ops;
#[cfg(feature = "cli")]
mod record;
#[cfg(feature = "cli")]
#[doc(hidden)]
pub mod scenario;

pub use api::{Counters, Error, ErrorKind, Fault, InjectedFault, Netns, Partition, Result, Traffic};
pub use fault::observation::{Observation, Outcome, Probe};
pub use fault::{Code, Connections, Direction, Kind, Loss, LossScope, OpenConnections, Proto};
pub use ipnet::IpNet;
