//! Parses the NAT statements in `NFT_MSG_NEWRULE` messages. Attribute numbers are from `linux/netfilter/nf_tables.h`.

use std::net::IpAddr;

use super::parse::{Attributes, family, object};
use crate::nft::Family;
use crate::nft::read_address;

/// `enum nft_nat_types`.
const SNAT: u32 = 0;
const DNAT: u32 = 1;

/// The new destination of a DNAT rule.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Dnat {
    Address(IpAddr),
    /// The data of each element starts with an address.
    Map {
        family: Family,
        table: String,
        name: String,
        address_size: usize,
    },
}

/// Recognizes the `dnat` statement and the `DNAT` target of iptables-nft.
pub fn parse_dnat(message: &[u8]) -> Option<Dnat> {
    let (number, rule) = object(message)?;
    let is_xt_dnat = |(name, data): &(String, Attributes)| name == "target" && data.text(1).as_deref() == Some("DNAT");
    if let Some((_, target)) = expressions(rule).find(is_xt_dnat) {
        return xt_dnat_address(target.u32(2)?, target.get(3)?).map(Dnat::Address);
    }
    let nat = nat_statement(rule, DNAT)?;
    let register = nat.u32(3)?;
    let address_size = if nat.u32(2)? == Family::Ip as u32 { 4 } else { 16 };
    // The last expression that loads the address register is the one that the statement uses.
    let loads = expressions(rule).filter_map(|(name, data)| match name.as_str() {
        "immediate" if data.u32(1) == Some(register) => read_address(data.inside(2).get(1)?).map(Dnat::Address),
        "lookup" if data.u32(3) == Some(register) => {
            Some(Dnat::Map { family: family(number)?, table: rule.text(1)?, name: data.text(1)?, address_size })
        }
        _ => None,
    });
    loads.last()
}

/// Whether the rule has an `snat` statement.
pub fn has_snat(message: &[u8]) -> bool {
    object(message).and_then(|(_, rule)| nat_statement(rule, SNAT)).is_some()
}

/// Reads the address from the data of an iptables `DNAT` target.
pub fn xt_dnat_address(revision: u32, data: &[u8]) -> Option<IpAddr> {
    // Revision 0 is `struct nf_nat_ipv4_multi_range_compat`.
    if revision == 0 {
        return read_address(data.get(8..12)?);
    }
    // In `struct nf_nat_range`, an IPv4 address is padded with zeros to 16 bytes.
    let address = data.get(4..20)?;
    read_address(if address[4..] == [0; 12] { &address[..4] } else { address })
}

fn nat_statement(rule: Attributes<'_>, kind: u32) -> Option<Attributes<'_>> {
    expressions(rule).find(|(name, data)| name == "nat" && data.u32(1) == Some(kind)).map(|(_, data)| data)
}

/// The name and the attributes of each expression.
fn expressions(rule: Attributes<'_>) -> impl Iterator<Item = (String, Attributes<'_>)> {
    let all = rule.inside(4).each().map(|(_, expression)| Attributes(expression));
    all.filter_map(|expression| Some((expression.text(1)?, expression.inside(2))))
}
