//! Traffic that passes through a namespace, and the neighbouring namespaces that it comes from.

use anyhow::Result;

use super::target::{NetnsTarget, everywhere};
use crate::fault::NetnsFacts;
use crate::linux::net::veth::Links;

/// Whether the peers' traffic can pass through the namespace. That takes two devices, and peers on other hosts.
pub(in crate::inject) fn passes_traffic(facts: &NetnsFacts) -> bool {
    facts.joins_devices() && facts.here.is_empty()
}

/// The namespaces to which these links lead, except for those that cannot be opened.
pub(in crate::inject) fn linked(links: &Links) -> Result<impl Iterator<Item = NetnsTarget>> {
    Ok(everywhere()?.filter_map(Result::ok).filter(|other| links.lead_to(&other.ns)))
}
