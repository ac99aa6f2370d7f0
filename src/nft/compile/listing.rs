//! Makes nft's listing of the rules loadable. One rule that nft rejects would cost a saved firewall all of its tables.
//!
//! `nft list` names the bytes of a packet after the protocol that their rule has matched. A name has a type, which may
//! not suit the statement or its set. So such a statement moves to where nft knows no protocol: into a chain of its own,
//! or in front of the protocol's condition. Later versions of nft know more names and compare types more strictly.
//!
//! A listing still needs the devices and cgroups that it names. That of a scope never loads, because nft has no common
//! type for a flow and for its quotation in an ICMP error.

use super::routing::ETHER_SADDR;
use super::statements::{goto, jump};
use super::{Base, Chain, Family, Ip, Key, Rule, Stmt, Table, Verdict, chain, rule, sets};

/// The bit offsets of the destination address in the IP headers.
const DESTINATION4: u16 = 128;
const DESTINATION6: u16 = 192;

/// Changes no packet's fate. Must be the last step, because the others expect a rule's conditions beside its actions.
pub(super) fn adapt(table: &mut Table) {
    let mut added = Vec::new();
    for rule in table.chains.iter_mut().flat_map(|chain| &mut chain.rules) {
        look_up_target_first(rule);
        if let Some(ending) = split_off_misnamed(rule).or_else(|| split_off_quoted_address(rule))
            && !added.contains(&ending)
        {
            added.push(ending);
        }
    }
    table.chains.splice(0..0, added);

    if table.family == Family::Bridge {
        name_mac_addresses(table);
    }
}

/// Moves the end of the rule into a new chain, from the first statement that nft would list wrongly.
fn split_off_misnamed(rule: &mut Rule) -> Option<Chain> {
    let is_icmp = rule.0.iter().any(|stmt| matches!(stmt, Stmt::Is(Key::IcmpType | Key::Icmp6Type, ..)));
    for position in 0..rule.0.len() {
        let name = match &rule.0[position] {
            // nft can set `tcp flags` only to a constant.
            Stmt::Flip(_, bits) => format!("flip_flags{bits}"),
            // The port would become `icmp checksum`.
            Stmt::Add(keys, set) if is_icmp && keys.contains(&Key::Dport) => format!("add_{set}"),
            _ => continue,
        };

        let ending = rule.0.split_off(position);
        let returns = ending.contains(&Stmt::Do(Verdict::Return));
        rule.0.push(if returns { goto(&name) } else { jump(&name) });
        return Some(chain(&name, None, vec![Rule(ending)]));
    }
    None
}

/// Moves the statement that copies an ICMP error's quoted destination to the error's source into a new chain.
///
/// From 1.0.9, nft copies raw bytes only to raw bytes, and it updates checksums only for a named field. So the address
/// takes a detour through the error's destination, which is then restored from the quoted source.
fn split_off_quoted_address(copying: &mut Rule) -> Option<Chain> {
    let Some(&Stmt::Copy(ref source, Key::Raw(Base::Transport, offset, bits))) = copying.0.last() else { return None };
    let (ip, name, destination) = match source {
        Key::Saddr4 => (Ip::V4, "set_error_source4", Key::Raw(Base::Network, DESTINATION4, bits)),
        Key::Saddr6 => (Ip::V6, "set_error_source6", Key::Raw(Base::Network, DESTINATION6, bits)),
        _ => return None,
    };
    let quoted_destination = Key::Raw(Base::Transport, offset, bits);
    let quoted_source = Key::Raw(Base::Transport, offset - bits, bits);

    copying.0.pop();
    copying.0.push(jump(name));
    let rules = vec![
        rule([Stmt::Copy(destination.clone(), quoted_destination)]),
        rule([Stmt::Copy(ip.saddr(), ip.daddr())]),
        rule([Stmt::Copy(destination, quoted_source)]),
    ];
    Some(chain(name, None, rules))
}

/// After a condition on the ICMPv6 type, nft 1.1 lists the target of NDP as `icmpv6 taddr`, which does not suit its set.
/// So that condition follows the lookup. A raw match on the same byte stays in front, so that most packets skip it.
fn look_up_target_first(rule: &mut Rule) {
    let is_lookup = |stmt: &Stmt| matches!(stmt, Stmt::In(keys, _) if *keys == [sets::sought_key()]);
    let Some(lookup) = rule.0.iter().position(is_lookup) else { return };
    for position in 0..lookup {
        if let Stmt::Is(key @ Key::Icmp6Type, order, types) = &mut rule.0[position] {
            let named = Stmt::Is(key.clone(), *order, types.clone());
            *key = Key::Raw(Base::Transport, 0, 8);
            rule.0.insert(lookup + 1, named);
            return;
        }
    }
}

/// In a bridge table, nft always knows the Ethernet header, so the sets must have its type.
fn name_mac_addresses(table: &mut Table) {
    for set in table.sets.iter_mut().filter(|set| set.key == [ETHER_SADDR]) {
        set.key = vec![Key::EtherSaddr];
    }
    for stmt in table.chains.iter_mut().flat_map(|chain| &mut chain.rules).flat_map(|rule| &mut rule.0) {
        if let Stmt::In(keys, _) = stmt
            && *keys == [ETHER_SADDR]
        {
            *keys = vec![Key::EtherSaddr];
        }
    }
}
