//! Divides the traffic of a slow or lossy fault between its targets, so that it affects each packet once.
//!
//! Healing one target therefore also heals the traffic that it handled for the others.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use crate::fault::{Direction, FaultRequest, ResolvedPeer, is_single};

/// The traffic that other targets of the same fault handle.
///
/// A target that is a peer handles its own packets. If both ends are such targets, the sender does, unless the fault
/// affects only the packets to the peers.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeftToOtherTargets {
    /// Packets from these addresses.
    pub sources: Box<[IpAddr]>,
    /// Packets to these addresses.
    pub destinations: Box<[IpAddr]>,
}

impl LeftToOtherTargets {
    /// Divides a fault's traffic between targets that have these addresses, and returns one value for each target.
    /// `peers` are the peers that all targets have in common.
    pub(crate) fn divide(request: &FaultRequest, peers: &[ResolvedPeer], targets: &[Vec<IpAddr>]) -> Vec<Self> {
        let are_peers: Vec<_> = targets.iter().map(|own| handles_own_packets(request, peers, own, targets)).collect();
        // Each machine of a Vagrant rig has 10.0.2.15, for example.
        let is_unique = |address: &IpAddr| targets.iter().filter(|own| own.contains(address)).count() == 1;
        let unique: Vec<Vec<_>> = targets.iter().map(|own| own.iter().copied().filter(is_unique).collect()).collect();
        let of = |index: usize| {
            let others = (0..targets.len()).filter(|other| *other != index && are_peers[*other]);
            let addresses: Box<[_]> = others.flat_map(|other| &unique[other]).copied().collect();
            let direction = request.direction;
            let is_sender = are_peers[index] && direction.from();
            Self {
                sources: if direction.from() { addresses.clone() } else { Box::default() },
                destinations: if direction.to() && !is_sender { addresses } else { Box::default() },
            }
        };
        (0..targets.len()).map(of).collect()
    }
}

/// Whether the rules of the target with the addresses `own` match all of its packets that the other targets' rules do.
fn handles_own_packets(
    request: &FaultRequest,
    peers: &[ResolvedPeer],
    own: &[IpAddr],
    targets: &[Vec<IpAddr>],
) -> bool {
    let affects_all_traffic = request.direction == Direction::Both && request.with.is_empty();
    if request.peers.is_empty() {
        return affects_all_traffic;
    }
    let contains = |peer: &ResolvedPeer, addresses: &[IpAddr]| addresses.iter().any(|one| peer.net.contains(one));
    // A prefix excludes the target's own addresses, so its packets match only by their other end.
    let matches_own_packets = |peer: &ResolvedPeer| {
        let has_all_targets = || targets.iter().all(|addresses| contains(peer, addresses));
        is_single(&peer.net)
            || peer.is_every_host()
            || (affects_all_traffic && peer.ports.is_none() && has_all_targets())
    };
    let matching: Vec<_> = peers.iter().filter(|peer| contains(peer, own)).collect();
    !matching.is_empty() && matching.into_iter().all(matches_own_packets)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fault::{Kind, Shape, parse_peers};

    /// For the targets 10.0.0.1 to 10.0.0.3, lists the last octets of the sources and destinations that each one skips.
    fn divided(peers: &str, direction: Direction) -> Vec<String> {
        let request = FaultRequest::new(Kind::Slow(Shape::default()), parse_peers(peers).unwrap_or_default());
        let request = FaultRequest { direction, ..request };
        let peers: Vec<_> = request.peers.iter().flat_map(|peer| peer.known_addresses().unwrap()).collect();
        let targets = [1, 2, 3].map(|octet| vec![[10, 0, 0, octet].into(), [10, 0, 2, 15].into()]);
        let octets = |all: &[IpAddr]| all.iter().map(|one| one.to_string().replace("10.0.0.", "")).collect::<String>();
        let describe = |one: &LeftToOtherTargets| format!("{}>{}", octets(&one.sources), octets(&one.destinations));
        LeftToOtherTargets::divide(&request, &peers, &targets).iter().map(describe).collect()
    }

    #[test]
    fn a_target_that_is_a_peer_handles_its_own_packets() {
        assert_eq!(divided("10.0.0.1,10.0.0.2", Direction::From), ["2>", "1>", "12>"]);
        assert_eq!(divided("10.0.0.1,10.0.0.2", Direction::To), [">2", ">1", ">12"]);
        assert_eq!(divided("10.0.0.1,10.0.0.2:80", Direction::Both), ["2>", "1>", "12>12"]);
        assert_eq!(divided("10.0.0.9", Direction::Both), [">"; 3]);
    }

    #[test]
    fn a_prefix_or_a_fault_without_peers_is_divided_only_if_each_sender_matches_all_of_its_packets() {
        for peers in ["10.0.0.0/24", ""] {
            assert_eq!(divided(peers, Direction::Both), ["23>", "13>", "12>"]);
            assert_eq!(divided(peers, Direction::From), [">"; 3]);
        }
        assert_eq!(divided("10.0.0.0/24:80", Direction::Both), [">"; 3]);
        assert_eq!(divided("10.0.0.2/31", Direction::Both), [">"; 3]);
    }
}
