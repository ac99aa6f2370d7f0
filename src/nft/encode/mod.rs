//! Encodes the values of [`crate::nft`] as one netlink batch per namespace, and records which message is which rule.

mod batch;
mod conntrack;
mod elements;
mod lower;
mod nat;
pub(crate) mod netlink;
#[expect(unsafe_code, reason = "libnftnl is C; every call into it stands in this file")]
mod object;
mod parse;
mod sets;

pub use batch::{Builder, Finalized, HEALING, Sent};
pub use conntrack::{TrackedConnection, parse_established, parse_tracked, request_connections};
pub use nat::{Dnat, has_snat, parse_dnat, xt_dnat_address};
pub use netlink::messages;
pub(crate) use parse::Attributes;
pub use parse::{
    ChainInfo, CounterInfo, ElementInfo, FlowtableInfo, HookInfo, SetInfo, TableInfo, family, parse_chain,
    parse_counter, parse_elements, parse_flowtable, parse_generation, parse_set, parse_table, request_chain,
    request_chains, request_chains_in, request_counters, request_counters_in, request_elements, request_flowtables,
    request_generation, request_rules, request_sets, request_table, request_tables, request_tables_in,
};
