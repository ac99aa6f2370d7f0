//! A short summary of a fault's peers, which rules out most overlaps without reading the peers from the kernel.

use std::fmt;
use std::str::FromStr;

use super::peer::{Ports, ResolvedPeer, meet};
use super::request::same_family;
use crate::fault::text::list::joined;

const ALL_PORTS: Ports = Ports { first: 0, last: u16::MAX };

/// The smallest prefix and port range that cover all peers, for each address family.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Bounds(Vec<ResolvedPeer>);

impl Bounds {
    /// Returns the bounds of these peers.
    pub fn of(peers: &[ResolvedPeer]) -> Self {
        let mut bounds: Vec<ResolvedPeer> = Vec::new();
        for peer in peers {
            let Some(bound) = bounds.iter_mut().find(|bound| same_family(bound.net, peer.net)) else {
                bounds.push(ResolvedPeer { label: None, ..peer.clone() });
                continue;
            };
            while !bound.net.contains(&peer.net)
                && let Some(wider) = bound.net.supernet()
            {
                bound.net = wider;
            }
            let widen = |(a, b): (Ports, Ports)| Ports { first: a.first.min(b.first), last: a.last.max(b.last) };
            bound.ports = bound.ports.zip(peer.ports).map(widen);
        }
        Self(bounds)
    }

    /// False only if none of `peers` overlaps a peer within the bounds.
    pub fn may_overlap(&self, peers: &[ResolvedPeer]) -> bool {
        meet(&self.0, peers)
    }
}

/// Formats `PREFIX,FIRST,LAST` for each family, separated by a space.
impl fmt::Display for Bounds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let word = |bound: &ResolvedPeer| {
            let Ports { first, last } = bound.ports.unwrap_or(ALL_PORTS);
            format!("{},{first},{last}", bound.net)
        };
        f.write_str(&joined(self.0.iter().map(word), " "))
    }
}

impl FromStr for Bounds {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        let bound = |word: &str| {
            let (net, ports) = word.split_once(',')?;
            let (first, last) = ports.split_once(',')?;
            let ports = Ports { first: first.parse().ok()?, last: last.parse().ok()? };
            Some(ResolvedPeer { net: net.parse().ok()?, ports: Some(ports), label: None })
        };
        text.split(' ').map(bound).collect::<Option<_>>().map(Self).ok_or(())
    }
}

#[cfg(test)]
mod tests {
    use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

    use ipnet::IpNet;
    use proptest::prelude::*;

    use super::*;

    /// Few distinct values, so that overlaps are common.
    fn peers() -> impl Strategy<Value = Vec<ResolvedPeer>> {
        let peer = (any::<bool>(), 0..16u8, 0..3u8, prop::option::of((1..8u16, 0..3u16)));
        let peer = peer.prop_map(|(is_v6, host, host_bits, ports)| {
            let v6 = IpAddr::from(Ipv6Addr::from(u128::MAX - u128::from(host)));
            let net = IpNet::from(if is_v6 { v6 } else { Ipv4Addr::new(10, 0, 0, host).into() });
            let net = IpNet::new(net.addr(), net.max_prefix_len() - host_bits).unwrap().trunc();
            ResolvedPeer { net, ports: ports.map(|(first, more)| Ports { first, last: first + more }), label: None }
        });
        prop::collection::vec(peer, 1..4)
    }

    proptest! {
        #[test]
        fn stored_bounds_never_hide_an_overlap(stored in peers(), new in peers()) {
            let text = Bounds::of(&stored).to_string();
            prop_assert!(text.len() <= 120);
            let may_overlap = text.parse::<Bounds>().unwrap().may_overlap(&new);
            prop_assert!(may_overlap || !meet(&stored, &new));
            if stored.len() == 1 {
                prop_assert_eq!(may_overlap, meet(&stored, &new));
            }
        }
    }
}
