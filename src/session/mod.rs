//! The caller's side of the privilege boundary: the protocol of `playdead session`, its [`Client`], and calling sudo.
//!
//! The other side is `session_server`, a higher layer, because it needs `ops`.

mod client;
pub(crate) mod engines;
pub(crate) mod protocol;
pub(crate) mod sudo;
mod version;

pub(crate) use client::{Client, REPLY_TIMEOUT};
pub(crate) use version::capabilities;
