//! Lists the TCP connections that conntrack tracks in a namespace.

use anyhow::Result;

use super::nft::Nft;
use crate::linux::netns::NetNs;
use crate::linux::sysctl;
pub use crate::nft::encode::TrackedConnection;
use crate::nft::encode::{parse_established, request_connections};

/// Returns the established TCP connections that are tracked in `ns`, both local and forwarded. Empty if the kernel
/// cannot list them.
///
/// # Errors
/// When the namespace cannot be entered.
pub(in crate::linux) fn established(ns: &NetNs) -> Result<Vec<TrackedConnection>> {
    // Querying a kernel without conntrack would load the module.
    if sysctl::get(ns, "netfilter/nf_conntrack_count")?.is_none_or(|count| count == "0") {
        return Ok(Vec::new());
    }
    Ok(Nft::open(ns)?.list(&request_connections(), parse_established).unwrap_or_default())
}
