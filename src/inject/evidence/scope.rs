//! What a scope's tables know about its program: where it has sent packets, and whether the rules have lost track.

use std::collections::BTreeSet;

use anyhow::Result;

use crate::fault::{Contact, Name};
use crate::inject::evidence::verdict::{Cause, FaultEvidence};
use crate::inject::fault_plan::FaultPlan;
use crate::inject::read::survey::elements;
use crate::linux::netlink::nft::Nft;
use crate::nft::encode::{parse_counter, request_counters};
use crate::nft::{CONTACT_SETS, Family, UNTRACKED_COUNTER, read_contact};

/// The scope's part of the plan's evidence. Call this before the tables are deleted.
pub(in crate::inject) fn read(plan: &FaultPlan) -> FaultEvidence {
    if plan.fault.scope.is_none() {
        return FaultEvidence::default();
    }
    read_tables(plan).unwrap_or_else(|error| FaultEvidence::unverified(&error))
}

fn read_tables(plan: &FaultPlan) -> Result<FaultEvidence> {
    // The thread of a flap may be using the fault's own socket.
    let nft = Nft::open(&plan.place.ns)?;
    let mut evidence = FaultEvidence::default();

    let untracked = untracked(&nft, &plan.fault.name)?;
    if untracked > 0 {
        let text = format!("{untracked} packets escaped because the program has too many connections to track");
        evidence.early_ends.insert(Cause::Lapsed.with(text));
    }

    evidence.contacted = Some(contacts(&nft, &plan.fault.name)?);
    Ok(evidence)
}

/// The addresses and ports to which the program of the scoped fault `name` has sent packets.
pub(crate) fn contacts(nft: &Nft, name: &Name) -> Result<BTreeSet<Contact>> {
    let mut contacts = BTreeSet::new();
    for set in CONTACT_SETS {
        let listed = elements(nft, Family::Inet, &name.table(), set)?;
        contacts.extend(listed.iter().filter_map(|element| read_contact(&element.key)));
    }
    Ok(contacts)
}

fn untracked(nft: &Nft, name: &Name) -> Result<u64> {
    let messages = nft.dump(&request_counters())?;
    let table = name.table();
    let counters = messages.iter().filter_map(|message| parse_counter(message));
    Ok(counters.filter(|one| one.table == table && one.name == UNTRACKED_COUNTER).map(|one| one.packets).sum())
}
