//! nftables objects as plain values, which print as `nft -f` text.
//!
//! [`compile()`] turns a fault into a [`Ruleset`]. Nothing here does I/O. `--dry-run` prints the same value that the
//! netlink encoder sends, and a test uses `nft` to check that both give the same rules.

mod compile;
mod element;
pub mod encode;
pub(crate) mod index;
mod key;
mod sets;
mod text;
mod trial;
mod value;

pub(crate) use compile::compile_with_digest;
pub use compile::{
    BLOCKED_MACS, CHECKS_FROM, CHECKS_TO, CONNECTED_MACS, CONTACT_SETS, COVERED_SET, DELIVERED_SETS, ENDPOINT_SETS,
    FIRST, FORGED_MARK, FORGED_MARK_BITS, FORGED_TAG, HOLD_LEASE, OBSERVER_PREFIX, OLDER_UDP_MARK, OWN_PING_SEQUENCE,
    OpenSocket, RECEIVED_SETS, RUNNING_SET, Recorded, SAID, SENT_SETS, UNTRACKED_COUNTER, compile, is_scope_set,
    observer_rules, open_socket_sets, read_contact, uncovered,
};
pub use element::{Element, ElementKey};
pub use key::{Key, read_address};
pub use sets::{OPENED_CONNECTIONS, READ_BACK, disjoint, read_back, read_ends, read_opened_connection, renewed};
pub use trial::{feature_trial, reject_trial, write_trial};
pub use value::{
    Chain, Dynamic, Entry, Family, GATE_SET, Hook, IcmpCode, Order, Per, Rate, Reject, Rule, Ruleset, Set, Stmt, Table,
    Update, Verdict,
};
