//! Extracts the addresses to which NAT rules send connections.

use std::collections::BTreeSet;
use std::net::IpAddr;

use anyhow::Result;

use super::NatRules;
use crate::linux::netlink::nft::Nft;
use crate::nft::encode::{Dnat, has_snat, parse_dnat, parse_elements, request_elements, xt_dnat_address};
use crate::nft::read_address;

/// The name of the iptables target, and the distance from it to the target's data (`struct xt_entry_target`).
const XT_NAME: &[u8] = b"DNAT\0";
const XT_DATA: usize = 30;

impl NatRules {
    /// The new destinations of all DNAT rules. Of an address range, only the first address is listed.
    ///
    /// # Errors
    /// Fails if a map that a rule refers to cannot be read.
    pub fn destinations(&self, nft: &Nft) -> Result<BTreeSet<IpAddr>> {
        let mut found = BTreeSet::new();
        for rule in &self.rules {
            match parse_dnat(rule) {
                Some(Dnat::Address(address)) => drop(found.insert(address)),
                Some(Dnat::Map { family, table, name, address_size }) => {
                    let messages = nft.dump(&request_elements(family, &table, &name))?;
                    let elements = messages.iter().flat_map(|message| parse_elements(message));
                    found.extend(elements.filter_map(|element| read_address(element.data.get(..address_size)?)));
                }
                None if rule.starts_with(b"nat\0") => found.extend(legacy_destinations(rule)),
                None => {}
            }
        }
        Ok(found)
    }

    /// Whether a rule can replace the source address.
    pub fn masquerade(&self) -> bool {
        [&b"masq\0"[..], b"MASQUERADE\0", b"SNAT\0"].iter().any(|name| self.contain(name))
            || self.rules.iter().any(|rule| has_snat(rule))
    }
}

fn legacy_destinations(table: &[u8]) -> impl Iterator<Item = IpAddr> {
    let targets = (0..table.len()).map(|start| &table[start..]).filter(|rest| rest.starts_with(XT_NAME));
    targets.filter_map(|target| xt_dnat_address((*target.get(XT_DATA - 1)?).into(), target.get(XT_DATA..)?))
}
