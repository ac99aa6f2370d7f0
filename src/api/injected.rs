//! An active fault and its counters.

use std::fmt;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::anyhow;

use super::Result;
use super::watcher::Watcher;
use crate::fault::{FlapSchedule, Note, Proto};
use crate::inject::{
    Approved, BothHits, Cause, Dropped, FaultContext, FaultEvidence, FaultHandle, Hits, LocalBackend, Packets,
    PartitionNamespace, PlanOptions,
};
use crate::linux::thread::lock;
use crate::strict;

/// An active fault or partition. Healed when dropped: keep it in a variable (`let _ = …` drops it at once).
///
/// The fault must last and have hits. If not, [`heal`](Self::heal) and [`finish`](Self::finish) fail, and dropping it
/// panics. A connection that the fault has closed counts only if it is read before the heal. To turn this off, use
/// [`Fault::require_hits`](super::Fault::require_hits).
#[must_use = "the fault is healed when this is dropped"]
pub struct InjectedFault {
    fault: Arc<Mutex<FaultHandle<LocalBackend>>>,
    watcher: Option<Watcher>,
    notes: Vec<String>,
    /// Whether the fault requires hits, and has had no verdict yet.
    needs_verdict: bool,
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
    /// The options of a plan. `PLAYDEAD_STRICT` overrides `allows_no_hits`.
    pub(super) fn options(allows_no_hits: bool, flap: Option<FlapSchedule>) -> anyhow::Result<PlanOptions> {
        let is_strict = strict::read_variable()?;
        Ok(PlanOptions { flap, allows_no_hits: allows_no_hits && !is_strict, ..PlanOptions::default() })
    }

    pub(super) fn commit(
        approved: Approved,
        flap: Option<FlapSchedule>,
        members: Vec<PartitionNamespace>,
    ) -> Result<Self> {
        let requires_hits = approved.plans().any(|plan| !plan.fault.allows_no_hits);
        let backend = Box::new(LocalBackend::commit(approved, flap)?);
        let mut fault = FaultHandle::new(backend, FaultContext { members, ..FaultContext::default() });
        if let Err(error) = fault.start_flapping(|_| {}) {
            return Err(fault.roll_back(error).into());
        }
        let mut injected = Self {
            notes: Note::texts(&fault.notes()),
            fault: Arc::new(Mutex::new(fault)),
            watcher: None,
            needs_verdict: false,
        };
        injected.watcher = Watcher::start(&injected.fault)?;
        injected.needs_verdict = requires_hits;
        Ok(injected)
    }

    /// Returns the name shown in `playdead status`.
    pub fn name(&self) -> String {
        lock(&self.fault).backend().fault().name().map_or_default(ToString::to_string)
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
        Ok(Counters::new(lock(&self.fault).backend().hits()?))
    }

    /// Returns the number of packets that a [slow](super::Fault::slow) fault has dropped, e.g. because its queue was full.
    /// Other kinds have no queue and return 0.
    pub fn dropped(&self) -> u64 {
        lock(&self.fault).backend().fault().dropped().map_or(0, Dropped::total)
    }

    /// Describes each way in which the fault has ended so far, such as a restarted container or rules that another
    /// process has removed. A container that has only stopped is not listed, because no traffic escapes through it.
    /// Only [`finish`](Self::finish) detects a host name or a partition's member that has moved to another address.
    pub fn early_ends(&self) -> Vec<String> {
        let evidence = lock(&self.fault).evidence();
        match evidence {
            Ok(evidence) => evidence.early_ends.iter().map(ToString::to_string).collect(),
            Err(error) => vec![format!("{error:#}")],
        }
    }

    /// Resets the lease so that it expires `lease` from now.
    ///
    /// # Errors
    /// Fails if the fault has no lease, flaps, has expired or was removed, or if its container has restarted.
    /// A lease under 1 ms is an
    /// [`ErrorKind::Usage`](super::ErrorKind::Usage) error.
    pub fn renew(&self, lease: Duration) -> Result<()> {
        lock(&self.fault).backend().renew(lease)?;
        if let Some(watcher) = &self.watcher {
            watcher.reschedule();
        }
        Ok(())
    }

    /// Heals the fault. Unlike dropping it, this reports errors. Use [`finish`](Self::finish) to learn whether the fault
    /// lasted and matched any traffic.
    ///
    /// # Errors
    /// Fails like [`finish`](Self::finish). Without the requirement of hits, it still fails, after healing, if a
    /// container or pod has restarted, or if this process stalled for so long that traffic bypassed the fault. Drop
    /// such a fault instead if the test restarts a container on purpose.
    pub fn heal(self) -> Result<()> {
        if self.needs_verdict {
            return self.finish().map(drop);
        }
        let mut fault = lock(&self.fault);
        let healed = fault.remove_rules().clone();
        healed.check()?;

        let lapses = healed.evidence.early_ends.into_iter().filter(|end| end.cause == Cause::Lapsed);
        let early_ends: Vec<_> = lapses.chain(fault.backend().restarts()).collect();
        Ok(fault.backend().fail_on(&early_ends)?)
    }

    /// Heals the fault, and returns its evidence.
    ///
    /// ```no_run
    /// # fn main() -> playdead::Result<()> {
    /// let fault = playdead::Fault::dead_host("10.0.0.12").inject(&playdead::Netns::current()?)?;
    /// // Run the client here.
    /// println!("hit by {:?}", fault.finish()?.hit_by());
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// Fails if the kernel rejects the removal, or if flapping has failed. Also fails like
    /// [`FaultOutcome::require_hits`], unless the fault was injected with `require_hits(false)`. Even then, it fails if
    /// this process stalled for so long that traffic bypassed the fault.
    pub fn finish(mut self) -> Result<FaultOutcome> {
        self.heal_and_judge()
    }

    fn heal_and_judge(&mut self) -> Result<FaultOutcome> {
        let needs_verdict = std::mem::take(&mut self.needs_verdict);
        let mut healed = lock(&self.fault).heal();
        healed.check()?;
        healed.evidence.count_noticed_closes();

        let outcome = FaultOutcome { name: self.name(), evidence: healed.evidence };
        if outcome.evidence.verdict().fails(needs_verdict) {
            outcome.require_hits()?;
        }
        Ok(outcome)
    }
}

/// Whether a healed fault lasted and matched traffic. See [`InjectedFault::finish`].
#[derive(Debug, Clone)]
pub struct FaultOutcome {
    name: String,
    evidence: FaultEvidence,
}

impl FaultOutcome {
    /// Returns the number of packets that matched the fault in both directions, or `None` if its counters were gone.
    /// It is 0 if no program met the fault.
    pub fn hits(&self) -> Option<u64> {
        self.evidence.hits().map(Packets::total)
    }

    /// Names the programs that met the fault, as far as they are known, e.g. `redis-cli (pid 4711)`.
    pub fn hit_by(&self) -> Vec<String> {
        self.evidence.witness_names()
    }

    /// Describes each way in which the fault ended before it was healed. A lease that ran out as planned is not listed.
    pub fn early_ends(&self) -> Vec<String> {
        self.evidence.early_ends.iter().map(ToString::to_string).collect()
    }

    /// Describes each known way in which the fault may have missed traffic or differed from the real failure.
    pub fn gaps(&self) -> Vec<String> {
        self.evidence.gaps.iter().cloned().collect()
    }

    /// Returns the addresses and ports to which the program of a [scoped](super::Fault::scope) fault sent TCP or UDP
    /// packets, or `None` without a scope.
    pub fn contacted(&self) -> Option<Vec<(SocketAddr, Proto)>> {
        Some(self.evidence.contacted.as_ref()?.iter().map(|contact| (contact.endpoint, contact.proto)).collect())
    }

    /// Checks that the fault tested something.
    ///
    /// # Errors
    /// Fails if the fault ended early or no program met it.
    pub fn require_hits(&self) -> Result<()> {
        if self.evidence.verdict().fails(true) {
            return Err(anyhow!(self.evidence.explain(&self.name).join("; ")).into());
        }
        Ok(())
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
        lock(&self.fault).remove_rules();
        if self.needs_verdict
            && !std::thread::panicking()
            && let Err(error) = self.heal_and_judge()
        {
            panic!("{error}");
        }
    }
}
