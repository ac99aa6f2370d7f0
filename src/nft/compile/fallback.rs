//! Adapts a fault's rules to a kernel that lacks optional features. The egress hook is handled in `hooks`, and
//! `dup` in `reject_by_copy`.

use std::borrow::Cow;
use std::time::Duration;

use super::hooks::{LOCAL, UNICAST, by_bridge, fib};
use super::statements::{accept, has_payload, has_payload_after_header, is_for_many_hosts};
use super::{Chain, Family, Ip, Key, Order, Rule, Stmt, Table, sets};
use crate::fault::{Fault, Feature, Lifetime, NetnsFacts};

/// How long a held fault outlives a killed holder on a kernel without owner tables.
pub const HOLD_LEASE: Duration = Duration::from_secs(3);

/// The possible lengths of a TCP header, in 32-bit words.
const TCP_HEADER_WORDS: std::ops::RangeInclusive<u8> = 5..=15;

/// Without owner tables, a held fault is written as a short lease, which its holder renews.
pub(super) fn with_lease<'a>(fault: &'a Fault, facts: &NetnsFacts) -> Cow<'a, Fault> {
    if needs_owner_fallback(fault, facts) {
        Cow::Owned(Fault { lifetime: Lifetime::Lease(HOLD_LEASE), ..fault.clone() })
    } else {
        Cow::Borrowed(fault)
    }
}

fn needs_owner_fallback(fault: &Fault, facts: &NetnsFacts) -> bool {
    fault.lifetime == Lifetime::Held && !facts.support.has(Feature::Owner)
}

/// Removes or replaces what the kernel would refuse.
pub(super) fn adapt(tables: &mut Vec<Table>, fault: &Fault, facts: &NetnsFacts) {
    if needs_owner_fallback(fault, facts) {
        for table in tables.iter_mut() {
            table.holder = facts.holder;
        }
    }
    for feature in facts.support.missing() {
        match feature {
            Feature::InnerPayload => replace_rules(tables, without_inner_payload),
            Feature::Socket => remove_rules(tables, |rule| rule.0.iter().any(|stmt| matches!(stmt, Stmt::Marked(_)))),
            Feature::Bridge => {
                tables.retain(|table| table.family != Family::Bridge);
                // These rules skip packets that the bridge table has already handled.
                remove_rules(tables, |rule| rule.0 == [by_bridge(), accept()]);
            }
            Feature::Arp => tables.retain(|table| table.family != Family::Arp),
            Feature::Egress | Feature::Owner | Feature::Cgroup | Feature::Fib | Feature::Dup => {}
        }
    }
}

/// Repeats a rule that tests for TCP payload once for each header length.
fn without_inner_payload(rule: Rule) -> Vec<Rule> {
    let Some(at) = rule.0.iter().position(|stmt| *stmt == has_payload()) else { return vec![rule] };
    let before = &rule.0[..at];
    let after = &rule.0[at + 1..];
    TCP_HEADER_WORDS.map(|words| Rule([before, &has_payload_after_header(words), after].concat())).collect()
}

/// Looks the destination up in the addresses that the host had at injection, instead of in its routes.
pub(super) fn replace_route_lookups(chain: &mut Chain) {
    chain.rules = chain.rules.drain(..).flat_map(without_route_lookup).collect();
}

fn without_route_lookup(rule: Rule) -> Vec<Rule> {
    let is_lookup = |stmt: &Stmt| matches!(stmt, Stmt::Is(Key::FibDaddrType, ..));
    let Some(at) = rule.0.iter().position(is_lookup) else { return vec![rule] };
    let version = rule.0.iter().find_map(ip_version);
    let versions = Ip::BOTH.into_iter().filter(|ip| version.is_none_or(|version| version == *ip));
    let lookup = if rule.0[at] == fib(Order::Ne, LOCAL) { Stmt::NotIn } else { Stmt::In };
    let mut alternatives: Vec<_> = versions.map(|ip| lookup(vec![ip.daddr()], ip.name(sets::OWN))).collect();
    if rule.0[at] == fib(Order::Ne, UNICAST) {
        alternatives.extend(is_for_many_hosts());
    }
    alternatives.into_iter().map(|stmt| Rule([&rule.0[..at], &[stmt], &rule.0[at + 1..]].concat())).collect()
}

/// The IP version that a condition is limited to. nft refuses a rule that reads the headers of both.
fn ip_version(stmt: &Stmt) -> Option<Ip> {
    let keys = match stmt {
        Stmt::Is(key, ..) => std::slice::from_ref(key),
        Stmt::In(keys, _) | Stmt::NotIn(keys, _) => keys,
        _ => &[],
    };
    Ip::BOTH.into_iter().find(|ip| keys.iter().any(|key| key.kind() == ip.kind()))
}

fn remove_rules(tables: &mut [Table], is_unwanted: impl Fn(&Rule) -> bool) {
    replace_rules(tables, |rule| if is_unwanted(&rule) { Vec::new() } else { vec![rule] });
}

fn replace_rules(tables: &mut [Table], replace: impl Fn(Rule) -> Vec<Rule>) {
    for chain in tables.iter_mut().flat_map(|table| &mut table.chains) {
        chain.rules = chain.rules.drain(..).flat_map(&replace).collect();
    }
}
