//! What is written into a namespace: nftables objects as plain values that print as `nft -f` text.
//!
//! [`compile()`] turns a fault of the model into a [`Ruleset`]. Nothing here does I/O: `--dry-run` prints
//! the value, the netlink encoder sends the very same one, and a test proves both equal with `nft` as
//! witness.

mod compile;
mod element;
pub mod encode;
mod key;
mod sets;
mod text;
mod trial;
mod value;

pub(crate) use compile::compile_with_digest;
pub use compile::{COVERED_SET, ENDPOINT_SETS, FIRST, FORGED_MARK, HOLD_LEASE, RUNNING_SET, SAID, compile, uncovered};
pub use element::{Element, ElementKey};
pub use key::Key;
pub use sets::{READ_BACK, disjoint, read_back, renewed};
pub use trial::{feature_trial, reject_trial, write_trial};
pub use value::{
    Chain, Dynamic, Entry, Family, GATE_SET, Hook, IcmpCode, Order, Per, Rate, Reject, Rule, Ruleset, Set, Stmt, Table,
    Update, Verdict,
};
