//! The netlink sockets that own faults.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Result;

use super::target::NetnsTarget;
use crate::id::NetnsId;
use crate::linux::netlink::nft::Nft;

/// How long an unused socket stays open in [`Sockets::close_idle`]. It is longer than a typical RCU grace period.
const IDLE_TIMEOUT: Duration = Duration::from_millis(50);

/// One socket per namespace. Only the socket that created a held fault can replace it, so a session or a scenario uses
/// one of these for all of its faults.
#[derive(Default)]
pub(crate) struct Sockets(HashMap<NetnsId, Socket>);

struct Socket {
    nft: Arc<Nft>,
    /// Set while no fault uses it.
    close_at: Option<Instant>,
}

impl Socket {
    fn is_used(&self) -> bool {
        Arc::strong_count(&self.nft) > 1
    }
}

impl Sockets {
    pub(in crate::inject) fn open(&mut self, target: &NetnsTarget) -> Result<Arc<Nft>> {
        let id = target.ns.id()?;
        if let Some(socket) = self.0.get_mut(&id) {
            socket.close_at = None;
            return Ok(Arc::clone(&socket.nft));
        }
        let nft = Arc::new(Nft::open(&target.ns)?);
        self.0.insert(id, Socket { nft: Arc::clone(&nft), close_at: None });
        Ok(nft)
    }

    /// Closes the sockets that no fault uses. A socket keeps the namespace of a stopped container alive.
    pub(crate) fn close_unused(&mut self) {
        self.0.retain(|_, socket| socket.is_used());
    }

    /// Like [`close_unused`](Self::close_unused), but only after a delay. Closing a socket right after a heal would
    /// block the namespace's next commit until the kernel has freed the deleted rules.
    pub(crate) fn close_idle(&mut self) {
        let now = Instant::now();
        self.0.retain(|_, socket| socket.is_used() || now < *socket.close_at.get_or_insert(now + IDLE_TIMEOUT));
    }

    /// When [`close_idle`](Self::close_idle) is due.
    pub(crate) fn next_close(&self) -> Option<Instant> {
        self.0.values().filter_map(|socket| socket.close_at).min()
    }
}
