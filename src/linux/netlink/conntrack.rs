//! Lists the TCP connections that conntrack tracks in a namespace.

use anyhow::{Context, Error, Result};
use nix::errno::Errno;

use super::nft::Nft;
use crate::error::{Missing, is_of};
use crate::linux::netns::NetNs;
use crate::linux::sysctl;
pub use crate::nft::encode::TrackedConnection;
use crate::nft::encode::{parse_established, parse_tracked, request_connections};

/// Returns the established TCP connections that are tracked in `ns`, both local and forwarded. Empty if the kernel
/// lacks that listing, or if playdead is unprivileged, as in a dry run.
///
/// # Errors
/// When the namespace cannot be entered, or the listing fails for another reason.
pub(in crate::linux) fn established(ns: &NetNs) -> Result<Vec<TrackedConnection>> {
    list(ns, parse_established)
}

/// Like [`established`], but also returns the connections that are opening or closing.
pub(crate) fn in_any_state(ns: &NetNs) -> Result<Vec<TrackedConnection>> {
    list(ns, parse_tracked)
}

fn list(ns: &NetNs, parse: fn(&[u8]) -> Option<TrackedConnection>) -> Result<Vec<TrackedConnection>> {
    // Querying a kernel without conntrack would load the module.
    if sysctl::get(ns, "netfilter/nf_conntrack_count")?.is_none_or(|count| count == "0") {
        return Ok(Vec::new());
    }
    match Nft::open(ns)?.list(&request_connections(), parse) {
        Err(error) if is_unavailable(&error) => Ok(Vec::new()),
        listed => listed.context("cannot list the tracked connections"),
    }
}

fn is_unavailable(error: &Error) -> bool {
    is_of::<Missing>(error) || matches!(error.downcast_ref(), Some(Errno::EINVAL | Errno::EOPNOTSUPP))
}
