//! Finds faults by their tables alone, which is much cheaper than reading their sets and counters.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;

use super::active::ActiveFault;
use super::counters::Hits;
use crate::fault::{MacAddresses, MatchedCgroups, Meta, Name, PartitionExtent};
use crate::linux::netlink::nft::Nft;
use crate::nft::encode::{
    ChainInfo, TableInfo, family, parse_chain, parse_table, request_chain, request_chains_in, request_table,
    request_tables,
};
use crate::nft::index::{FaultSummary, marked};
use crate::nft::{Family, Hook, Table};

/// The kernel's reply to a request for one chain must fit into one page, and a device takes up to 20 bytes.
const MAX_DEVICES_PER_REPLY: usize = 128;

/// A snapshot of a namespace's tables, including those of other programs.
pub(crate) struct Tables(Vec<TableInfo>);

impl Tables {
    pub(crate) fn read(nft: &Nft) -> Result<Self> {
        Self::request(nft, [request_tables()])
    }

    /// Reads only the tables that a fault of this name would have.
    pub(crate) fn named(nft: &Nft, name: &Name) -> Result<Self> {
        Self::request(nft, Family::ALL.map(|family| request_table(family, &name.table())))
    }

    fn request(nft: &Nft, requests: impl IntoIterator<Item = Vec<u8>>) -> Result<Self> {
        let mut tables = Vec::new();
        for request in requests {
            tables.extend(nft.list(&request, parse_table)?);
        }
        find_owners(nft, &mut tables)?;
        Ok(Self(tables))
    }

    /// Whether a table has this fault's name but lacks playdead's marker.
    pub(crate) fn is_foreign(&self, name: &Name) -> bool {
        self.0.iter().any(|table| table.name == name.table() && marked(table).is_none())
    }

    /// The faults, sorted by name, without their peers, counters and leases.
    pub(crate) fn outline(&self) -> Vec<ActiveFault> {
        let mut faults: BTreeMap<Name, ActiveFault> = BTreeMap::new();
        for table in &self.0 {
            let Some((name, comment)) = marked(table) else { continue };
            let Some(family) = family(table.family) else { continue };

            let fault = faults.entry(name).or_insert_with_key(|name| empty_fault(name, comment, table));
            if let Some(bounds) = &table.bounds {
                fault.bounds = bounds.parse().ok();
            }
            fault.families.push(family);
            fault.with_rules += 1;
        }
        faults.into_values().collect()
    }
}

/// A fault with only what the comment and the owner of its first table show.
fn empty_fault(name: &Name, comment: &str, table: &TableInfo) -> ActiveFault {
    ActiveFault {
        name: name.clone(),
        comment: comment.to_owned(),
        meta: parse_meta(name, comment),
        version: None,
        bounds: None,
        families: Vec::new(),
        is_shut: false,
        with_rules: 0,
        owner: table.owner,
        peers: Vec::new(),
        connects_to: Vec::new(),
        opened_connections: BTreeSet::new(),
        endpoints: [].into(),
        has_companion: false,
        allows_no_hits: false,
        with: Vec::new(),
        except: Vec::new(),
        macs: MacAddresses::default(),
        moved: None,
        scope: None,
        cgroups: MatchedCgroups::default(),
        to: Hits::default(),
        checks: None,
        from: Hits::default(),
        left: None,
        late: Vec::new(),
    }
}

/// On a kernel without owner tables, a table counts as owned while the socket that holds it is open.
fn find_owners(nft: &Nft, tables: &mut [TableInfo]) -> Result<()> {
    let holders: BTreeSet<_> = tables.iter().filter_map(|table| table.holder).collect();
    for holder in holders {
        if nft.has_sibling((holder.port, holder.inode))? {
            for table in tables.iter_mut().filter(|table| table.holder == Some(holder)) {
                table.owner = Some(holder.port);
            }
        }
    }
    Ok(())
}

fn parse_meta(name: &Name, comment: &str) -> Option<Meta> {
    let mut meta: Meta = comment.parse().ok()?;
    // If the stored kind has no suffix, only the name distinguishes `dead-host --direction from` from a share.
    meta.partition.take_if(|extent| *extent == PartitionExtent::Unknown && name.is_default_of(meta.kind));
    Some(meta)
}

/// [`Tables::outline`] of the whole namespace.
pub(crate) fn outline(nft: &Nft) -> Result<Vec<ActiveFault>> {
    Ok(Tables::read(nft)?.outline())
}

/// Like a filtered [`outline`], but lists the tables only if the socket's index has a match. It therefore misses a
/// fault whose `inet` table another program has deleted.
pub(in crate::inject) fn search(nft: &Nft, is_wanted: impl Fn(&FaultSummary) -> bool) -> Result<Vec<ActiveFault>> {
    let names: BTreeSet<_> =
        nft.query_index(|index| index.faults().filter(|one| is_wanted(one)).map(|one| one.name.clone()).collect())?;
    if names.is_empty() {
        return Ok(Vec::new());
    }
    Ok(outline(nft)?.into_iter().filter(|fault| names.contains(&fault.name)).collect())
}

/// Reads those of the named chains that the table still has. Listing chains would return those of all tables.
pub(in crate::inject) fn named_chains<'a>(
    nft: &Nft,
    table: &Table,
    names: impl Iterator<Item = &'a str>,
) -> Result<Vec<ChainInfo>> {
    let hooks = table.chains.iter().filter_map(|chain| chain.hook.as_ref());
    if hooks.map(Hook::parts).any(|(.., devices)| devices.len() > MAX_DEVICES_PER_REPLY) {
        let names: Vec<_> = names.collect();
        let all = nft.dump(&request_chains_in(table.family))?;
        let is_named = |chain: &ChainInfo| chain.table == table.name && names.contains(&chain.name.as_str());
        return Ok(all.iter().filter_map(|message| parse_chain(message)).filter(is_named).collect());
    }

    let mut found = Vec::new();
    for name in names {
        found.extend(nft.list(&request_chain(table.family, &table.name, name), parse_chain)?);
    }
    Ok(found)
}
