//! Makes nft's listing of the rules loadable. One rule that nft rejects would cost a saved firewall all of its tables.
//!
//! `nft list` names the bytes of a packet after the protocol that their rule has matched. A name has a type, which may
//! not suit the statement or its set. So such a statement moves into a chain of its own, where nft knows no protocol.
//!
//! A listing still needs the devices and cgroups that it names. That of a scope never loads, because nft has no common
//! type for a flow and for its quotation in an ICMP error.

use super::routing::ETHER_SADDR;
use super::statements::{goto, jump};
use super::{Chain, Family, Key, Rule, Stmt, Table, Verdict, chain};

/// Changes no packet's fate. Must be the last step, because the others expect a rule's conditions beside its actions.
pub(super) fn adapt(table: &mut Table) {
    let mut added = Vec::new();
    for rule in table.chains.iter_mut().flat_map(|chain| &mut chain.rules) {
        if let Some(ending) = split_off_misnamed(rule)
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
