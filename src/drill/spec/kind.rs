//! The failures that a drill can inject. A round of `--etcd` is data: who fails, how, and what must hold.

/// The failures that a drill can inject.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[cfg_attr(feature = "cli", derive(clap::ValueEnum))]
pub(crate) enum DrillKind {
    /// Close open connections and refuse new ones, as after `kill -9`.
    DeadProcess,
    /// Accept connections but never reply, as after SIGSTOP.
    HungProcess,
    /// Drop all packets, as if the cable were unplugged.
    DeadHost,
    /// Drop the packets of open connections for good, as a NAT does that has lost its state.
    #[cfg_attr(feature = "cli", value(alias = "forgotten-connections"))]
    Forgotten,
    /// Hang, drop all packets, then reset the connections from before.
    PowerCycle,
    /// Delay all packets.
    Slow,
    /// Cut the member in use off from the other members, but not from its clients.
    NoQuorum,
    /// Make the leader's host dead for everyone.
    Election,
    /// Apply dead-process for 2 s of every 4.
    FlapProcess,
    /// Apply dead-host for 2 s of every 4.
    FlapHost,
    /// Apply dead-process to every member, only for the service.
    AllRefused,
    /// Apply dead-host to every member, only for the service.
    AllSilent,
    /// Kill every member, and start it again.
    AllRestart,
}

/// A round of `--etcd`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::drill) struct EtcdPlan {
    pub(in crate::drill) victims: Victims,
    pub(in crate::drill) action: Action,
    pub(in crate::drill) demand: Demand,
}

/// The members that fail.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::drill) enum Victims {
    /// Each member that the service uses, in turn.
    InUse,
    Leader,
    All,
}

/// How the members fail.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::drill) enum Action {
    /// This kind of fault, which only the service sees.
    Fault(DrillKind),
    /// The same, for a part of each cycle.
    Flap(DrillKind),
    /// A partition between the member and the other members.
    Isolate,
    /// A dead host on the member itself.
    Unplug,
    /// A real kill, and a start instead of the heal.
    Restart,
}

/// What the service must do while the members are down. It must always stay up, and work after the heal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::drill) enum Demand {
    /// Work again within the limit, and have no error after it.
    Failover,
    /// Have no gap above the limit.
    ShortGaps,
    Nothing,
}

impl DrillKind {
    pub(super) const DEFAULT: [Self; 5] =
        [Self::DeadProcess, Self::HungProcess, Self::DeadHost, Self::Forgotten, Self::PowerCycle];

    pub(super) const ETCD: [Self; 10] = [
        Self::DeadProcess,
        Self::HungProcess,
        Self::DeadHost,
        Self::NoQuorum,
        Self::Election,
        Self::FlapProcess,
        Self::FlapHost,
        Self::AllRefused,
        Self::AllSilent,
        Self::AllRestart,
    ];

    /// The failures of one peer that are not also the name of a fault.
    pub(crate) const COMPOSED: [Self; 2] = [Self::Forgotten, Self::PowerCycle];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::DeadProcess => "dead-process",
            Self::HungProcess => "hung-process",
            Self::DeadHost => "dead-host",
            Self::Forgotten => "forgotten",
            Self::PowerCycle => "power-cycle",
            Self::Slow => "slow",
            Self::NoQuorum => "no-quorum",
            Self::Election => "election",
            Self::FlapProcess => "flap-process",
            Self::FlapHost => "flap-host",
            Self::AllRefused => "all-refused",
            Self::AllSilent => "all-silent",
            Self::AllRestart => "all-restart",
        }
    }

    /// `None` if this is not a round of `--etcd`.
    pub(in crate::drill) fn etcd_plan(self) -> Option<EtcdPlan> {
        let (victims, action, demand) = match self {
            Self::DeadProcess | Self::HungProcess | Self::DeadHost => {
                (Victims::InUse, Action::Fault(self), Demand::Failover)
            }
            Self::NoQuorum => (Victims::InUse, Action::Isolate, Demand::Failover),
            Self::Election => (Victims::Leader, Action::Unplug, Demand::Failover),
            Self::FlapProcess => (Victims::InUse, Action::Flap(Self::DeadProcess), Demand::ShortGaps),
            Self::FlapHost => (Victims::InUse, Action::Flap(Self::DeadHost), Demand::ShortGaps),
            Self::AllRefused => (Victims::All, Action::Fault(Self::DeadProcess), Demand::Nothing),
            Self::AllSilent => (Victims::All, Action::Fault(Self::DeadHost), Demand::Nothing),
            Self::AllRestart => (Victims::All, Action::Restart, Demand::Nothing),
            Self::Forgotten | Self::PowerCycle | Self::Slow => return None,
        };
        Some(EtcdPlan { victims, action, demand })
    }

    pub(super) fn needs_etcd(self) -> bool {
        self != Self::Slow && !Self::DEFAULT.contains(&self)
    }

    pub(in crate::drill) fn is_healed(self) -> bool {
        self != Self::Forgotten
    }

    /// Whether the peer never answers on the old connections again.
    pub(in crate::drill) fn loses_connections(self) -> bool {
        matches!(self, Self::Forgotten | Self::PowerCycle)
    }

    /// Whether the peer can still serve the client under the fault.
    pub(in crate::drill) fn leaves_peer_usable(self) -> bool {
        matches!(self, Self::Forgotten | Self::Slow | Self::FlapProcess | Self::FlapHost)
    }

    /// Whether a client without a timeout can wait forever under the fault.
    pub(in crate::drill) fn can_hang_client(self) -> bool {
        !matches!(self, Self::DeadProcess | Self::Slow | Self::FlapProcess | Self::AllRefused | Self::AllRestart)
    }

    /// Whether the client may wait until the heal, whatever its limits are.
    pub(in crate::drill) fn allows_waiting(self) -> bool {
        self.etcd_plan().is_some_and(|plan| plan.demand == Demand::Nothing)
    }
}

impl EtcdPlan {
    /// The kind of fault that only the service sees. `None` if the members really fail.
    pub(in crate::drill) fn fault_of_service(self) -> Option<DrillKind> {
        match self.action {
            Action::Fault(kind) | Action::Flap(kind) => Some(kind),
            Action::Isolate | Action::Unplug | Action::Restart => None,
        }
    }

    /// Whether the service loses a cluster that lives on without it.
    pub(in crate::drill) fn leaves_service_alone(self) -> bool {
        self.victims == Victims::All && self.fault_of_service().is_some()
    }
}
