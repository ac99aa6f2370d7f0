//! The netlink sockets that own faults.

use std::collections::HashMap;
use std::sync::Arc;

use anyhow::Result;

use super::target::NetnsTarget;
use crate::linux::netlink::nft::Nft;

/// One socket per namespace. Only the socket that created a held fault can replace it, so a session or a scenario uses
/// one of these for all of its faults.
#[derive(Default)]
pub(crate) struct Sockets(HashMap<(u64, u64), Arc<Nft>>);

impl Sockets {
    pub(in crate::inject) fn open(&mut self, target: &NetnsTarget) -> Result<Arc<Nft>> {
        let id = target.ns.id()?;
        if let Some(nft) = self.0.get(&id) {
            return Ok(Arc::clone(nft));
        }
        let nft = Arc::new(Nft::open(&target.ns)?);
        self.0.insert(id, Arc::clone(&nft));
        Ok(nft)
    }

    /// Closes the sockets that no fault uses. A socket keeps the namespace of a stopped container alive.
    pub(crate) fn close_unused(&mut self) {
        self.0.retain(|_, nft| Arc::strong_count(nft) > 1);
    }
}
