//! What the kernel knows about a scope's program: where it has sent packets, and whether it has escaped.

use std::collections::BTreeSet;

use anyhow::Result;

use crate::fault::{Contact, Name, ProgramScope, ResolvedScope};
use crate::inject::evidence::verdict::{Cause, FaultEvidence};
use crate::inject::plan::FaultPlan;
use crate::inject::read::survey::elements;
use crate::inject::scope::{cgroup_name, unique_process_key, with_descendants};
use crate::linux::netlink::nft::Nft;
use crate::linux::process::caller::may_change;
use crate::linux::process::cgroup::{self, Cgroup};
use crate::nft::encode::{parse_counter, request_counters};
use crate::nft::{CONTACT_SETS, Family, UNTRACKED_COUNTER, read_contact};

/// The scope's part of the plan's outcome. Call this before the tables are deleted.
pub(in crate::inject) fn read(plan: &FaultPlan) -> FaultEvidence {
    let Some(scope) = &plan.fault.scope else { return FaultEvidence::default() };
    let read_tables = || -> Result<FaultEvidence> {
        // The thread of a flap may be using the fault's own socket.
        let (nft, name) = (Nft::open(&plan.place.ns)?, &plan.fault.name);
        let untracked = untracked(&nft, name)?;
        let overflow = format!("{untracked} packets escaped because the program has too many connections to track");
        let early_ends = (untracked > 0).then(|| Cause::Lapsed.with(overflow)).into_iter().collect();
        Ok(FaultEvidence { early_ends, contacted: Some(contacts(&nft, name)?), ..FaultEvidence::default() })
    };
    let mut evidence = read_tables().unwrap_or_else(|error| FaultEvidence::unverified(&error));
    evidence.early_ends.extend(find_escape(scope).map(|text| Cause::Restarted.with(text)));
    evidence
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
    let (messages, table) = (nft.dump(&request_counters())?, name.table());
    let counters = messages.iter().filter_map(|message| parse_counter(message));
    Ok(counters.filter(|one| one.table == table && one.name == UNTRACKED_COUNTER).map(|one| one.packets).sum())
}

/// Describes how the program has left the cgroup that the rules match, if it has.
pub(crate) fn find_escape(scope: &ResolvedScope) -> Option<String> {
    match &scope.program {
        ProgramScope::Command(_) => None,
        &ProgramScope::Pid(pid) => {
            let name = cgroup_name(scope)?;
            let is_outside = |pid| cgroup::path_of(pid).is_some_and(|path| path.iter().all(|part| *part != *name));
            // The injection has already reported those of other users.
            let has_left = |pid: &u32| may_change(*pid) && is_outside(*pid) && unique_process_key(*pid).is_some();
            let processes = (unique_process_key(pid) == Some(scope.id)).then(|| with_descendants(&[pid]))?;
            processes.into_iter().find(has_left).map(|pid| format!("process {pid} moved to another cgroup"))
        }
        ProgramScope::Unit(unit) => {
            let current = cgroup::of_unit(&Cgroup::root()?, unit).ok().and_then(|cgroup| cgroup.id());
            (current != Some(scope.id)).then(|| format!("unit {unit} has stopped or restarted"))
        }
    }
}

/// Reports a `pid:` scope that has no process left. That is no early end, because a test may expect the exit.
pub(crate) fn find_exit(scope: &ResolvedScope) -> Option<String> {
    let (&ProgramScope::Pid(pid), Some(name)) = (&scope.program, cgroup_name(scope)) else { return None };
    let has_members = |cgroup: &Cgroup| cgroup.name() == name && !cgroup.members().is_empty();
    (!Cgroup::root()?.descendants().iter().any(has_members)).then(|| format!("process {pid} has exited"))
}
