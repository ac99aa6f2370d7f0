//! The privilege boundary: everything that passes between a caller and a `playdead session` process.
//!
//! The protocol and its [`Client`] are a layer below `cluster`. `server` is a layer of its own, above `ops`.

mod capability;
mod client;
mod engines;

pub(crate) mod protocol;
#[cfg(feature = "cli")]
pub(crate) mod server;
pub(crate) mod sudo;

pub(crate) use capability::{Capabilities, Capability};
pub(crate) use client::{Client, REPLY_TIMEOUT};
