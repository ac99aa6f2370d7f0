//! Set declarations, and the user data that nft reads from tables and sets.

use std::time::Duration;

use nftnl::nftnl_sys as sys;

use super::object::{self, Object};
use crate::nft::{Dynamic, Key, Set, Table};

/// `NFT_SET_CONCAT`, which the libc crate lacks.
const SET_CONCAT: i32 = 0x80;

/// Types of entries in user data. nft defines only the first few, and skips the others.
pub(super) const COMMENT: u8 = 0;
pub(super) const BOUNDS: u8 = 0x70;
pub(super) const HOLDER: u8 = 0x71;

/// Encodes the user data that `nft list` prints as a comment, truncated to nft's limit.
pub(super) fn comment(text: &str) -> Vec<u8> {
    let mut text = text.as_bytes().to_vec();
    text.truncate(126);
    text.push(0);
    tlv(COMMENT, &text)
}

/// The user data of a table.
pub(super) fn table_userdata(table: &Table) -> Vec<u8> {
    let bounds = table.bounds.iter().flat_map(|bounds| tlv(BOUNDS, &[bounds.as_bytes(), &[0]].concat()));
    let holder = table.holder.iter().flat_map(|holder| tlv(HOLDER, format!("{holder}\0").as_bytes()));
    comment(&table.comment).into_iter().chain(bounds).chain(holder).collect()
}

/// A type-length-value triple of nft's user data.
fn tlv(kind: u8, value: &[u8]) -> Vec<u8> {
    [&[kind, u8::try_from(value.len()).unwrap_or(u8::MAX)], value].concat()
}

/// nftables counts time in milliseconds.
pub(super) fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

/// A set by its name, for messages about its elements.
pub(super) fn elements_object(table: &str, name: &str) -> object::Elements {
    object::Elements::new().str(sys::NFTNL_SET_TABLE, table).str(sys::NFTNL_SET_NAME, name)
}

/// Declares a set. `id` distinguishes it from the other sets in its batch.
pub(super) fn set_object(table: &str, set: &Set, id: u32) -> object::Set {
    let kinds: Vec<_> = set.key.iter().map(Key::kind).collect();
    let concat = kinds.len() > 1;
    let flags = [
        (set.interval, libc::NFT_SET_INTERVAL),
        (set.data.is_some(), libc::NFT_SET_MAP),
        (set.timeout, libc::NFT_SET_TIMEOUT),
        (set.dynamic.is_some(), libc::NFT_SET_EVAL),
        (concat, SET_CONCAT),
    ];
    let len = if concat { kinds.iter().map(|kind| kind.padded()).sum() } else { kinds[0].size.into() };
    let mut object = object::Set::new()
        .str(sys::NFTNL_SET_TABLE, table)
        .str(sys::NFTNL_SET_NAME, set.name)
        .int(sys::NFTNL_SET_FLAGS, flags.iter().filter(|(set, _)| *set).map(|(_, flag)| flag).sum())
        .u32(sys::NFTNL_SET_KEY_TYPE, kinds.iter().fold(0, |sum, kind| sum << 6 | kind.number))
        .u32(sys::NFTNL_SET_KEY_LEN, len)
        .u32(sys::NFTNL_SET_ID, id)
        .data(sys::NFTNL_SET_USERDATA, &set_userdata(set));
    if let Some(data) = set.data.as_ref().map(Key::kind) {
        object = object.u32(sys::NFTNL_SET_DATA_TYPE, data.number).u32(sys::NFTNL_SET_DATA_LEN, data.size.into());
    }
    if concat {
        let lens: Vec<_> = kinds.iter().map(|kind| kind.size).collect();
        object = object.data(sys::NFTNL_SET_DESC_CONCAT, &lens);
    }
    if let Some(size) = set.size() {
        object = object.u32(sys::NFTNL_SET_DESC_SIZE, size);
    }
    if let Some(Dynamic { timeout, .. }) = set.dynamic {
        object = object.data(sys::NFTNL_SET_TIMEOUT, &millis(timeout).to_ne_bytes());
    }
    object
}

/// What `nft list` needs to print a set as it was declared: the byte order of its key, and the expressions of a
/// `typeof` (`EXPR_PAYLOAD` is 7, `EXPR_CONCAT` 13).
fn set_userdata(set: &Set) -> Vec<u8> {
    let number = |kind, value: u32| tlv(kind, &value.to_ne_bytes());
    let host_order = matches!(set.key[0], Key::Oif | Key::Priority);
    let order = if set.key.len() > 1 { 0 } else { 2 - u32::from(host_order) };
    let mut userdata = number(0, order);
    if !set.is_typeof() {
        return userdata;
    }
    let expression = |key: &Key| {
        let payload = match key {
            Key::Raw(base, bit, bits) => {
                vec![(0, 0), (1, 0), (2, *base as u32 + 1), (3, u32::from(*bit)), (4, u32::from(*bits))]
            }
            // PROTO_DESC_TCP, TCPHDR_SEQ, and its bits.
            Key::TcpSequence => vec![(0, 8), (1, 3), (4, 32)],
            _ => Vec::new(),
        };
        let payload: Vec<u8> = payload.into_iter().flat_map(|(kind, value)| number(kind, value)).collect();
        [number(0, 7), tlv(1, &payload)].concat()
    };
    let key = match set.key.as_slice() {
        [key] => expression(key),
        keys => {
            let parts: Vec<u8> = keys.iter().zip(0..).flat_map(|(key, i)| tlv(i, &expression(key))).collect();
            [number(0, 13), tlv(1, &parts)].concat()
        }
    };
    userdata.extend(tlv(3, &key));
    // A map's values are in network byte order.
    userdata.extend(set.data.iter().flat_map(|data| [number(1, 2), tlv(4, &expression(data))].concat()));
    userdata
}
