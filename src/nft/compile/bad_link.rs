//! The packets that a slow or lossy fault skips: those that cross no link, and those that another target handles.

use std::net::IpAddr;

use ipnet::IpNet;

use super::{Compiler, Family, Ip, Key, Set, Stmt, sets};

/// The sets of [`NetnsFacts::peers_on_links`](crate::fault::NetnsFacts::peers_on_links).
const ON_LINKS: [&str; 2] = ["on_links4", "on_links6"];
/// The sets of [`LeftToOtherTargets`](crate::fault::LeftToOtherTargets).
const SOURCES: [&str; 2] = ["other_sources4", "other_sources6"];
const DESTINATIONS: [&str; 2] = ["other_destinations4", "other_destinations6"];

impl Compiler<'_> {
    /// The conditions that match the skipped packets in a table of this family. Adds the sets that they need.
    pub(super) fn skipped_on_bad_link(&self, family: Family, table_sets: &mut Vec<Set>) -> Vec<Vec<Stmt>> {
        let mut matches = Vec::new();
        for ip in Ip::BOTH {
            let (source, destination) = match (family, ip) {
                (Family::Inet | Family::Netdev | Family::Bridge, _) => (ip.saddr(), ip.daddr()),
                (Family::Arp, Ip::V4) => (Key::ArpSaddr, Key::ArpDaddr),
                (Family::Arp | Family::Ip | Family::Ip6, _) => continue,
            };
            let mut declare = |names, addresses: &[IpAddr]| {
                let nets: Vec<_> = addresses.iter().copied().map(IpNet::from).collect();
                let set = sets::addresses(ip.name(names), ip, &nets)?;
                table_sets.push(set);
                Some(ip.name(names))
            };
            let is_in = |key: &Key, set| Stmt::In(vec![key.clone()], set);
            let left_to_others = &self.facts.left_to_others;
            matches.extend(declare(SOURCES, &left_to_others.sources).map(|set| vec![is_in(&source, set)]));
            matches
                .extend(declare(DESTINATIONS, &left_to_others.destinations).map(|set| vec![is_in(&destination, set)]));
            if let Some(peers) = declare(ON_LINKS, &self.facts.peers_on_links) {
                let own = ip.name(sets::OWN);
                matches.push(vec![is_in(&source, peers), is_in(&destination, own)]);
                matches.push(vec![is_in(&source, own), is_in(&destination, peers)]);
            }
        }
        matches
    }
}
