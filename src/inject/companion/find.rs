//! Finds the companions of active faults, for healing and renewing.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Instant;

use anyhow::{Context, Result};

use super::links::LinkFinder;
use crate::fault::{Name, in_place};
use crate::inject::netns::target::NetnsTarget;
use crate::inject::read::active::ActiveFault;
use crate::inject::read::survey::{READ_TIMEOUT, Survey, Surveyed, is_closed};
use crate::inject::read::tables::search;
use crate::linux::snapshot::Snapshot;

/// Lists the companions of the selected faults, without their peers. Skips namespaces that this process may not read.
pub(in crate::inject) fn find(found: &[Surveyed], is_selected: impl Fn(&ActiveFault) -> bool) -> Survey {
    let mut finder = LinkFinder::default();
    let mut failed = Vec::new();
    let mut upstreams = BTreeMap::<_, Rc<NetnsTarget>>::new();
    let mut names = BTreeSet::<Name>::new();
    for Surveyed { place, faults, .. } in found.iter().filter(|one| one.faults.iter().any(&is_selected)) {
        let mut add = || -> Result<()> {
            let inode = place.ns.id()?.inode;
            names.extend(faults.iter().filter(|fault| is_selected(fault)).map(|fault| fault.name.companion(inode)));
            for upstream in finder.links_of(&Snapshot::of(&place.ns))?.into_iter().filter_map(|link| link.upstream) {
                upstreams.insert(upstream.ns.id()?, upstream);
            }
            Ok(())
        };
        failed.extend(add().with_context(|| in_place(&place.label)).err());
    }
    let mut survey = Survey::by(
        &mut upstreams.values().map(|upstream| upstream.try_clone()),
        true,
        &|| Instant::now() + READ_TIMEOUT,
        &|_, nft| search(nft, |fault| names.contains(&fault.name)),
    );
    survey.failed.retain(|error| !is_closed(error));
    survey.failed.extend(failed);
    survey
}

/// Whether the fault had a companion that was removed, or that this process cannot see.
pub(in crate::inject) fn is_missing(surveyed: &Surveyed, fault: &ActiveFault) -> bool {
    fault.has_companion && find(std::slice::from_ref(surveyed), |other| other.name == fault.name).found.is_empty()
}
