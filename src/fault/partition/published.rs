//! The ports that a container engine publishes on its host, as peers of a share.
//!
//! A packet to such a port has the host's address in place of the container's, and the container may see the host as its
//! sender. Only the namespace that dials the port knows both ends, so its share blocks both directions.

use std::net::IpAddr;

use crate::fault::{Ports, ResolvedPeer};

/// Stored in the kernel as the comment of set elements.
const LABEL: &str = "published ports";

impl ResolvedPeer {
    pub(crate) fn published(address: IpAddr, port: u16) -> Self {
        Self { net: address.into(), ports: Some(Ports::single(port)), label: Some(LABEL.to_owned()) }
    }

    pub(crate) fn is_published(&self) -> bool {
        self.label.as_deref() == Some(LABEL)
    }
}
