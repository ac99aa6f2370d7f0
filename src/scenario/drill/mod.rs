//! A drill runs a client once without a fault and once per failure. This module generates its rounds.

mod patterns;

use std::sync::Arc;
use std::time::Duration;

pub(super) use self::patterns::{Class, Stream};
pub(crate) use self::patterns::{Pattern, Patterns};
use super::request::FaultStep;
use crate::fault::{Connections, FaultRequest, Kind, Lifetime, OpenConnections, Shape};
use crate::ops::Place;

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
    /// Drop all packets, then reset the connections from before.
    PowerCycle,
    /// Delay all packets.
    Slow,
}

impl DrillKind {
    const DEFAULT: [Self; 5] =
        [Self::DeadProcess, Self::HungProcess, Self::DeadHost, Self::Forgotten, Self::PowerCycle];

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::DeadProcess => "dead-process",
            Self::HungProcess => "hung-process",
            Self::DeadHost => "dead-host",
            Self::Forgotten => "forgotten",
            Self::PowerCycle => "power-cycle",
            Self::Slow => "slow",
        }
    }

    pub(super) fn is_healed(self) -> bool {
        self != Self::Forgotten
    }
}

/// What counts as one operation of the client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[cfg_attr(feature = "cli", derive(clap::ValueEnum))]
pub(crate) enum Judge {
    /// The client keeps running and prints a line per operation.
    Lines,
    /// Each run is one operation.
    ExitCode,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Limits {
    pub(crate) notice: Option<Duration>,
    pub(crate) recover: Option<Duration>,
    /// Whether a long-running client may exit under a fault.
    pub(crate) allows_restart: bool,
}

#[derive(Debug, PartialEq)]
pub(crate) struct Drill {
    /// The client, quoted for the shell.
    pub(crate) command: String,
    /// Whether the client runs in the drill's only target, rather than in playdead's own namespace.
    pub(crate) is_inside: bool,
    /// `None` detects the type of the client in the first round.
    pub(crate) judge: Option<Judge>,
    pub(crate) patterns: Patterns,
    /// The name, peers and filters of every fault. Each round sets the kind.
    pub(crate) request: FaultRequest,
    pub(crate) places: Vec<Place>,
    /// Empty means [`DrillKind::DEFAULT`].
    pub(crate) kinds: Vec<DrillKind>,
    pub(crate) down: Duration,
    /// The delay of `slow` in each direction.
    pub(crate) delay: Duration,
    /// How long the client must succeed without interruption to count as working.
    pub(crate) settle: Duration,
    /// How long to wait for the client to work, before and after a fault.
    pub(crate) timeout: Duration,
    pub(crate) limits: Limits,
}

/// One step of a drill.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Round {
    pub(super) drill: Arc<Drill>,
    /// `None` in the first round.
    pub(super) kind: Option<DrillKind>,
}

impl Drill {
    /// Describes the drill for the record.
    pub(super) fn about(&self) -> String {
        format!("How `{}` copes with failures of {}.", self.command, self.peers())
    }

    pub(super) fn peers(&self) -> String {
        self.request.peers.iter().map(|peer| peer.text.as_str()).collect::<Vec<_>>().join(" ")
    }

    fn kinds(&self) -> &[DrillKind] {
        if self.kinds.is_empty() { &DrillKind::DEFAULT } else { &self.kinds }
    }

    /// Validates the options without resolving any names.
    pub(crate) fn check(&self) -> Result<(), String> {
        if self.limits.notice.is_some_and(|limit| limit > self.down) {
            return Err("--notice-within must not exceed --down, or a client that hangs would pass; \
                        increase --down"
                .into());
        }
        if self.is_inside && self.places.len() != 1 {
            return Err("--inside needs exactly one --container, --netns, --node, --pod or --pid".into());
        }
        self.kinds().iter().flat_map(|kind| self.requests(*kind)).try_for_each(|request| request.check())
    }

    /// The round without a fault, and then one for each kind.
    pub(super) fn rounds(self) -> Vec<Round> {
        let (drill, mut kinds) = (Arc::new(self), vec![None]);
        for kind in drill.kinds().iter().copied().map(Some) {
            kinds.extend((!kinds.contains(&kind)).then_some(kind));
        }
        kinds.into_iter().map(|kind| Round { drill: Arc::clone(&drill), kind }).collect()
    }

    /// The fault of a round, followed by the one that replaces it after `down`, if any.
    fn requests(&self, kind: DrillKind) -> Vec<FaultRequest> {
        let request = |kind: Kind| {
            let connects_to = self.request.connects_to.clone().filter(|_| kind.needs_port());
            FaultRequest { kind, connects_to, lifetime: Lifetime::Held, ..self.request.clone() }.with_default_ports()
        };
        match kind {
            DrillKind::DeadProcess => vec![request(Kind::DeadProcess(OpenConnections::Fin))],
            DrillKind::HungProcess => vec![request(Kind::HungProcess(None))],
            DrillKind::DeadHost => vec![request(Kind::DeadHost)],
            DrillKind::Forgotten => vec![FaultRequest { connections: Connections::Open, ..request(Kind::DeadHost) }],
            DrillKind::Slow => vec![request(Kind::Slow(Shape::with_delay(self.delay)))],
            DrillKind::PowerCycle => {
                vec![request(Kind::DeadHost), FaultRequest { replace_by_name: true, ..request(Kind::Rebooted) }]
            }
        }
    }
}

impl Round {
    pub(super) fn shortest_duration(&self) -> Duration {
        self.drill.settle * (1 + u32::from(self.kind.is_some_and(DrillKind::is_healed))) + self.drill.down
    }

    /// The faults of the round, in order.
    pub(super) fn faults(&self) -> Vec<FaultStep> {
        let requests = self.kind.into_iter().flat_map(|kind| self.drill.requests(kind));
        let step = |request| FaultStep { request, flap: None, then: None, places: self.drill.places.clone(), seed: 0 };
        requests.map(step).collect()
    }
}
