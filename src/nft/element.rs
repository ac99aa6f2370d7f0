//! Set elements. Keys are stored inline and in the kernel's layout, because a set can have hundreds of thousands.

use std::time::Duration;

/// The longest key: two IPv6 addresses, a protocol and two ports.
const MAX_KEY_BYTES: usize = 44;
/// The longest key of a range: an IPv6 address, a protocol and a port.
const MAX_RANGE_KEY_BYTES: usize = 24;

/// One value of a set, or a range of values that includes both ends.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Element {
    pub bounds: ElementBounds,
    /// When it stops matching, counted from the commit.
    pub timeout: Option<Duration>,
    /// The name that the user gave the peer.
    pub comment: Option<Box<str>>,
}

impl Element {
    /// A single value. `fields` must match the key of the set.
    pub fn one(fields: &[&[u8]]) -> Self {
        Self::range(fields, fields)
    }

    pub fn range(first: &[&[u8]], last: &[&[u8]]) -> Self {
        let bounds = ElementBounds::new(ElementKey::new(first), ElementKey::new(last));
        Self { bounds, timeout: None, comment: None }
    }

    pub fn is_range(&self) -> bool {
        self.bounds.is_range
    }

    pub fn first(&self) -> ElementKey {
        self.bounds.key_at(0)
    }

    pub fn last(&self) -> ElementKey {
        self.bounds.key_at(if self.is_range() { MAX_RANGE_KEY_BYTES } else { 0 })
    }
}

/// One key or two. They share their space, because the longest keys are never ranges.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ElementBounds {
    bytes: [u8; 2 * MAX_RANGE_KEY_BYTES],
    key_len: u8,
    is_range: bool,
}

impl ElementBounds {
    fn new(first: ElementKey, last: ElementKey) -> Self {
        let mut bytes = [0; 2 * MAX_RANGE_KEY_BYTES];
        let is_range = first != last;
        bytes[..first.len.into()].copy_from_slice(first.as_bytes());
        if is_range {
            bytes[MAX_RANGE_KEY_BYTES..][..last.len.into()].copy_from_slice(last.as_bytes());
        }
        Self { bytes, key_len: first.len, is_range }
    }

    fn key_at(&self, offset: usize) -> ElementKey {
        ElementKey::new(&[&self.bytes[offset..][..self.key_len.into()]])
    }
}

/// The fields of a key, side by side. In a concatenation, each field is padded to four bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ElementKey {
    bytes: [u8; MAX_KEY_BYTES],
    len: u8,
}

impl ElementKey {
    fn new(fields: &[&[u8]]) -> Self {
        let mut bytes = [0; MAX_KEY_BYTES];
        let mut len = 0;
        for field in fields {
            bytes[len..][..field.len()].copy_from_slice(field);
            len += if fields.len() > 1 { field.len().next_multiple_of(4) } else { field.len() };
        }
        Self { bytes, len: u8::try_from(len).expect("a key fits into its array") }
    }

    pub fn as_bytes(&self) -> &[u8] {
        &self.bytes[..self.len.into()]
    }

    /// The key plus one, as a big-endian number. `None` on overflow.
    pub fn successor(mut self) -> Option<Self> {
        for byte in self.bytes[..self.len.into()].iter_mut().rev() {
            *byte = byte.wrapping_add(1);
            if *byte != 0 {
                return Some(self);
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_fields_of_a_concatenation_are_padded() {
        assert_eq!(ElementKey::new(&[&[8, 6]]).as_bytes(), [8, 6]);
        let key = ElementKey::new(&[&[10, 0, 0, 1], &[6], &[0, 80]]);
        assert_eq!(key.as_bytes(), [10, 0, 0, 1, 6, 0, 0, 0, 0, 80, 0, 0]);
    }

    #[test]
    fn the_successor_carries_and_ends_at_the_largest_key() {
        assert_eq!(ElementKey::new(&[&[10, 0, 255, 255]]).successor().unwrap().as_bytes(), [10, 1, 0, 0]);
        assert_eq!(ElementKey::new(&[&[255; 4]]).successor(), None);
    }
}
