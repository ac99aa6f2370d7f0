//! An active fault and its counters.

use std::fmt;
use std::time::Duration;

use super::Result;
use crate::fault::FlapSchedule;
use crate::inject::{Approved, BothHits, Dropped, Hits, OwnedFault};

/// An active fault or partition. Healed when dropped: keep it in a variable (`let _ = …` drops it at once).
#[must_use = "the fault is healed when this is dropped"]
pub struct InjectedFault {
    fault: OwnedFault,
    is_healed: bool,
    notes: Vec<String>,
}

/// The traffic that a fault has matched so far.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, serde::Serialize)]
pub struct Counters {
    /// Traffic sent to the peers.
    pub to_peer: Traffic,
    /// Traffic sent by the peers.
    pub from_peer: Traffic,
}

/// Packet and byte counts.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, serde::Serialize)]
pub struct Traffic {
    /// Number of packets.
    pub packets: u64,
    /// Number of bytes, measured at the network layer.
    pub bytes: u64,
}

impl InjectedFault {
    pub(super) fn commit(approved: Approved, flap: Option<FlapSchedule>) -> Result<Self> {
        let fault = OwnedFault::commit(approved, flap)?;
        Ok(Self { notes: fault.local().notes(), fault, is_healed: false })
    }

    /// Returns the name shown in `playdead status`.
    pub fn name(&self) -> String {
        self.fault.local().name().map(ToString::to_string).unwrap_or_default()
    }

    /// Returns one-line caveats, such as how the fault differs from the real failure in this environment.
    pub fn notes(&self) -> &[String] {
        &self.notes
    }

    /// Returns the traffic matched so far, summed over all namespaces.
    ///
    /// # Errors
    /// Fails if the fault was removed externally.
    pub fn counters(&self) -> Result<Counters> {
        Ok(Counters::new(self.fault.hits()?))
    }

    /// Returns the number of packets that a [slow](super::Fault::slow) fault has dropped, e.g. because its queue was full.
    /// Other kinds have no queue and return 0.
    pub fn dropped(&self) -> u64 {
        self.fault.local().dropped().map_or(0, Dropped::total)
    }

    /// Describes each container or pod that has restarted since the injection, and so no longer has the fault. One that
    /// has only stopped is not listed, because no traffic escapes the fault through it.
    pub fn early_ends(&self) -> Vec<String> {
        self.fault.early_ends()
    }

    /// Resets the lease so that it expires `lease` from now.
    ///
    /// # Errors
    /// Fails if the fault has no lease, flaps, has expired, has ended early or was removed. A lease under 1 ms is an
    /// [`ErrorKind::Usage`](super::ErrorKind::Usage) error.
    pub fn renew(&self, lease: Duration) -> Result<()> {
        Ok(self.fault.renew(lease)?)
    }

    /// Heals the fault. Unlike dropping it, this reports errors.
    ///
    /// # Errors
    /// Fails if the kernel rejects the removal, or if flapping has failed. Also fails, after healing, if the fault has
    /// [ended early](Self::early_ends). Drop the fault instead if the test restarts a container on purpose.
    pub fn heal(mut self) -> Result<()> {
        self.is_healed = true;
        self.fault.heal()?;
        Ok(self.fault.require_no_early_end()?)
    }
}

impl Counters {
    pub(crate) fn new(hits: BothHits) -> Self {
        let traffic = |Hits { packets, bytes }| Traffic { packets, bytes };
        Self { to_peer: traffic(hits.to), from_peer: traffic(hits.from) }
    }
}

impl fmt::Debug for InjectedFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "InjectedFault({})", self.name())
    }
}

impl Drop for InjectedFault {
    fn drop(&mut self) {
        // If healing fails, the fault still ends when its netlink socket closes or its lease expires.
        if !self.is_healed {
            drop(self.fault.heal());
        }
    }
}
