//! Generic netlink encoding (`linux/netlink.h`): integers in native byte order, message headers and attributes.

/// `struct nlmsghdr`, in bytes.
pub(crate) const HEADER: usize = 16;

pub(crate) const NLMSG_ERROR: u16 = 2;
pub(crate) const NLMSG_DONE: u16 = 3;

/// The dump was interrupted by a concurrent change.
pub(crate) const NLM_F_DUMP_INTR: u16 = 0x10;

/// Reads a 16-bit integer. Returns `None` if it is out of bounds.
pub(crate) fn u16_at(bytes: &[u8], at: usize) -> Option<u16> {
    Some(u16::from_ne_bytes(*bytes.get(at..)?.first_chunk()?))
}

/// Reads a 32-bit integer. Returns `None` if it is out of bounds.
pub(crate) fn u32_at(bytes: &[u8], at: usize) -> Option<u32> {
    Some(u32::from_ne_bytes(*bytes.get(at..)?.first_chunk()?))
}

/// The messages of a datagram, up to the first whose length is invalid.
pub fn messages(datagram: &[u8]) -> impl Iterator<Item = &[u8]> {
    let mut rest = datagram;
    std::iter::from_fn(move || {
        let length = u32_at(rest, 0).map(|length| length as usize).filter(|length| *length >= HEADER)?;
        let message = rest.get(..length)?;
        rest = rest.get(length.next_multiple_of(4)..).unwrap_or_default();
        Some(message)
    })
}

/// Iterates over the types and values of consecutive attributes, which are padded to four bytes. Stops at the first one
/// that does not fit.
pub(crate) fn attributes(bytes: &[u8]) -> impl Iterator<Item = (u16, &[u8])> {
    let mut rest = bytes;
    std::iter::from_fn(move || {
        let length = u16_at(rest, 0)?;
        let kind = u16_at(rest, 2)?;
        let value = rest.get(4..usize::from(length))?;
        rest = rest.get(usize::from(length).next_multiple_of(4)..).unwrap_or_default();
        // Without NLA_F_NESTED and NLA_F_NET_BYTEORDER.
        Some((kind & 0x3fff, value))
    })
}

/// Appends an attribute to a message whose length is a multiple of four.
pub(super) fn put_attribute(out: &mut Vec<u8>, kind: u16, value: &[u8]) {
    put_with(out, kind, |out| out.extend_from_slice(value));
}

/// Appends an attribute that contains the attributes which `put_children` appends.
pub(super) fn put_nested(out: &mut Vec<u8>, kind: u16, put_children: impl FnOnce(&mut Vec<u8>)) {
    const NLA_F_NESTED: u16 = 0x8000;
    put_with(out, kind | NLA_F_NESTED, put_children);
}

fn put_with(out: &mut Vec<u8>, kind: u16, put_value: impl FnOnce(&mut Vec<u8>)) {
    let start = out.len();
    let [first, second] = kind.to_ne_bytes();
    out.extend_from_slice(&[0, 0, first, second]);
    put_value(out);
    let length = u16::try_from(out.len() - start).expect("attributes are shorter than 64 KiB");
    out[start..start + 2].copy_from_slice(&length.to_ne_bytes());
    if !length.is_multiple_of(4) {
        out.resize(out.len().next_multiple_of(4), 0);
    }
}

/// Corrects the length in the header of a message to which attributes were appended.
pub(super) fn update_length(message: &mut [u8]) {
    let length = u32::try_from(message.len()).expect("messages are shorter than 4 GiB");
    message[..4].copy_from_slice(&length.to_ne_bytes());
}
