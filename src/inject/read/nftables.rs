//! What planning may learn from a namespace's nftables. It offers no way to commit.

use std::cell::LazyCell;

use anyhow::Result;

use super::active::ActiveFault;
use super::facts;
use super::survey::complete;
use super::tables::search;
use crate::fault::{Fault, NetnsFacts, ResolvedPeer, meet, named};
use crate::linux::netlink::nft::Nft;
use crate::linux::snapshot::Snapshot;
use crate::nft::index::FaultSummary;

/// Without a socket, as in an unprivileged dry run, the kernel is assumed to support everything and to have no rules.
#[derive(Clone, Copy)]
pub(in crate::inject) struct Nftables<'a>(pub(in crate::inject) Option<&'a Nft>);

impl Nftables<'_> {
    /// Whether playdead has privileges over the namespace.
    pub(in crate::inject) fn is_readable(self) -> bool {
        self.0.is_some()
    }

    pub(in crate::inject) fn facts(self, snapshot: &Snapshot) -> Result<NetnsFacts> {
        facts::read(snapshot, self.0)
    }

    /// Whether an identical fault is active.
    pub(in crate::inject) fn has_twin_of(self, fault: &Fault) -> Result<bool> {
        let Some(nft) = self.0 else { return Ok(false) };
        let digest = LazyCell::new(|| fault.digest());
        let identical = search(nft, |other| other.meta.as_ref().is_some_and(|meta| meta.digest == *digest))?;
        Ok(complete(nft, identical)?.iter().any(ActiveFault::is_active))
    }

    /// The process faults on any of these peers, including expired ones.
    pub(in crate::inject) fn process_faults_on(self, peers: &[ResolvedPeer]) -> Result<Vec<ActiveFault>> {
        let Some(nft) = self.0 else { return Ok(Vec::new()) };
        let is_candidate = |fault: &FaultSummary| {
            fault.meta.as_ref().is_some_and(|meta| meta.kind.needs_port()) && fault.may_overlap(peers)
        };
        let mut faults = complete(nft, search(nft, is_candidate)?)?;
        faults.retain(|fault| meet(&named(&fault.peers), peers));
        Ok(faults)
    }
}
