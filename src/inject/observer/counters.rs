//! Reads the packet counters of an observer's table.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;

use super::Flow;
use crate::fault::{Contact, ControlGroup, Proto};
use crate::inject::read::survey::elements;
use crate::linux::netlink::nft::Nft;
use crate::linux::netns::NetNs;
use crate::nft::encode::Builder;
use crate::nft::{DELIVERED_SETS, Family, OBSERVER_PREFIX, RECEIVED_SETS, SENT_SETS, observer_rules, read_contact};

/// The kernel deletes the table when this is dropped, or when the process dies.
pub(super) struct Counters {
    nft: Nft,
    table: String,
    previous: BTreeMap<(Contact, Flow), u64>,
    /// The endpoints to which the client has tried to connect in the latest interval.
    opened: BTreeSet<Contact>,
}

impl Counters {
    /// Counts the packets of the sockets that were opened in `cgroups`, or of all sockets with `None`.
    pub(super) fn add(ns: &NetNs, cgroups: Option<&[ControlGroup]>) -> Result<Self> {
        let nft = Nft::open(ns)?;
        let table = format!("{OBSERVER_PREFIX}{:08x}", fastrand::u32(..));
        let mut batch = Builder::new(0);
        batch.add(&observer_rules(&table, cgroups));
        nft.commit(&batch.finalize())?;
        Ok(Self { nft, table, previous: BTreeMap::new(), opened: BTreeSet::new() })
    }

    /// The traffic since the previous call that the list of sockets may have missed. `closed` are the endpoints of the
    /// connections that have left that list meanwhile.
    pub(super) fn short_flows(&mut self, closed: &BTreeSet<Contact>) -> Result<Vec<(Contact, Flow)>> {
        let flows = self.changed()?;
        let opened = flows.iter().filter(|(_, flow)| *flow == Flow::Sent).map(|(contact, _)| *contact).collect();
        let opened_earlier = std::mem::replace(&mut self.opened, opened);
        // Other TCP data is for a listed connection, or for one that was closed long ago and that no process reads.
        let may_be_short = |contact| [&self.opened, &opened_earlier, closed].iter().any(|set| set.contains(contact));
        Ok(flows.iter().filter(|(contact, _)| contact.proto == Proto::Udp || may_be_short(contact)).copied().collect())
    }

    /// The counters that have grown since the previous call.
    fn changed(&mut self) -> Result<Vec<(Contact, Flow)>> {
        let mut changed = Vec::new();
        for (sets, flow) in
            [(SENT_SETS, Flow::Sent), (DELIVERED_SETS, Flow::Delivered), (RECEIVED_SETS, Flow::Received)]
        {
            for set in sets {
                for element in elements(&self.nft, Family::Inet, &self.table, set)? {
                    let Some((contact, packets)) = read_contact(&element.key).zip(element.packets) else { continue };
                    if packets > self.previous.insert((contact, flow), packets).unwrap_or_default() {
                        changed.push((contact, flow));
                    }
                }
            }
        }
        Ok(changed)
    }
}
