//! Encodes set elements. libnftnl would allocate an object for each, which is slow for large sets.

use super::netlink::{put_attribute, put_nested};
use super::sets::{comment, millis};
use crate::nft::{Element, ElementKey, Set};

/// `NFTA_SET_ELEM_LIST_ELEMENTS`, `NFTA_LIST_ELEM` and `NFTA_DATA_VALUE`.
const ELEMENTS: u16 = 3;
const LIST_ELEMENT: u16 = 1;
const DATA_VALUE: u16 = 1;
/// `NFTA_SET_ELEM_*`.
const KEY: u16 = 1;
const FLAGS: u16 = 3;
const TIMEOUT: u16 = 4;
const USERDATA: u16 = 6;
const KEY_END: u16 = 10;

/// Appends the attribute that lists these elements of `set`. It must stay below 64 KiB.
pub(super) fn put_elements(out: &mut Vec<u8>, set: &Set, elements: &[Element]) {
    put_nested(out, ELEMENTS, |out| {
        for element in elements {
            put_element(out, set, element);
        }
    });
}

/// A range of a concatenation is one element with two keys. Any other range is two elements: its first value, and the
/// first value after it.
fn put_element(out: &mut Vec<u8>, set: &Set, element: &Element) {
    let is_concatenation = set.key.len() > 1;
    put_nested(out, LIST_ELEMENT, |out| {
        put_key(out, KEY, &element.first());
        if set.interval && is_concatenation {
            put_key(out, KEY_END, &element.last());
        }
        if let Some(timeout) = element.timeout {
            put_attribute(out, TIMEOUT, &millis(timeout).to_be_bytes());
        }
        if let Some(text) = &element.comment {
            put_attribute(out, USERDATA, &comment(text));
        }
    });
    if set.interval
        && !is_concatenation
        && let Some(end) = element.last().successor()
    {
        put_nested(out, LIST_ELEMENT, |out| {
            put_attribute(out, FLAGS, &libc::NFT_SET_ELEM_INTERVAL_END.to_be_bytes());
            put_key(out, KEY, &end);
        });
    }
}

fn put_key(out: &mut Vec<u8>, kind: u16, key: &ElementKey) {
    put_nested(out, kind, |out| put_attribute(out, DATA_VALUE, key.as_bytes()));
}
