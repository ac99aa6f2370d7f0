//! Builds requests for the kernel's nftables objects, and parses the replies into plain values.

use std::ffi::c_int;

use nftnl::nftnl_sys as sys;

use super::netlink::{self, HEADER, u32_at};
use super::object::{self, Object};
use super::sets::{BOUNDS, COMMENT, HOLDER, elements_object};
use crate::fault::Holder;
use crate::nft::Family;

/// `NFT_OBJECT_COUNTER`.
pub(super) const OBJECT_COUNTER: c_int = 1;

/// A request for all tables of the namespace.
pub fn request_tables() -> Vec<u8> {
    object::request(libc::NFT_MSG_GETTABLE, libc::NLM_F_DUMP)
}

/// A request for the tables of one family.
pub fn request_tables_in(family: Family) -> Vec<u8> {
    object::Table::new().message(libc::NFT_MSG_GETTABLE, family, libc::NLM_F_DUMP, 1)
}

/// A request for one table.
pub fn request_table(family: Family, name: &str) -> Vec<u8> {
    object::Table::new().str(sys::NFTNL_TABLE_NAME, name).message(libc::NFT_MSG_GETTABLE, family, libc::NLM_F_ACK, 1)
}

/// A request for all chains of the namespace.
pub fn request_chains() -> Vec<u8> {
    object::request(libc::NFT_MSG_GETCHAIN, libc::NLM_F_DUMP)
}

/// A request for the chains of one family.
pub fn request_chains_in(family: Family) -> Vec<u8> {
    object::Chain::new().message(libc::NFT_MSG_GETCHAIN, family, libc::NLM_F_DUMP, 1)
}

/// A request for one chain.
pub fn request_chain(family: Family, table: &str, name: &str) -> Vec<u8> {
    let chain = object::Chain::new().str(sys::NFTNL_CHAIN_TABLE, table).str(sys::NFTNL_CHAIN_NAME, name);
    chain.message(libc::NFT_MSG_GETCHAIN, family, libc::NLM_F_ACK, 1)
}

/// A request for the rules of one table.
pub fn request_rules(family: Family, table: &str) -> Vec<u8> {
    object::Rule::new().str(sys::NFTNL_RULE_TABLE, table).message(libc::NFT_MSG_GETRULE, family, libc::NLM_F_DUMP, 1)
}

/// A request for all flowtables of the namespace.
pub fn request_flowtables() -> Vec<u8> {
    const GETFLOWTABLE: c_int = 23;
    object::request(GETFLOWTABLE, libc::NLM_F_DUMP)
}

/// A request for all named counters of the namespace.
pub fn request_counters() -> Vec<u8> {
    object::request(libc::NFT_MSG_GETOBJ, libc::NLM_F_DUMP)
}

/// A request for the named counters of one table.
pub fn request_counters_in(family: Family, table: &str) -> Vec<u8> {
    object::Counter::new().str(sys::NFTNL_OBJ_TABLE, table).message(libc::NFT_MSG_GETOBJ, family, libc::NLM_F_DUMP, 1)
}

/// A request for all sets of the namespace, without their elements.
pub fn request_sets() -> Vec<u8> {
    object::request(libc::NFT_MSG_GETSET, libc::NLM_F_DUMP)
}

/// A request for the ruleset's generation, which changes with every transaction in the namespace.
pub fn request_generation() -> Vec<u8> {
    object::request(libc::NFT_MSG_GETGEN, libc::NLM_F_ACK)
}

/// A request for the elements of a set.
pub fn request_elements(family: Family, table: &str, set: &str) -> Vec<u8> {
    elements_object(table, set).message(libc::NFT_MSG_GETSETELEM, family, libc::NLM_F_DUMP, 1)
}

/// The family with that `NFPROTO_*`, if it is one that playdead writes.
pub fn family(number: u8) -> Option<Family> {
    Family::ALL.into_iter().find(|family| *family as u8 == number)
}

/// A table as the kernel shows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TableInfo {
    /// `NFPROTO_*`.
    pub family: u8,
    pub name: String,
    pub comment: Option<String>,
    /// See [`Table::bounds`](crate::nft::Table::bounds).
    pub bounds: Option<String>,
    /// The netlink port of the socket that owns it.
    pub owner: Option<u32>,
    /// See [`Table::holder`](crate::nft::Table::holder).
    pub holder: Option<Holder>,
}

/// A named counter as the kernel shows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CounterInfo {
    pub table: String,
    pub name: String,
    pub packets: u64,
    /// Their bytes, from the network header on (at netdev hooks too).
    pub bytes: u64,
}

/// An element of a set as the kernel shows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ElementInfo {
    /// Its key, every field padded to four bytes.
    pub key: Vec<u8>,
    /// The last key of a range in a concatenation; empty where there is none.
    pub key_end: Vec<u8>,
    /// The value, if the set is a map.
    pub data: Vec<u8>,
    /// Whether it is the first value after an interval.
    pub ends_interval: bool,
    pub comment: Option<String>,
    /// Milliseconds until it stops matching.
    pub expires_ms: Option<u64>,
    /// The value of its counter, if it has one.
    pub packets: Option<u64>,
}

/// A set as the kernel shows it, without its elements.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SetInfo {
    /// `NFPROTO_*`.
    pub family: u8,
    pub table: String,
    pub name: String,
}

/// A chain as the kernel shows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChainInfo {
    /// `NFPROTO_*`.
    pub family: u8,
    pub table: String,
    pub name: String,
    /// The number of its rules plus the number of rules that jump to it.
    pub uses: u32,
    /// `None` unless it is a base chain.
    pub hook: Option<HookInfo>,
    pub comment: Option<String>,
}

/// The hook of a base chain.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HookInfo {
    /// `filter`, `nat` or `route`.
    pub chain_type: String,
    /// The hook number, whose meaning depends on the family.
    pub number: u32,
    pub priority: i32,
}

/// A flowtable as the kernel shows it: it forwards the packets of known connections by itself.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FlowtableInfo {
    pub table: String,
    pub name: String,
    pub devices: Vec<String>,
    /// Whether the devices themselves forward (`flags offload`).
    pub hardware: bool,
}

/// The generation in a `NFT_MSG_NEWGEN` message.
pub fn parse_generation(message: &[u8]) -> Option<u32> {
    object(message)?.1.u32(1)
}

/// The table in a `NFT_MSG_NEWTABLE` message.
pub fn parse_table(message: &[u8]) -> Option<TableInfo> {
    let (family, table) = object(message)?;
    let userdata = table.get(6).unwrap_or_default();
    let comment = comment(userdata);
    let bounds = text_of(userdata, BOUNDS);
    let holder = text_of(userdata, HOLDER).and_then(|text| Holder::parse(&text));
    Some(TableInfo { family, name: table.text(1)?, comment, bounds, owner: table.u32(7), holder })
}

/// Parses the counter in a `NFT_MSG_NEWOBJ` message. Returns `None` for other objects.
pub fn parse_counter(message: &[u8]) -> Option<CounterInfo> {
    let (_, object) = object(message)?;
    if object.u32(3)? != OBJECT_COUNTER.cast_unsigned() {
        return None;
    }
    let counted = object.inside(4);
    let bytes = counted.u64(1)?;
    let packets = counted.u64(2)?;
    Some(CounterInfo { table: object.text(1)?, name: object.text(2)?, packets, bytes })
}

/// The set in a `NFT_MSG_NEWSET` message.
pub fn parse_set(message: &[u8]) -> Option<SetInfo> {
    let (family, set) = object(message)?;
    Some(SetInfo { family, table: set.text(1)?, name: set.text(2)? })
}

/// The chain in a `NFT_MSG_NEWCHAIN` message.
pub fn parse_chain(message: &[u8]) -> Option<ChainInfo> {
    let (family, chain) = object(message)?;
    let hook = chain.inside(4);
    let hook = hook.u32(1).map(|number| HookInfo {
        chain_type: chain.text(7).unwrap_or_default(),
        number,
        priority: hook.u32(2).unwrap_or(0).cast_signed(),
    });
    let comment = chain.get(12).and_then(comment);
    Some(ChainInfo { family, table: chain.text(1)?, name: chain.text(3)?, uses: chain.u32(6)?, hook, comment })
}

/// The flowtable in a `NFT_MSG_NEWFLOWTABLE` message.
pub fn parse_flowtable(message: &[u8]) -> Option<FlowtableInfo> {
    let (_, flowtable) = object(message)?;
    let devices = flowtable.inside(3).inside(3);
    Some(FlowtableInfo {
        table: flowtable.text(1)?,
        name: flowtable.text(2)?,
        devices: devices.each().filter(|(kind, _)| *kind == 1).map(|(_, name)| string(name)).collect(),
        // NFT_FLOWTABLE_HW_OFFLOAD
        hardware: flowtable.u32(7).is_some_and(|flags| flags & 1 != 0),
    })
}

/// The elements in a `NFT_MSG_NEWSETELEM` message.
pub fn parse_elements(message: &[u8]) -> Vec<ElementInfo> {
    let Some((_, list)) = object(message) else { return Vec::new() };
    list.inside(3).each().map(|(_, element)| read_element(Attributes(element))).collect()
}

fn read_element(element: Attributes) -> ElementInfo {
    let value = |kind: u16| element.inside(kind).get(1).unwrap_or_default().to_vec();
    ElementInfo {
        key: value(1),
        key_end: value(10),
        data: value(2),
        // NFT_SET_ELEM_INTERVAL_END
        ends_interval: element.u32(3).is_some_and(|flags| flags & 1 != 0),
        comment: element.get(6).and_then(comment),
        expires_ms: element.u64(5),
        // NFTA_SET_ELEM_EXPR, NFTA_EXPR_DATA and NFTA_COUNTER_PACKETS
        packets: element.inside(7).inside(2).u64(2),
    }
}

/// Returns the family and the attributes of a message. The attribute numbers are from `linux/netfilter/nf_tables.h`
/// (`NFTA_TABLE_*` and so on). This does not use libnftnl, which aborts the process if an attribute has an unexpected
/// length.
pub(super) fn object(message: &[u8]) -> Option<(u8, Attributes<'_>)> {
    let is_whole = u32_at(message, 0)? as usize == message.len();
    // `struct nfgenmsg` begins with the family.
    let (generic, attributes) = message.get(HEADER..)?.split_first_chunk::<4>()?;
    is_whole.then_some((generic[0], Attributes(attributes)))
}

#[derive(Clone, Copy)]
pub(crate) struct Attributes<'a>(pub(crate) &'a [u8]);

impl<'a> Attributes<'a> {
    pub(super) fn each(self) -> impl Iterator<Item = (u16, &'a [u8])> {
        netlink::attributes(self.0)
    }

    pub(crate) fn get(self, kind: u16) -> Option<&'a [u8]> {
        self.each().find(|(other, _)| *other == kind).map(|(_, value)| value)
    }

    /// Returns the attributes nested in another one. Empty if that attribute is missing.
    pub(crate) fn inside(self, kind: u16) -> Self {
        Self(self.get(kind).unwrap_or_default())
    }

    pub(super) fn u32(self, kind: u16) -> Option<u32> {
        Some(u32::from_be_bytes(self.get(kind)?.try_into().ok()?))
    }

    fn u64(self, kind: u16) -> Option<u64> {
        Some(u64::from_be_bytes(self.get(kind)?.try_into().ok()?))
    }

    pub(super) fn text(self, kind: u16) -> Option<String> {
        self.get(kind).map(string)
    }
}

/// Reads a NUL-terminated string.
fn string(bytes: &[u8]) -> String {
    let text = bytes.split(|byte| *byte == 0).next().unwrap_or_default();
    String::from_utf8_lossy(text).into_owned()
}

fn comment(userdata: &[u8]) -> Option<String> {
    text_of(userdata, COMMENT)
}

/// Finds a C string in user data, which is a sequence of entries with a type byte, a length byte and a value.
fn text_of(mut userdata: &[u8], wanted: u8) -> Option<String> {
    loop {
        let (&[kind, len], rest) = userdata.split_first_chunk::<2>()?;
        let (value, rest) = rest.split_at_checked(len.into())?;
        if kind == wanted {
            return String::from_utf8(value.strip_suffix(&[0])?.to_vec()).ok();
        }
        userdata = rest;
    }
}

#[cfg(test)]
mod tests {
    use super::{FlowtableInfo, parse_flowtable};

    /// An attribute of netlink: length, type, and the value padded to words.
    fn attribute(kind: u16, value: &[u8]) -> Vec<u8> {
        let len = u16::try_from(value.len() + 4).unwrap();
        let mut bytes = [len.to_ne_bytes(), kind.to_ne_bytes()].concat();
        bytes.extend(value);
        bytes.resize(bytes.len().next_multiple_of(4), 0);
        bytes
    }

    /// By `linux/netfilter/nf_tables.h`: table 1, name 2, hook 3 (number 1, priority 2, devices 3 of names 1), flags 7.
    #[test]
    fn a_flowtable_is_read_with_its_devices_and_whether_they_forward_by_themselves() {
        const NESTED: u16 = 0x8000;
        let devices = [attribute(1, b"eth0\0"), attribute(1, b"eth1\0")].concat();
        let hook = [attribute(1, &[0; 4]), attribute(2, &[0; 4]), attribute(3 | NESTED, &devices)].concat();
        let attributes = [
            attribute(1, b"filter\0"),
            attribute(2, b"fast\0"),
            attribute(3 | NESTED, &hook),
            attribute(7, &1u32.to_be_bytes()),
        ]
        .concat();
        let family_and_version = [1, 0, 0, 0];
        let len = u32::try_from(16 + 4 + attributes.len()).unwrap();
        // NFNL_SUBSYS_NFTABLES and NFT_MSG_NEWFLOWTABLE.
        let header = [&len.to_ne_bytes()[..], &0x0a16u16.to_ne_bytes(), &[0; 10]].concat();
        let message = [header, family_and_version.to_vec(), attributes].concat();
        let expected = FlowtableInfo {
            table: "filter".into(),
            name: "fast".into(),
            devices: vec!["eth0".into(), "eth1".into()],
            hardware: true,
        };
        assert_eq!(parse_flowtable(&message), Some(expected));
    }
}
