//! A steady or flapping fault that a session or the library keeps for its caller.

use std::time::Duration;

use anyhow::{Result, bail};

use super::commit::commit;
use super::counters::{BothHits, Packets};
use super::flap::{FlapRunner, Flapping};
use super::injected::LocalFault;
use super::preflight::Approved;
use super::restart::Departure;
use crate::error::Usage;
use crate::fault::{FlapSchedule, Lifetime};

pub(crate) enum OwnedFault {
    Steady(LocalFault),
    Flapping(FlapRunner),
}

impl OwnedFault {
    /// A flap must be planned with its own [`Sockets`](super::Sockets), and with [`apply_flap`](super::apply_flap).
    pub(crate) fn commit(approved: Approved, flap: Option<FlapSchedule>) -> Result<Self> {
        let Some(schedule) = flap else { return commit(approved).map(Self::Steady) };
        let mut runner = FlapRunner::new(Flapping::commit(approved)?, schedule);
        // A schedule can fail at its first transition.
        match runner.start(|_| {}).and_then(|()| runner.check()) {
            Ok(()) => Ok(Self::Flapping(runner)),
            Err(error) => Err(runner.roll_back(error)),
        }
    }

    /// Only for what was planned. The thread of a flap uses the netlink sockets.
    pub(crate) fn local(&self) -> &LocalFault {
        match self {
            Self::Steady(fault) => fault,
            Self::Flapping(runner) => runner.fault(),
        }
    }

    pub(crate) fn is_flapping(&self) -> bool {
        matches!(self, Self::Flapping(_))
    }

    /// Whether the fault ends with this process.
    pub(crate) fn is_held(&self) -> bool {
        let fault = self.local();
        let has_no_lease = fault.active_parts().any(|part| part.plan.fault.lifetime == Lifetime::Held);
        has_no_lease || fault.needs_holder() || self.is_flapping()
    }

    /// Fails if the fault is gone from any namespace.
    pub(crate) fn hits(&self) -> Result<BothHits> {
        match self {
            Self::Steady(fault) => fault.hits(),
            Self::Flapping(runner) => runner.hits(),
        }
    }

    /// `None` if the fault is gone from all namespaces.
    pub(crate) fn packets(&self) -> Result<Option<Packets>> {
        match self {
            Self::Steady(fault) => fault.packets(),
            Self::Flapping(runner) => runner.packets(),
        }
    }

    /// Describes the containers and pods that have restarted without the fault.
    pub(crate) fn early_ends(&self) -> Vec<String> {
        let targets = self.local().active_parts().map(|part| &part.plan.place);
        let departures = targets.filter(|target| target.origin.is_container()).filter_map(Departure::of);
        let reason = |departure| if let Departure::Restarted(reason) = departure { Some(reason) } else { None };
        departures.filter_map(reason).collect()
    }

    pub(crate) fn require_no_early_end(&self) -> Result<()> {
        let (name, reasons) = (self.local().name(), self.early_ends().join("; "));
        name.filter(|_| !reasons.is_empty()).map_or(Ok(()), |name| bail!("{name} ended early: {reasons}"))
    }

    pub(crate) fn renew(&self, lease: Duration) -> Result<()> {
        self.require_no_early_end()?;
        match self {
            Self::Steady(fault) => fault.renew(lease),
            Self::Flapping(_) => bail!(Usage("a flapping fault follows its schedule and cannot be renewed".into())),
        }
    }

    /// Returns the final count, or `None` if the fault was already gone.
    pub(crate) fn heal(&mut self) -> Result<Option<Packets>> {
        match self {
            Self::Steady(fault) => Ok(Packets::sum(fault.heal().into_iter().collect::<Result<Vec<_>>>()?)),
            Self::Flapping(runner) => Ok(runner.stop()?.packets()),
        }
    }
}
