//! Deletes faults from one or more namespaces at the same time.
//!
//! Healing takes two transactions per namespace. The first lets packets pass, and runs in all namespaces before any
//! second one. The counters are read in between, because the second deletes them with the tables.

use std::collections::HashMap;
use std::time::Instant;

use anyhow::{Context, Error, Result};

use super::resume::send_answers;
use crate::fault::joined;
use crate::inject::fault_plan::FaultPlan;
use crate::inject::read::active::ActiveFault;
use crate::inject::read::survey::{READ_TIMEOUT, counted, expired_to_delete};
use crate::inject::read::tables::{named_chains, outline};
use crate::inject::transaction::{RACE_TIMEOUT, delete_tables, own};
use crate::linux::netlink::nft::{Nft, Unanswered, is_race};
use crate::linux::netns::NetNs;
use crate::linux::thread::{at_most, threads_for};
use crate::nft::Family;
use crate::nft::encode::{Builder, ChainInfo, Finalized, family, parse_chain, request_chains};

/// A namespace and the faults to delete from it.
pub(crate) struct Site<'a> {
    pub(crate) ns: &'a NetNs,
    pub(crate) nft: &'a Nft,
    pub(crate) selection: Selection<'a>,
}

/// The faults to delete.
pub(crate) enum Selection<'a> {
    /// The fault that this plan committed, unless another has taken its name. No other table has to be listed.
    Planned(&'a FaultPlan),
    Matching(&'a (dyn Fn(&ActiveFault) -> bool + Sync)),
}

impl Selection<'_> {
    fn faults(&self, nft: &Nft) -> Result<Vec<ActiveFault>> {
        Ok(match self {
            Self::Planned(plan) => own(plan, nft)?.into_iter().collect(),
            Self::Matching(is_selected) => outline(nft)?.into_iter().filter(is_selected).collect(),
        })
    }

    /// The base chains of the selected faults, and possibly other chains.
    fn chains(&self, nft: &Nft) -> Result<Vec<ChainInfo>> {
        let Self::Planned(plan) = self else {
            return nft.list(&request_chains(), parse_chain);
        };

        let mut found = Vec::new();
        for table in &plan.rules.tables {
            let base_chains = table.chains.iter().filter(|chain| chain.hook.is_some());
            found.extend(named_chains(nft, table, base_chains.map(|chain| chain.name.as_str()))?);
        }
        Ok(found)
    }
}

/// The result for one namespace.
#[derive(Default)]
pub(crate) struct Removed {
    /// The deleted faults, with their hits.
    pub(crate) faults: Vec<ActiveFault>,
    /// The error that prevented deleting the remaining faults.
    pub(crate) failed: Option<Error>,
}

/// Deactivates the faults in all namespaces at the same time, then deletes their tables and any expired ones. Skips
/// tables that another process holds, and does not report faults that were already gone.
pub(crate) fn remove(sites: &[Site]) -> Vec<Removed> {
    let until = Instant::now() + RACE_TIMEOUT;
    let threads = threads_for(sites.len());
    let mut removed: Vec<_> = sites.iter().map(|_| Removed::default()).collect();
    let mut left: Vec<_> = (0..sites.len()).collect();
    while !left.is_empty() {
        let prepared = at_most(threads, left.iter().map(|index| || Round::prepare(&sites[*index])).collect());
        let mut indices = Vec::new();
        let mut rounds = Vec::new();
        for (index, prepared) in left.drain(..).zip(prepared) {
            match prepared {
                Ok(Some(round)) => {
                    indices.push(index);
                    rounds.push(round);
                }
                Ok(None) => {}
                Err(error) => removed[index].failed = Some(error),
            }
        }

        for (index, deleted) in indices.into_iter().zip(run_rounds(rounds, threads)) {
            match deleted {
                Ok(faults) => {
                    removed[index].faults.extend(faults);
                    // Only a predicate can match further faults that were injected meanwhile.
                    if matches!(sites[index].selection, Selection::Matching(_)) {
                        left.push(index);
                    }
                }
                // Another process changed the tables, or the reply was lost; read them again.
                Err(error) if (is_race(&error) || error.is::<Unanswered>()) && Instant::now() < until => {
                    left.push(index);
                }
                Err(error) => removed[index].failed = Some(error),
            }
        }
    }
    removed
}

/// Deactivates the faults of all rounds, then deletes them. Returns each round's deleted faults, in order.
fn run_rounds(rounds: Vec<Round>, threads: usize) -> Vec<Result<Vec<ActiveFault>>> {
    let passed = at_most(threads, rounds.iter().map(|round| || round.nft.commit(&round.pass)).collect());

    let mut deletions = Vec::new();
    for (round, passed) in rounds.into_iter().zip(passed) {
        deletions.push(move || passed.and_then(|()| round.delete()));
    }
    at_most(threads, deletions)
}

/// One attempt to delete faults from a namespace: the faults found, and the transactions that deactivate and delete
/// them.
struct Round<'a> {
    ns: &'a NetNs,
    nft: &'a Nft,
    faults: Vec<ActiveFault>,
    pass: Finalized,
    delete: Finalized,
}

impl<'a> Round<'a> {
    /// Returns `None` if no fault is left to delete.
    fn prepare(site: &Site<'a>) -> Result<Option<Self>> {
        let nft = site.nft;
        let port = nft.port()?;
        nft.read_until(Some(Instant::now() + READ_TIMEOUT));

        let mut faults = site.selection.faults(nft)?;
        faults.retain(|fault| fault.owner.is_none_or(|owner| owner == port));
        if faults.is_empty() {
            nft.read_until(None);
            return Ok(None);
        }

        let mut hooked: HashMap<(String, Option<Family>), Vec<String>> = HashMap::new();
        for chain in site.selection.chains(nft)? {
            if chain.hook.is_some() {
                hooked.entry((chain.table, family(chain.family))).or_default().push(chain.name);
            }
        }

        let mut pass = Builder::new(0);
        let mut delete = Builder::new(0);
        for fault in &faults {
            let table = fault.name.table();
            for &family in &fault.families {
                let base_chains = hooked.get(&(table.clone(), Some(family)));
                pass.let_pass(family, &table, base_chains.into_iter().flatten());
            }
            delete_tables(&mut delete, fault);
        }

        nft.read_until(None);
        Ok(Some(Self { ns: site.ns, nft, faults, pass: pass.finalize(), delete: delete.finalize() }))
    }

    fn delete(self) -> Result<Vec<ActiveFault>> {
        let faults = counted(self.nft, self.faults)?;
        // If this fails, the dropped replies are only retransmitted later.
        let _ = send_answers(self.ns, self.nft, &faults);

        let names = || joined(faults.iter().map(|fault| &fault.name), ", ");
        self.nft.commit(&self.delete).with_context(|| format!("cannot heal {}", names()))?;
        log::debug!("deleted the tables of {}", names());

        // Removing expired faults is optional.
        let _ = sweep(self.nft);
        Ok(faults)
    }
}

/// Deletes expired faults, whose rules packets still traverse. Every change to a namespace's rules does this.
pub(crate) fn sweep(nft: &Nft) -> Result<()> {
    let mut batch = Builder::new(0);
    // Fail if the ruleset changes meanwhile, because a new fault may have taken an expired fault's name.
    batch.only_in(nft.generation()?);
    let expired = expired_to_delete(nft)?;
    if expired.is_empty() {
        return Ok(());
    }

    for fault in expired {
        delete_tables(&mut batch, &fault);
    }
    nft.commit(&batch.finalize())
}
