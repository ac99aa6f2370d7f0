//! An IP address can move to another host, as a virtual one does. On a shared link, the MAC address shows who sent a
//! packet.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

/// An Ethernet address.
pub type Mac = [u8; 6];

/// The MAC addresses that are known for a fault's peers, and for the other nodes of a partition.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MacAddresses {
    /// Frames from these come from a peer, whatever their IP address.
    pub blocked: BTreeSet<Mac>,
    /// Frames from these come from this side of a partition, even with an IP address that a peer had.
    pub connected: BTreeSet<Mac>,
}

impl MacAddresses {
    /// Whether a neighbour with this link-layer address is on this side of the partition.
    pub fn is_connected(&self, address: &[u8]) -> bool {
        self.connected.iter().any(|mac| mac == address)
    }
}
