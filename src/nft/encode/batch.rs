//! Builds a transaction, and maps the kernel's errors back to its messages.

use std::ffi::c_int;

use libc::{NLM_F_APPEND, NLM_F_CREATE, NLM_F_EXCL};
use nftnl::nftnl_sys as sys;

use super::elements::put_elements;
use super::lower::lower;
use super::netlink::{put_attribute, update_length};
use super::object::{self, Object};
use super::parse::OBJECT_COUNTER;
use super::sets::{comment, elements_object, set_object, table_userdata};
use crate::nft::{Chain, Family, GATE_SET, Hook, Rule, Ruleset, Set, Stmt, Table, Verdict};

/// Maximum number of elements per message. With 24-byte keys, ranges and comments, that is well below 64 KiB.
const ELEMENTS_AT_ONCE: usize = 200;
/// The encoded size of an IPv4 address, with its share of the message headers.
const TYPICAL_ELEMENT_BYTES: usize = 17;

/// The name of the chain that marks a table as being deleted.
pub const HEALING: &str = "healing";

/// A batch under construction. Finalizing consumes it.
#[derive(Clone)]
pub struct Builder {
    /// The messages so far.
    bytes: Vec<u8>,
    /// The length of the last message.
    last_length: usize,
    /// What each message writes, indexed by its sequence number.
    meanings: Vec<String>,
    changed_tables: Vec<String>,
    lo: u32,
}

impl Builder {
    /// An empty batch for a namespace in which `lo` has this index.
    pub fn new(lo: u32) -> Self {
        let bytes = object::begin();
        Self { last_length: bytes.len(), bytes, meanings: vec![WHOLE.into()], changed_tables: Vec::new(), lo }
    }

    /// Makes the kernel refuse the batch (`ERESTART`) if the ruleset has changed since this generation
    /// (`NFNL_BATCH_GENID`, Linux 4.10). Call this before adding any message.
    pub fn only_in(&mut self, generation: u32) {
        const GENID: u16 = 1;
        assert_eq!(self.next(), 1, "the generation belongs to the first message");
        put_attribute(&mut self.bytes, GENID, &generation.to_be_bytes());
        update_length(&mut self.bytes);
        self.last_length = self.bytes.len();
    }

    /// Deletes a table. The kernel fails the whole batch if it is not there.
    pub fn delete_table(&mut self, family: Family, name: &str) {
        self.record_change(family, name);
        let object = object::Table::new().str(sys::NFTNL_TABLE_NAME, name);
        self.push(format!("delete table {} {name}", family.name()), family, libc::NFT_MSG_DELTABLE, 0, &object);
    }

    /// Inserts an `accept` rule at the start of these base chains, and marks the table as being deleted.
    ///
    /// A new first rule takes effect for all packets at once. A deleted chain keeps its rules until it is unhooked,
    /// which happens one chain at a time, and deleting the rules first would cost another RCU grace period.
    pub fn let_pass<'a>(&mut self, family: Family, table: &str, chains: impl Iterator<Item = &'a String>) {
        self.record_change(family, table);
        let meaning = format!("flush table {} {table}", family.name());
        let mark = object::Chain::new().str(sys::NFTNL_CHAIN_TABLE, table).str(sys::NFTNL_CHAIN_NAME, HEALING);
        self.push(meaning.clone(), family, libc::NFT_MSG_NEWCHAIN, NLM_F_CREATE, &mark);
        let accept = Rule(vec![Stmt::Do(Verdict::Accept)]);
        for chain in chains {
            let object = lower(&accept, family, self.lo);
            let object = object.str(sys::NFTNL_RULE_TABLE, table).str(sys::NFTNL_RULE_CHAIN, chain);
            // Without NLM_F_APPEND it comes before the others.
            self.push(meaning.clone(), family, libc::NFT_MSG_NEWRULE, NLM_F_CREATE, &object);
        }
    }

    /// Adds all tables of a fault. The kernel fails the whole batch if one of them is there already.
    pub fn add(&mut self, ruleset: &Ruleset) {
        let sets = ruleset.tables.iter().flat_map(|table| &table.sets);
        self.bytes.reserve(sets.map(|set| set.elements.len() * TYPICAL_ELEMENT_BYTES).sum());
        for table in &ruleset.tables {
            self.add_table(table, false);
        }
    }

    /// Like [`add`](Self::add), but with empty gates, so that the rules match nothing until [`Builder::open`].
    pub fn add_shut(&mut self, ruleset: &Ruleset) {
        for table in &ruleset.tables {
            self.add_table(table, true);
        }
    }

    /// Fills the gates of a fault, which starts its lease. The kernel fails the whole batch if one of its tables is
    /// missing.
    pub fn open(&mut self, ruleset: &Ruleset) {
        for table in &ruleset.tables {
            for gate in table.sets.iter().filter(|set| set.name == GATE_SET) {
                self.add_elements(table.family, &table.name, gate);
            }
        }
    }

    /// Empties and refills a set, which restarts the timeouts of its elements.
    pub fn renew(&mut self, family: Family, table: &str, set: &Set) {
        self.empty(family, table, set.name);
        self.add_elements(family, table, set);
    }

    /// Like [`renew`](Self::renew), but the kernel fails the whole batch if an element has expired or was deleted.
    pub(crate) fn renew_if_whole(&mut self, family: Family, table: &str, set: &Set) {
        self.push_elements(family, table, set, libc::NFT_MSG_DELSETELEM, 0);
        self.add_elements(family, table, set);
    }

    /// Empties a set. Does nothing if it is already empty.
    pub fn empty(&mut self, family: Family, table: &str, set: &str) {
        let meaning = format!("flush set {} {table} {set}", family.name());
        self.push(meaning, family, libc::NFT_MSG_DELSETELEM, 0, &elements_object(table, set));
    }

    fn add_table(&mut self, table: &Table, shut: bool) {
        const OWNER: u32 = 2;
        let family = table.family;
        let name = &table.name;
        self.record_change(family, name);
        let place = format!("{} {name}", family.name());
        let object = object::Table::new()
            .str(sys::NFTNL_TABLE_NAME, name)
            .u32(sys::NFTNL_TABLE_FLAGS, if table.owner { OWNER } else { 0 })
            .data(sys::NFTNL_TABLE_USERDATA, &table_userdata(table));
        self.push(format!("table {place}"), family, libc::NFT_MSG_NEWTABLE, NLM_F_CREATE | NLM_F_EXCL, &object);
        for counter in &table.counters {
            let object = object::Counter::new()
                .str(sys::NFTNL_OBJ_TABLE, name)
                .str(sys::NFTNL_OBJ_NAME, counter)
                .int(sys::NFTNL_OBJ_TYPE, OBJECT_COUNTER)
                .data(sys::NFTNL_OBJ_CTR_PKTS, &0u64.to_ne_bytes())
                .data(sys::NFTNL_OBJ_CTR_BYTES, &0u64.to_ne_bytes());
            self.push(format!("counter {place} {counter}"), family, libc::NFT_MSG_NEWOBJ, NLM_F_CREATE, &object);
        }
        for set in &table.sets {
            // Each set in a batch needs a unique ID.
            let object = set_object(name, set, self.next());
            self.push(format!("set {place} {}", set.name), family, libc::NFT_MSG_NEWSET, NLM_F_CREATE, &object);
            if !(shut && set.name == GATE_SET) {
                self.add_elements(family, name, set);
            }
        }
        for chain in &table.chains {
            let hook = chain.hook.as_ref().map_or_default(|hook| format!(" {{ {hook} }}"));
            let meaning = format!("chain {place} {}{hook}", chain.name);
            self.push(meaning, family, libc::NFT_MSG_NEWCHAIN, NLM_F_CREATE, &chain_object(table, chain));
        }
        for (field, value) in &table.fields {
            let object = object::Chain::new()
                .str(sys::NFTNL_CHAIN_TABLE, name)
                .str(sys::NFTNL_CHAIN_NAME, field.chain())
                .data(sys::NFTNL_CHAIN_USERDATA, &comment(value));
            self.push(
                format!("chain {place} {}", field.chain()),
                family,
                libc::NFT_MSG_NEWCHAIN,
                NLM_F_CREATE,
                &object,
            );
        }
        for (chain, rule) in table.chains.iter().flat_map(|chain| chain.rules.iter().map(move |rule| (chain, rule))) {
            let object = lower(rule, family, self.lo);
            let object = object.str(sys::NFTNL_RULE_TABLE, name).str(sys::NFTNL_RULE_CHAIN, &chain.name);
            let meaning = format!("rule {place} {} {rule}", chain.name);
            self.push(meaning, family, libc::NFT_MSG_NEWRULE, NLM_F_CREATE | NLM_F_APPEND, &object);
        }
    }

    /// Adds the set's elements to those that it has in the kernel.
    pub fn add_elements(&mut self, family: Family, table: &str, set: &Set) {
        self.push_elements(family, table, set, libc::NFT_MSG_NEWSETELEM, NLM_F_CREATE);
    }

    fn push_elements(&mut self, family: Family, table: &str, set: &Set, kind: c_int, flags: c_int) {
        let object = elements_object(table, set.name);
        for elements in set.elements.chunks(ELEMENTS_AT_ONCE) {
            let mut message = object.message(kind, family, flags, self.next());
            put_elements(&mut message, set, elements);
            update_length(&mut message);
            let first = set.element_text(&elements[0]);
            self.push_message(format!("elements of set {} {table} {}: {first} ...", family.name(), set.name), &message);
        }
    }

    /// Call this only for a message that certainly starts a new ruleset generation, because the socket's index of the
    /// tables counts such batches.
    fn record_change(&mut self, family: Family, table: &str) {
        if family == Family::Inet {
            self.changed_tables.push(table.to_owned());
        }
    }

    /// The sequence number of the next message.
    fn next(&self) -> u32 {
        u32::try_from(self.meanings.len()).unwrap_or(u32::MAX)
    }

    /// Adds a message of this type (`NFT_MSG_*`) about an object.
    fn push(&mut self, meaning: String, family: Family, kind: c_int, flags: c_int, object: &impl Object) {
        self.push_message(meaning, &object.message(kind, family, flags, self.next()));
    }

    fn push_message(&mut self, meaning: String, message: &[u8]) {
        self.bytes.extend_from_slice(message);
        self.last_length = message.len();
        self.meanings.push(meaning);
    }

    /// Finishes the batch for sending.
    pub fn finalize(mut self) -> Finalized {
        const ACK: u16 = 4;
        const FLAGS_OFFSET: usize = 6;
        // Linux acknowledges the end of a batch only from 6.10 on, so the last message requests an acknowledgement.
        let at = self.bytes.len() - self.last_length + FLAGS_OFFSET;
        let flags = u16::from_ne_bytes([self.bytes[at], self.bytes[at + 1]]) | ACK;
        self.bytes[at..at + 2].copy_from_slice(&flags.to_ne_bytes());
        let last = self.next() - 1;
        self.bytes.extend(object::end(last + 1));
        Finalized {
            bytes: self.bytes,
            sent: Sent { last, meanings: self.meanings },
            changed_tables: self.changed_tables,
        }
    }

    /// Finishes the batch with a message that always fails, so that the kernel validates everything and changes
    /// nothing. All errors are real except that for [`Sent::last`].
    pub fn finalize_dry(mut self) -> Finalized {
        self.delete_table(Family::Inet, "playdead:dry:run");
        self.finalize()
    }
}

/// A batch that is ready to be sent.
pub struct Finalized {
    /// The messages, begin and end included.
    pub bytes: Vec<u8>,
    /// Describes the messages, for errors.
    pub sent: Sent,
    /// The `inet` tables that it adds, disables or deletes.
    pub(crate) changed_tables: Vec<String>,
}

/// The descriptions of a batch's messages.
pub struct Sent {
    /// The sequence number of the message whose acknowledgment ends the answer.
    pub last: u32,
    meanings: Vec<String>,
}

/// The subject of an error that does not belong to a single message.
const WHOLE: &str = "the transaction";

impl Sent {
    /// What the message of this sequence number writes, as nft text.
    pub fn meaning(&self, seq: u32) -> &str {
        self.meanings.get(seq as usize).map_or(WHOLE, String::as_str)
    }
}

fn chain_object(table: &Table, chain: &Chain) -> object::Chain {
    let object = object::Chain::new().str(sys::NFTNL_CHAIN_TABLE, &table.name).str(sys::NFTNL_CHAIN_NAME, &chain.name);
    let Some((kind, name, priority, devices)) = chain.hook.as_ref().map(Hook::parts) else { return object };
    let hook = match (table.family, name) {
        (Family::Arp, "input") | (Family::Netdev, "ingress") | (_, "prerouting") => 0,
        (Family::Arp, "output") | (Family::Netdev, "egress") | (_, "input") => 1,
        (_, "forward") => 2,
        (_, "postrouting") => 4,
        _ => 3,
    };
    let object = object
        .str(sys::NFTNL_CHAIN_TYPE, kind)
        .u32(sys::NFTNL_CHAIN_HOOKNUM, hook)
        .int(sys::NFTNL_CHAIN_PRIO, priority)
        .int(sys::NFTNL_CHAIN_POLICY, libc::NF_ACCEPT);
    if devices.is_empty() { object } else { object.devices(devices) }
}
