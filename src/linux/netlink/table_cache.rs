//! Keeps a socket's index of the tables up to date.
//!
//! Every transaction that changes the ruleset adds one to its generation. If the generation has grown only by this
//! socket's commits, only the tables of those commits have to be read again.

use std::collections::BTreeSet;

use anyhow::Result;

use super::Message;
use crate::nft::Family;
use crate::nft::encode::{parse_table, request_table, request_tables_in};
use crate::nft::index::TableIndex;

#[derive(Debug, Default)]
pub(super) struct TableCache {
    index: TableIndex,
    /// The generation that the ruleset has if no other socket has committed. `None` while the index is invalid.
    expected_generation: Option<u32>,
    /// The `inet` tables that this socket has changed since the last refresh.
    changed: BTreeSet<String>,
}

impl TableCache {
    /// A commit without `changed_tables` may have changed nothing, so it is not counted. If it did start a generation,
    /// it is treated like another socket's.
    pub(super) fn record_commit(&mut self, changed_tables: &[String]) {
        if let Some(generation) = self.expected_generation.as_mut().filter(|_| !changed_tables.is_empty()) {
            *generation = generation.wrapping_add(1);
            self.changed.extend(changed_tables.iter().cloned());
        }
    }

    pub(super) fn is_current(&self, generation: u32) -> bool {
        self.expected_generation == Some(generation)
    }

    /// `generation` is read before the requests, so that a commit during them invalidates their result.
    pub(super) fn refresh(
        &mut self,
        generation: u32,
        dump: impl Fn(&[u8]) -> Result<Vec<Message>>,
    ) -> Result<&TableIndex> {
        let changed = std::mem::take(&mut self.changed);
        let requests: Vec<_> = if self.expected_generation.take() == Some(generation) {
            for table in &changed {
                self.index.remove(table);
            }
            changed.iter().map(|table| request_table(Family::Inet, table)).collect()
        } else {
            self.index = TableIndex::default();
            TableIndex::FAMILIES.map(request_tables_in).into()
        };
        for request in requests {
            for table in dump(&request)?.iter().filter_map(|message| parse_table(message)) {
                self.index.insert(&table);
            }
        }
        self.expected_generation = Some(generation);
        Ok(&self.index)
    }
}
